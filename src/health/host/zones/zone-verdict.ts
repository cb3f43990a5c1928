/** @module Judges what one DNS server answers for one zone. Pure. */
import { nameServersIn, serialOf, validateApex } from "../../../dns/apex.js";
import { longestTtlMs, merged, type CachedSet } from "../../../dns/caches.js";
import { readVersion } from "../../../dns/observer.js";
import type { Question } from "../../../dns/query.js";
import { checkSample, type Answers } from "../../../dns/samples.js";
import {
  isCurrent,
  type ApexKey,
  type CheckedRrset,
  type Validity,
} from "../../../dns/validator.js";
import { dayMs } from "../../../base/util/durations.js";
import { markOf } from "./zone-keys.js";
import type { ZoneCause } from "../../zone-causes.js";
import type { SeenKey, SignedZone, Verdict, WatchedZone } from "./zone-types.js";

export interface Judgement extends Verdict {
  /** The DNSKEY RRset. This field and the next three are present if the apex validates. */
  readonly keys?: readonly SeenKey[];
  /** No KSK that signs was in the zone's last DNSKEY RRset. */
  readonly isKskNew?: boolean;
  /** Those of the DNSKEY and SOA RRsets come first. */
  readonly sets?: readonly CachedSet[];
  readonly proofs?: readonly string[];
  readonly nameServers?: readonly string[];
  /** The question to ask again. */
  readonly suspect?: Question | undefined;
}

/** A renewal is overdue when this part of the refresh margin is left. An alert then comes before half of it has passed. */
const overduePart = 0.85;
/** The margin of a signer that does not state its own: this part of an RRSIG's validity, up to a limit. */
const [usualPart, longestUsualMs] = [0.22, 3 * dayMs];
const mostProofs = 12;
/** The saved state and the reports have room for this many DNSKEYs of a zone. */
const mostKeys = 32;
/** Another party's server must not use up a report's time. */
const mostVerified = 128;

/** `suspect` is the question that this server was asked again. */
export function judgeZone(
  watched: WatchedZone,
  { apex, samples = [] }: Answers,
  nowMs: number,
  suspect?: Question,
): Judgement {
  const { zone } = watched;
  const records = readVersion(zone, apex);
  if (typeof records === "string") return { cause: records, suspect };
  const { validator, keys, rrsets } = validateApex(zone, records, nowMs, watched.proofs);
  const [[dnskey, soa], serial] = [rrsets, serialOf(zone, records)];
  const isTooLarge = Math.max(keys.length, validator.published.length) > mostKeys;
  const fault = dnskey.fault ?? soa.fault ?? (isTooLarge ? "unchecked" : undefined);
  const sampled: (CheckedRrset & { question: Question })[] = [];
  for (const sample of fault === undefined ? samples : []) {
    if (validator.proofs.size > mostVerified || sampled.some((one) => one.fault)) break;
    for (const one of checkSample(validator, sample))
      sampled.push({ ...one, question: sample.question });
  }
  const periods = [...rrsets, ...sampled].flatMap(({ validity }) => validity ?? []);
  const renewalOf = (one: Validity): number => one.endMs - overduePart * marginOf(watched, one);
  const renewMs = Math.min(...periods.map(renewalOf));
  const times = periods.length > 0 && {
    expiresMs: Math.min(...periods.map(({ endMs }) => endMs)),
    renewMs,
  };
  if (fault !== undefined) return { ...times, serial, cause: fault, suspect };

  const anchors = keys.filter(({ signed }) =>
    signed.some((one) => one.covered === "DNSKEY" && isCurrent(one, nowMs)),
  );
  const { published } = validator;
  const setOf = (
    type: CachedSet["type"],
    members: readonly string[],
    ttlMs: number,
  ): CachedSet => ({
    type,
    members: members.toSorted(),
    untilMs: nowMs + Math.min(ttlMs, longestTtlMs),
  });
  const sets = merged([
    {
      ...setOf("DNSKEY", published, dnskey.ttlMs),
      // During an algorithm rollover, the DS record may still name a key that only resolvers can verify.
      anchors: [...anchors.map(({ data }) => data), ...dnskey.unverified]
        .map((data) => data.toString("base64"))
        .toSorted(),
    },
    ...[soa, ...sampled].flatMap((one) =>
      one.fault ? [] : setOf("RRSIG", one.signers, one.ttlMs),
    ),
  ]);
  const worst =
    sampled.find((one) => one.fault !== undefined) ??
    sampled.find(({ validity }) => validity !== undefined && renewalOf(validity) < nowMs);
  const isUnasked = suspect !== undefined && samples.every(({ question }) => question !== suspect);
  const repeated = published.filter((key, i) => published.indexOf(key) < i);
  const causes: (ZoneCause | false | undefined)[] = [
    // The zone as a whole is signed, so a missing RRSIG is no exit from DNSSEC.
    worst?.fault === "unsigned" ? "bogus" : worst?.fault,
    rrsets.some(({ signers }) => signers.some((key) => repeated.includes(key))) && "tag-collision",
    renewMs < nowMs && "late",
    (isUnasked || dnskey.unverified.length > 0) && "unchecked",
    repeated.length > 0 && "tag-repeated",
  ];
  return {
    ...times,
    serial,
    cause: causes.find((one) => typeof one === "string"),
    keys: keys.map((key) => seenKeyOf(key, watched)),
    isKskNew: isKskNew(watched, keys, anchors),
    sets,
    nameServers: samples.flatMap(({ reply }) => nameServersIn(zone, reply.records)),
    proofs: [...validator.proofs].slice(0, mostProofs),
    suspect: worst?.question ?? (isUnasked ? suspect : undefined),
  };
}

