/**
 * @module The signed messages that carry encrypted shares. The three routes differ only in the subject and the sender's role.
 */
import type { Cluster } from "../../identity/cluster.js";
import type { IdentityKey } from "../../identity/identity-key.js";
import { parseJson, validated } from "../../base/validation/validate.js";
import { EncryptedShare } from "./deals.js";
import { signAs, type SignedMessage } from "./envelope.js";
import { requireAgreement, requireSubject, verifySender } from "./open.js";
import { encryptShare, type Addressee } from "./sealing.js";
import { formatSubject, streamNames } from "./subjects.js";

type ShareRoute = "dealt" | "released" | "sub-share";

/** `repeated` lists the fields that the subject and the payload both have. */
const routes = {
  /** From a dealer to a party. */
  dealt: { stream: streamNames.deals, kind: "deal", repeated: ["node", "key"], sender: "client" },
  /** From a holder to the dealer of a redeal. No stream captures the heartbeat subject, and every client receives it. */
  released: { stream: "", kind: "beat", repeated: ["node"], sender: "node" },
  /** From a dealer to another node in a refresh or a joint dealing. */
  "sub-share": { stream: "", kind: "piece", repeated: ["node"], sender: "node" },
} as const;

/** `to` is the receiving node, which only a sub-share does not name itself. */
export function shareSubject(
  route: ShareRoute,
  { node, key }: Pick<EncryptedShare, "node" | "key">,
  to: string = node,
): string {
  return formatSubject({ kind: routes[route].kind, node, key, to });
}

/** Encrypts and signs a share. `share` is secret; the caller erases it. */
export async function shareMessage(
  route: ShareRoute,
  sender: IdentityKey,
  { to, ...addressee }: Addressee & { readonly to?: string },
  share: Uint8Array,
): Promise<SignedMessage> {
  const encrypted = await encryptShare(addressee, share);
  return signAs<EncryptedShare>(
    sender,
    routes[route].stream,
    shareSubject(route, encrypted, to),
    encrypted,
  );
}

/**
 * Checks the format and the subject. The caller must then call `verifyShareSender`.
 * @throws HsmError `ERR_INVALID_MESSAGE`
 */
export function readEncryptedShare(route: ShareRoute, message: SignedMessage): EncryptedShare {
  const { kind, repeated } = routes[route];
  const body = validated(EncryptedShare, parseJson(message.payload), "ERR_INVALID_MESSAGE");
  const subject = requireSubject(message, kind);
  const routing = repeated.map((field) => [field, Reflect.get(subject, field)]);
  requireAgreement(message, Object.fromEntries(routing), body);
  return body;
}

/** @throws HsmError `ERR_INVALID_SIGNATURE`, `ERR_UNKNOWN_SENDER` */
export function verifyShareSender(
  route: ShareRoute,
  cluster: Cluster,
  message: SignedMessage,
  share: EncryptedShare,
): void {
  verifySender(cluster, message, share, routes[route].sender);
}
