/** @module What approvers sign, and what makes it consistent. `statement-text.ts` has the text form. */
import { dsDigestOf, keyTagOf, type Dnskey } from "../../dns/dnskey.js";
import { maxNameBytes, nameInWire, wireOf } from "../../dns/names.js";
import { maxApprovers } from "../../streams/wire/guards.js";
import { isValidThreshold } from "../../base/util/threshold.js";
import { sshKeyMaterial } from "./ssh-signature.js";

export const approverName: RegExp = /\w[\w.@+-]{0,63}/;
const maxStatementKeys = 32;
export const maxBundles = 128;
const maxGuardDelay: number = 14 * 86_400;
/** RRSIG times are serial numbers (RFC 1982), which cannot be compared over longer distances. */
const maxLookAhead = 2 ** 31 - 1;
export const statementAlgorithms: readonly number[] = [8, 10, 13, 14, 15, 16];
/** A guarded KSK may also list keys with SHA-1, so that a zone can roll away from them. */
const listedAlgorithms: readonly number[] = [5, 7, ...statementAlgorithms];

/** A guard's default periods, in seconds: 31, 200 and 3 days. */
export const guardDefaults = {
  maxValidity: 2_678_400,
  lookAhead: 17_280_000,
  delay: 259_200,
} as const;

/** A DNSKEY record, identified as in a DS record. */
export interface StatementKey {
  readonly tag: number;
  readonly flags: number;
  readonly algorithm: number;
  /** The DS digest with SHA-256, lower-case hex. */
  readonly digest: string;
}

/** The lines with which every statement starts. */
export interface StatementHead {
  readonly cluster: string;
  /** Absolute and lower-case. */
  readonly zone: string;
  readonly keyId: string;
  /** The guarded KSK. Its flags are 257. */
  readonly key: StatementKey;
  /** The key's guard id when the statement was written. */
  readonly guard: string;
  /** 32 hex digits. */
  readonly nonce: string;
}

/** The RRsets that may be signed for one validity period. Times are Unix seconds. */
export interface Bundle {
  readonly inception: number;
  readonly expiration: number;
  readonly ttl: number;
  /** Tags of the DNSKEY RRset. */
  readonly keys: readonly number[];
  /** Tags of the CDS and CDNSKEY RRsets, or RFC 8078's request to delete the DS records. */
  readonly cds: readonly number[] | "delete";
}

/** Allows a guarded key to sign these bundles. */
export interface SignStatement extends StatementHead {
  readonly action: "sign";
  readonly dnskeys: readonly StatementKey[];
  readonly bundles: readonly Bundle[];
}

/** A person who approves statements. */
export interface Approver {
  readonly name: string;
  /** `KEYTYPE BASE64`, as in an OpenSSH public key file. */
  readonly key: string;
}

/** Who holds a key. A fingerprint has 32 hex digits. */
export interface GuardHolders {
  readonly threshold: number;
  readonly tolerates: number;
  readonly nodes: readonly { readonly name: string; readonly fingerprint: string }[];
  readonly backups: readonly {
    readonly opening: number;
    readonly fingerprints: readonly string[];
  }[];
}

/** Sets or replaces a key's guard. Durations are seconds. */
export interface GuardStatement extends StatementHead, GuardHolders {
  readonly action: "guard";
  readonly authority: "approvers" | "administrators";
  readonly born: "locked" | "open";
  /** The clients that have had the whole key. */
  readonly dealers: readonly string[];
  readonly maxValidity: number;
  readonly lookAhead: number;
  readonly delay: number;
  readonly quorum: number;
  readonly approvers: readonly Approver[];
  /** If present, the holders are those to which the key may move. */
  readonly move?: {
    readonly lost: readonly string[];
    /** All other holders, if they are fewer than k, or the holders of an earlier dealing. Their confirmations then bring the guard into force. */
    readonly survivors?: readonly string[] | undefined;
    /** Holders that may get a new share without proving that of this epoch. */
    readonly repair?: { readonly nodes: readonly string[]; readonly epoch: number } | undefined;
  };
}

export type Statement = SignStatement | GuardStatement;

export function statementKeyOf(zone: string, dnskey: Dnskey): StatementKey {
  const { flags, algorithm } = dnskey;
  return { tag: keyTagOf(dnskey), flags, algorithm, digest: dsDigestOf(zone, dnskey) };
}

export function isSameKey(one: StatementKey, other: StatementKey | undefined): boolean {
  return (["tag", "flags", "algorithm", "digest"] as const).every((of) => one[of] === other?.[of]);
}

