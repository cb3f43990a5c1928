/**
 * @module How backup files reach the auditors that keep copies. Such a keeper publishes a signed list of the files that it
 * lacks, and each client publishes those that it has. No stream stores them, and nobody answers on a reply subject.
 */
import { headers, type Msg, type NatsConnection } from "nats";
import type { Cluster } from "../../identity/cluster.js";
import type { IdentityKey } from "../../identity/identity-key.js";
import { agentMark } from "./agent-beats.js";

const signatureHeader = "Thsm-Want-Sig";
/** A list names each file by the start of its hash. */
const prefixDigits = 16;
/** These take half of the servers' `max_payload`. */
export const mostWanted = 16_384;
/** Below `max_payload`, and well above the largest backup. */
export const maxCopyBytes: number = 480 * 1024;

/** Not below `thsm.v1`, to all of which every auditor may subscribe. */
export function wantSubject(keeper: string): string {
  return `thsm-backup.v1.want.${keeper}`;
}

export function copySubject(keeper: string, client: string): string {
  return `thsm-backup.v1.copy.${keeper}.${client}`;
}

export function prefixOf(hash: string): string {
  return hash.slice(0, prefixDigits);
}

function signedBytes(subject: string, list: Uint8Array): Buffer {
  return Buffer.concat([Buffer.from(`thsm/v1 wanted backups\0${subject}\0`), list]);
}

/** The signature keeps a compromised NATS server from collecting the files that it has not seen in transit. */
export function publishWant(
  connection: NatsConnection,
  keeper: string,
  key: IdentityKey,
  hashes: readonly string[],
): void {
  const [subject, list] = [wantSubject(keeper), Buffer.from(hashes.map(prefixOf).join(""))];
  const sent = headers();
  sent.set(signatureHeader, Buffer.from(key.sign(signedBytes(subject, list))).toString("base64"));
  connection.publish(subject, list, { headers: sent, reply: agentMark });
}

/** Undefined unless the subject names a keeper, and for a stored message that a member has redirected here: see `agentMark`. */
export function keeperOf({ subject, reply }: Msg, cluster: Cluster): string | undefined {
  if (reply !== agentMark) return undefined;
  return cluster.backupKeepers.find((name) => subject === wantSubject(name));
}

/** The prefixes that a keeper asks for, the most urgent first. Empty unless that keeper has signed the list. */
export function wantedIn(message: Msg, cluster: Cluster): string[] {
  const keeper = cluster.find("auditor", keeperOf(message, cluster) ?? "");
  const signature = Buffer.from(message.headers?.get(signatureHeader) ?? "", "base64");
  if (keeper?.identity.verify(signedBytes(message.subject, message.data), signature) !== true)
    return [];
  const prefixes = message.string().match(new RegExp(`[0-9a-f]{${prefixDigits}}`, "g"));
  return [...new Set(prefixes)].slice(0, mostWanted);
}
