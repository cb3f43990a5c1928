/**
 * @module How backup files reach the members that keep copies. Such a keeper publishes a signed list of the files that it
 * lacks, and the other keepers publish those that they have. No stream stores them, and nobody answers on a reply subject.
 */
import { headers, type Msg, type NatsConnection } from "nats";
import type { Cluster } from "../../identity/cluster.js";
import { IdentityPublicKey, type IdentityKey } from "../../identity/identity-key.js";
import { nkeyBytes } from "../../identity/names.js";
import { agentMark } from "./agent-beats.js";

const signatureHeader = "Thsm-Want-Sig";
/** A list names each file by the start of its hash. */
const prefixDigits = 16;
/** These take half of the servers' `max_payload`. */
export const mostWanted = 16_384;
/** Below `max_payload`, and well above the largest backup. */
export const maxCopyBytes: number = 480 * 1024;

/** A client, or an archiving auditor. */
export interface Keeper {
  readonly name: string;
  readonly role: "client" | "auditor";
}

/** Auditors have their own account, and NATS refuses to import one subject in both directions. */
const verbs = {
  auditor: { asks: "want", sends: "give" },
  client: { asks: "need", sends: "copy" },
} as const;

/** Not below `thsm.v1`, to all of which every auditor may subscribe. */
export function wantSubject({ name, role }: Keeper): string {
  return `thsm-backup.v1.${verbs[role].asks}.${name}`;
}

export function copySubject(receiver: string, { name, role }: Keeper): string {
  return `thsm-backup.v1.${verbs[role].sends}.${receiver}.${name}`;
}

/** The keepers with which this one exchanges files, as wildcards. Two auditors seldom run at the same time. */
export function partnersOf({ role }: Pick<Keeper, "role">): Keeper[] {
  const roles = role === "client" ? (["client", "auditor"] as const) : (["client"] as const);
  return roles.map((one) => ({ name: "*", role: one }));
}

export function prefixOf(hash: string): string {
  return hash.slice(0, prefixDigits);
}

/** The first byte of a client's list is no UTF-8, because its login key also signs any text that a server chooses. */
function signedBytes(asker: Keeper, list: Uint8Array): Buffer {
  const head = `${asker.role === "client" ? "\xff" : ""}thsm/v1 wanted backups\0${wantSubject(asker)}\0`;
  return Buffer.concat([Buffer.from(head, "latin1"), list]);
}

/**
 * The signature keeps a compromised NATS server from collecting the files that it has not seen in transit. `key` is an
 * auditor's identity key, or a client's login key, which needs no PIN.
 */
export function publishWant(
  connection: NatsConnection,
  asker: Keeper,
  key: IdentityKey,
  hashes: readonly string[],
): void {
  const list = Buffer.from(hashes.map(prefixOf).join(""));
  const sent = headers();
  sent.set(signatureHeader, Buffer.from(key.sign(signedBytes(asker, list))).toString("base64"));
  connection.publish(wantSubject(asker), list, { headers: sent, reply: agentMark });
}

/** Undefined unless the subject names a keeper, and for a stored message that a member has redirected here: see `agentMark`. */
export function askerOf({ subject, reply }: Msg, cluster: Cluster): Keeper | undefined {
  if (reply !== agentMark || cluster.roster?.backupCopies !== true) return undefined;
  const name = subject.slice(subject.lastIndexOf(".") + 1);
  const role = cluster.backupKeepers.includes(name) ? "auditor" : "client";
  const isKeeper = cluster.find(role, name)?.retired === false;
  return isKeeper && subject === wantSubject({ name, role }) ? { name, role } : undefined;
}

/** The prefixes that a keeper asks for. Undefined unless that keeper has signed the list. */
export function wantedIn(message: Msg, cluster: Cluster): string[] | undefined {
  const asker = askerOf(message, cluster);
  const member = asker && cluster.find(asker.role, asker.name);
  if (asker === undefined || member === undefined) return undefined;
  const key =
    asker.role === "auditor" ? member.identity : new IdentityPublicKey(nkeyBytes(member.login));
  const signature = Buffer.from(message.headers?.get(signatureHeader) ?? "", "base64");
  if (!key.verify(signedBytes(asker, message.data), signature)) return undefined;
  const prefixes = message.string().match(new RegExp(`[0-9a-f]{${prefixDigits}}`, "g"));
  return [...new Set(prefixes)].slice(0, mostWanted);
}
