/**
 * @module Sends and receives the encrypted shares that no stream stores. They may be lost, so their senders repeat them.
 * Backup envelopes travel like released shares.
 */
import type { NatsConnection, Subscription } from "nats";
import type { Cluster } from "../../identity/cluster.js";
import type { IdentityKey } from "../../identity/identity-key.js";
import { parseJson, validated } from "../../base/validation/validate.js";
import { IsString, MaxLength } from "../../base/validation/validators.js";
import type { EncryptedShare } from "../wire/deals.js";
import { assembleMessage, signAs, type SignedMessage } from "../wire/envelope.js";
import { formatVersion, IsMessageHash, IsName, IsVersion } from "../wire/fields.js";
import { requireAgreement, requireSubject, verifySender } from "../wire/open.js";
import { allBeats, formatSubject, subSharesTo } from "../wire/subjects.js";
import { messageHeaders, signatureOf } from "../connection/headers.js";
import { readEncryptedShare, verifyShareSender } from "../wire/share-message.js";

/** Sends a message of a route that has no stream. */
export function sendShare(
  connection: Pick<NatsConnection, "publish">,
  message: SignedMessage,
): void {
  connection.publish(message.subject, message.payload, { headers: messageHeaders(message) });
}

interface ShareListener {
  readonly cluster: Cluster;
  readonly connection: Pick<NatsConnection, "subscribe">;
  /** Skips a share before its signature is checked. */
  readonly isWanted?: (share: EncryptedShare) => boolean;
  readonly onShare: (share: EncryptedShare) => void;
  /** Called for a forged or malformed message, and for a message of another kind on the same subject. */
  readonly onInvalid?: (error: unknown) => void;
}

/** Passes on each authentic share of a route that has no stream. The caller unsubscribes. */
export function listenForShares(
  address: { readonly route: "released" } | { readonly route: "sub-share"; readonly to: string },
  { cluster, connection, isWanted, onShare, onInvalid }: ShareListener,
): Subscription {
  const onMessage = (message: SignedMessage): void => {
    const share = readEncryptedShare(address.route, message);
    if (isWanted?.(share) === false) return;
    verifyShareSender(address.route, cluster, message, share);
    onShare(share);
  };
  return listen(
    connection,
    "to" in address ? subSharesTo(address.to) : allBeats,
    onMessage,
    onInvalid,
  );
}

/** A node's share, encrypted to the custodians. The subject's other listeners skip it for its unknown fields. */
export class SentEnvelope {
  @IsVersion() readonly version: number = formatVersion;
  @IsName() readonly node!: string;
  /** Hash of the `joint-proposed` event. */
  @IsMessageHash() readonly joint!: string;
  /** JSON, of about 7 kB for 16 custodians. */
  @IsString() @MaxLength(16_384) readonly envelope!: string;
}

export function envelopeMessage(
  sender: IdentityKey,
  body: Omit<SentEnvelope, "version">,
): SignedMessage {
  const subject = formatSubject({ kind: "beat", node: body.node });
  return signAs<SentEnvelope>(sender, "", subject, { version: formatVersion, ...body });
}

/** Passes on each authentic envelope of the attempt `joint`. The caller unsubscribes. */
export function listenForEnvelopes(
  { cluster, connection }: Pick<ShareListener, "cluster" | "connection">,
  joint: string,
  onEnvelope: (sent: SentEnvelope) => void,
): Subscription {
  return listen(connection, allBeats, (message) => {
    const sent = validated(SentEnvelope, parseJson(message.payload), "ERR_INVALID_MESSAGE");
    if (sent.joint !== joint) return;
    requireAgreement(message, { node: requireSubject(message, "beat").node }, sent);
    verifySender(cluster, message, sent, "node");
    onEnvelope(sent);
  });
}

function listen(
  connection: ShareListener["connection"],
  subject: string,
  onMessage: (message: SignedMessage) => void,
  onInvalid?: ShareListener["onInvalid"],
): Subscription {
  return connection.subscribe(subject, {
    callback: (failure, received) => {
      if (failure !== null) return;
      try {
        const signature = signatureOf(received.headers);
        onMessage(assembleMessage("", received.subject, received.data, signature));
      } catch (error) {
        onInvalid?.(error);
      }
    },
  });
}