/** A zone that has never validated may not be due yet, and one that has never answered may only be out of reach. */
export function excused(
  cause: ZoneCause | undefined,
  { keys, server }: WatchedZone,
  hint: SignedZone["hint"],
): ZoneCause | undefined {
  const isUnreached = cause === "no-answer" || cause === "refused" || cause === "unchecked";
  if (keys.length > 0 || !(isUnreached || cause === "servfail" || cause === "unsigned"))
    return cause;
  if (hint !== undefined && hint !== "stalled") return hint;
  return isUnreached && server === undefined ? "unchecked" : cause;
}

function marginOf({ refreshMs, isScheduled, isOffline }: WatchedZone, rrsig: Validity): number {
  const partMs = usualPart * (rrsig.endMs - rrsig.startMs);
  // Every signer must renew an RRSIG while it outlasts its TTL.
  const unstatedMs = Math.min(
    partMs,
    longestUsualMs,
    isScheduled === true ? rrsig.ttlMs : Infinity,
  );
  const marginMs = refreshMs ?? unstatedMs;
  return isOffline === true && rrsig.covered === "DNSKEY" ? Math.min(marginMs, partMs) : marginMs;
}

function isKskNew(
  { keys: known, isOffline }: WatchedZone,
  keys: readonly ApexKey[],
  anchors: readonly ApexKey[],
): boolean {
  const ksks = anchors.some(isKsk) ? anchors.filter(isKsk) : anchors;
  // A ceremony replaces a KSK at once (double-DS rollover), but keeps the ZSKs.
  const isKnown = (isOffline === true ? keys : ksks).some((key) =>
    known.some(({ mark }) => mark === markOf(key.publicKey)),
  );
  return known.length > 0 && !isKnown;
}

function isKsk({ flags }: ApexKey): boolean {
  return (flags & 1) === 1;
}

function seenKeyOf(key: ApexKey, { keys: known }: WatchedZone): SeenKey {
  const [mark, signsSoa] = [markOf(key.publicKey), key.signed.some((one) => one.covered === "SOA")];
  const role = isKsk(key) ? (signsSoa ? "CSK" : "KSK") : "ZSK";
  const earlier = known.find((one) => one.mark === mark);
  // A retired key's RRSIGs can last below the apex.
  const signs = signsSoa || key.signed.some((one) => one.covered === "DNSKEY");
  return { ...earlier, mark, role, tag: key.keyTag, signs };
}