/** Whether release 0.3.0 could not parse the statement. The replay of stored guards depends on that. */
export function needsUpgrade(statement: Statement): boolean {
  return statement.action === "sign"
    ? statement.dnskeys.some(({ algorithm }) => !statementAlgorithms.includes(algorithm))
    : (statement.move?.survivors ?? statement.move?.repair) !== undefined;
}

/** Why the lines of a statement contradict each other, or exceed a limit. Undefined if they do not. */
export function statementFault(statement: Statement): string | undefined {
  const { zone, key } = statement;
  const apex = wireOf(zone);
  if (apex.length > maxNameBytes || nameInWire(apex, 0)?.name !== zone)
    return `expected a zone like example.com., got ${zone}`;
  return (
    keyFault(key, statementAlgorithms) ??
    (statement.action === "sign" ? signFault(statement) : guardFault(statement))
  );
}

function keyFault(
  { tag, flags, algorithm }: StatementKey,
  algorithms: readonly number[],
): string | undefined {
  if (tag > 0xffff) return `${tag} is not a key tag`;
  if (flags !== 256 && flags !== 257) return `key ${tag} has flags ${flags}, not 256 or 257`;
  return algorithms.includes(algorithm)
    ? undefined
    : `key ${tag} has algorithm ${algorithm}, not one of ${algorithms.join(", ")}`;
}

function signFault({ key, dnskeys, bundles }: SignStatement): string | undefined {
  if (dnskeys.length > maxStatementKeys) return `it has more than ${maxStatementKeys} keys`;
  if (bundles.length < 1 || bundles.length > maxBundles)
    return `it must have 1 to ${maxBundles} key sets`;
  const byTag = new Map(dnskeys.map((one) => [one.tag, one]));
  if (byTag.size < dnskeys.length) return "two keys have the same tag";
  if (!isSameKey(key, byTag.get(key.tag)))
    return `it has no dnskey line for its own key ${key.tag}`;
  if (hasRepeats(bundles.map(({ inception }) => inception)))
    return "two key sets have the same inception";
  for (const { inception, expiration, ttl, keys, cds } of bundles) {
    // Written so that an invalid date (NaN) fails too.
    const isPeriod = inception >= 0 && inception < expiration && expiration < Date.UTC(2106) / 1000;
    if (!isPeriod) return "a key set must expire after its inception, and before the year 2106";
    if (ttl >= 2 ** 31) return `${ttl} is not a TTL`;
    if (!keys.includes(key.tag)) return `a key set lacks the signing key ${key.tag}`;
    if (keys.some((tag) => !byTag.has(tag))) return "a key set names a key that has no dnskey line";
    if (cds !== "delete" && cds.some((tag) => byTag.get(tag)?.flags !== 257)) {
      return "a key set has a CDS record for a key that is not a listed KSK";
    }
  }
  return dnskeys.map((one) => keyFault(one, listedAlgorithms)).find((fault) => fault !== undefined);
}

function guardFault(guard: GuardStatement): string | undefined {
  const { maxValidity, lookAhead, delay, quorum, approvers, threshold, nodes, backups, move } =
    guard;
  if (maxValidity < 1 || lookAhead < maxValidity || lookAhead > maxLookAhead) {
    return "max-validity must be positive, and look-ahead between max-validity and 68 years";
  }
  if (delay > maxGuardDelay) return "the delay is longer than 14 days";
  if (approvers.length > maxApprovers) return `it has more than ${maxApprovers} approvers`;
  if (quorum < 1 || quorum > approvers.length)
    return "the quorum must be between 1 and the number of approvers";
  const material = approvers.map(({ key }) => sshKeyMaterial(key));
  const invalid = approvers[material.indexOf(undefined)];
  if (invalid !== undefined) {
    return `the key of ${invalid.name} is not an OpenSSH key of type ed25519, ecdsa (256 bits), ed25519-sk or ecdsa-sk`;
  }
  if (hasRepeats(material)) return "two approvers have the same key";
  if (hasRepeats(approvers.map(({ name }) => name))) return "two approvers have the same name";
  if (hasRepeats([...nodes.map(({ name }) => name), ...(move?.lost ?? [])]))
    return "it names a node twice";
  if (!isValidThreshold(threshold, nodes.length))
    return "the threshold must be a majority of the nodes";
  return backups.some(({ opening, fingerprints }) => opening < 2 || opening > fingerprints.length)
    ? "a backup's threshold must be between 2 and the number of its custodians"
    : undefined;
}

function hasRepeats(values: readonly unknown[]): boolean {
  return new Set(values).size < values.length;
}
