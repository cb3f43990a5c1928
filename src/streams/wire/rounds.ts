/**
 * @module The round messages that nodes exchange before signing, on `thsm.v1.round.<from>.<to>.<say|ask>`. They
 * are not stored. A node signs each once, for `thsm.v1.round.<node>`, so that others can relay it and prove its
 * author.
 */
import { HsmError } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import type { IdentityKey } from "../../identity/identity-key.js";
import { parseJson, validated } from "../../base/validation/validate.js";
import { assembleMessage, signAs, type SignedMessage } from "./envelope.js";
import {
  canonical,
  formatVersion,
  IsList,
  IsMessageHash,
  IsName,
  IsRandomId,
  IsVersion,
  maxInputs,
} from "./fields.js";
import { verifySender } from "./open.js";
import { formatSubject } from "./subjects.js";

export class RoundMessageBody {
  @IsVersion() readonly version: number = formatVersion;
  @IsName() readonly node!: string;
  /**
   * Identifies the node's process. After a restart, the node has lost its round state and sends a new message.
   */
  @IsRandomId() readonly boot!: string;
  /** Hash of the request message. */
  @IsMessageHash() readonly request!: string;
  /** One value per input, base64url. The longest is that of P-384 with tags for eight parties. */
  @IsList(canonical, 1, maxInputs, 342) readonly words!: string[];
}

/** A round message with its author's signature. */
export interface SignedRoundMessage {
  readonly body: RoundMessageBody;
  readonly message: SignedMessage;
}

export function signRoundMessage(
  key: IdentityKey,
  words: Omit<RoundMessageBody, "version">,
): SignedRoundMessage {
  const body = buildBody(words);
  return { body, message: signAs<RoundMessageBody>(key, "", formatRoundSubject(body), body) };
}

/**
 * Does not verify the signature, but ties it to the canonical encoding. A signature over any other encoding
 * must not count: a receipt could not prove it, and a node whose answer relied on it would appear to misbehave.
 * @throws HsmError `ERR_INVALID_MESSAGE`, `ERR_INVALID_SIGNATURE`
 */
export function readRoundMessage(data: Uint8Array, signature: string): SignedRoundMessage {
  const body = buildBody(validated(RoundMessageBody, parseJson(data), "ERR_INVALID_MESSAGE"));
  return { body, message: signedAs(body, signature) };
}

/** A compact proof of a round message: its author's boot id and signature. */
export function formatReceipt({ body, message }: SignedRoundMessage): string {
  return `${body.boot}.${message.signature.split(" ").at(-1)}`;
}

/** Returns the boot id if the receipt proves that the node signed these values, and otherwise undefined. */
export function verifyReceipt(
  cluster: Cluster,
  words: Omit<RoundMessageBody, "version" | "boot">,
  receipt: string,
): string | undefined {
  const [boot = "", signature = ""] = receipt.split(".");
  const identity = cluster.find("node", words.node)?.identity;
  const body = buildBody({ ...words, boot });
  try {
    const header = `ed25519 ${identity?.keyId} ${signature}`;
    verifySender(cluster, signedAs(body, header), body, "node");
    return boot;
  } catch (error) {
    if (error instanceof HsmError) return undefined;
    throw error;
  }
}

/** Rebuilds the signed message from the canonical encoding of `body`. */
function signedAs(body: RoundMessageBody, signature: string): SignedMessage {
  const payload = Buffer.from(JSON.stringify(body), "utf8");
  return assembleMessage("", formatRoundSubject(body), payload, signature);
}

function formatRoundSubject({ node }: RoundMessageBody): string {
  return formatSubject({ kind: "words", node });
}

/** Fixes the order of the fields, so that the signed bytes can be reproduced. */
function buildBody({
  node,
  boot,
  request,
  words,
}: Omit<RoundMessageBody, "version">): RoundMessageBody {
  return { version: formatVersion, node, boot, request, words };
}
