/**
 * @module The rule that keeps a zone valid across servers and time (RFC 7583). A resolver can combine any RRSIGs, DNSKEY
 * RRset and DS RRset that it has fetched within their TTLs, so each such combination must validate. Pure.
 */
import { isAnchored } from "./apex.js";

/** What a resolver can cache. */
export interface CachedSet {
  readonly type: "RRSIG" | "DNSKEY" | "DS";
  /** Sorted. The keys that sign an RRset or are published, as `ALGORITHM.TAG`, or the RDATA of DS records, in base64. */
  readonly members: readonly string[];
  /** The RDATA of the keys that sign a DNSKEY RRset, in base64. */
  readonly anchors?: readonly string[];
  /** The TTL counts from when the set was last seen. It may have been served for longer, so no correct wait looks too short. */
  readonly untilMs: number;
  /** It has only been seen during a conflict, so its withdrawal is a repair. */
  readonly isSuspect?: boolean;
}

/** BIND caches nothing for longer, and other resolvers have lower limits. */
export const longestTtlMs: number = 7 * 86_400_000;
const mostSets = 32;

/** Whether a set of one list fails beside a set of the other. */
export function conflict(
  zone: string,
  ones: readonly CachedSet[],
  others: readonly CachedSet[],
): boolean {
  return ones.some((one) =>
    others.some((other) => !fits(zone, one, other) || !fits(zone, other, one)),
  );
}

function fits(zone: string, { type, members, anchors = [] }: CachedSet, other: CachedSet): boolean {
  if (type !== "DNSKEY" || other.type === "DNSKEY") return true;
  if (other.type === "RRSIG") return other.members.some((key) => members.includes(key));
  return isAnchored(
    anchors.map((key) => ({ owner: zone, data: Buffer.from(key, "base64") })),
    other.members.map((ds) => Buffer.from(ds, "base64")),
  );
}

/** Keeps each set once, for as long as any copy lasts. */
export function merged(sets: readonly CachedSet[]): CachedSet[] {
  const all = new Map<string, CachedSet>();
  for (const { isSuspect = false, ...set } of sets) {
    const name = JSON.stringify([set.type, set.members, set.anchors]);
    const known = all.get(name);
    all.set(name, {
      ...set,
      untilMs: Math.max(set.untilMs, known?.untilMs ?? 0),
      ...(isSuspect && (known === undefined || known.isSuspect === true) && { isSuspect }),
    });
  }
  return [...all.values()].slice(-mostSets);
}
