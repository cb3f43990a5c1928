/** @module Judges one zone by the answers of its DNS server, and by what was seen of it before. Pure. */
import { isAnchored, isCurrent, validateApex, validityIn } from "../../dns/apex.js";
import type { ApexKey, Validity } from "../../dns/apex.js";
import { rcodes, type Reply } from "../../dns/query.js";
import { markOf } from "../jobs/zone-keys.js";
import type { ZoneCause } from "../zone-causes.js";
import type { SeenKey, SignedZone, Verdict, WatchedZone } from "./zone-types.js";

type Answer = Reply | "silent" | undefined;

export interface Answers {
  /** To the questions for SOA and DNSKEY. */
  readonly apex: readonly Answer[];
  /** To a question for another name, which shows RRSIGs that may be older. */
  readonly sample?: Answer;
  /** Present if a resolver is named. */
  readonly parent?: readonly [Answer];
}

export interface Judgement extends Verdict {
  /** The DNSKEY RRset, if later ones must continue it. */
  readonly keys?: readonly SeenKey[];
  readonly proofs?: readonly string[];
  /** The same name must be asked for again. */
  readonly keepsProbe?: boolean;
}

/** A renewal is overdue when this part of the refresh margin is left. An alert then comes before half of it has passed. */
const overduePart = 0.85;
/** The margin of a signer that does not state its own, as a part of the validity period. It suits the signers' defaults. */
const usualPart = 0.22;

export function judgeZone(
  watched: WatchedZone,
  hint: SignedZone["hint"],
  { apex, sample, parent }: Answers,
  nowMs: number,
): Judgement {
  const { zone } = watched;
  const isNew = watched.keys.length === 0 && hint !== undefined && hint !== "stalled";
  const replies = apex.flatMap((one) => (one instanceof Object ? one : []));
  const records = replies.flatMap((one) => one.records);
  const lack = lackIn(zone, apex, replies);
  if (lack !== undefined) return { cause: isNew ? hint : lack, keepsProbe: true };
  const { fault, keys, proofs } = validateApex(zone, records, nowMs, watched.proofs);
  const others = (sample instanceof Object ? sample.records : []).flatMap(({ type, data }) =>
    type === "RRSIG" ? (validityIn(zone, data, nowMs) ?? []) : [],
  );
  // Resolvers need only one current RRSIG of an RRset.
  const periods = [...keys.flatMap(({ signed }) => signed), ...others];
  const latest = periods.filter((one) =>
    periods.every(({ covered, endMs }) => covered !== one.covered || endMs <= one.endMs),
  );
  const counted = [...latest, ...others.filter(({ covered }) => covered.startsWith("NSEC"))];
  if (counted.length === 0) return { cause: isNew ? hint : fault };
  const lifetimeMs = Math.max(...periods.map(({ startMs, endMs }) => endMs - startMs));
  const renewalOf = ({ covered, endMs }: Validity): number => {
    const { refreshMs, addsTtl = false, isOffline = false } = watched;
    const ttls = records.map(({ type, data }) => (type === "RRSIG" ? data.readUInt32BE(4) : 0));
    const stated = refreshMs && refreshMs + (addsTtl ? 1000 * Math.max(...ttls) : 0);
    const usual = usualPart * lifetimeMs;
    const marginMs =
      isOffline && covered.endsWith("KEY") ? Math.min(stated ?? usual, usual) : stated;
    return endMs - overduePart * (marginMs ?? usual);
  };
  const times = {
    expiresMs: Math.min(...counted.map(({ endMs }) => endMs)),
    renewMs: Math.min(...counted.map(renewalOf)),
    keepsProbe: others.some((one) => renewalOf(one) < nowMs),
  };
  if (fault !== undefined) return { ...times, cause: fault };
  const chain = chainFault(watched, keys, parent, nowMs);
  if (chain === "ds-mismatch" || chain === "ksk-replaced") return { ...times, cause: chain };
  const seen = { ...times, proofs, keys: keys.map((key) => seenKeyOf(key, watched)) };
  if (times.expiresMs < nowMs) return { ...seen, cause: "expired" };
  if (times.renewMs < nowMs) return { ...seen, cause: "late" };
  return { ...seen, cause: hint === "stalled" ? hint : chain };
}

function lackIn(zone: string, apex: readonly Answer[], replies: Reply[]): ZoneCause | undefined {
  if (apex.includes("silent")) return "no-answer";
  if (apex.includes(undefined)) return "unchecked";
  if (replies.some(({ rcode }) => rcode === rcodes.servfail)) return "servfail";
  // A parent zone or a resolver at the same address answers too.
  const hasSoa = replies[0]?.records.some(({ owner, type }) => owner === zone && type === "SOA");
  return hasSoa === true && replies.every((one) => one.isAuthoritative) ? undefined : "refused";
}

/** Without a DS record to compare with, a KSK is trusted only if the zone has published it before. */
function chainFault(
  { zone, keys: known, isOffline }: WatchedZone,
  keys: readonly ApexKey[],
  parent: Answers["parent"],
  nowMs: number,
): ZoneCause | undefined {
  const anchors = keys.filter(({ signed }) =>
    signed.some((one) => one.covered === "DNSKEY" && isCurrent(one, nowMs)),
  );
  const [reply] = parent ?? [];
  const isAnswer =
    reply instanceof Object && [rcodes.noError, rcodes.nxdomain].some((c) => c === reply.rcode);
  const records = isAnswer ? reply.records : [];
  const ds = records.flatMap(({ owner, type, data }) =>
    owner === zone && type === "DS" ? data : [],
  );
  if (ds.length > 0) return isAnchored(anchors, ds) ? undefined : "ds-mismatch";
  // Only a parent can say that the zone has no DS record. A referral does not, nor does the zone's own server.
  const isDenied = records.some(
    ({ owner, type }) => type === "SOA" && (owner !== zone || zone === "."),
  );
  const ksks = anchors.some(isKsk) ? anchors.filter(isKsk) : anchors;
  // A ceremony replaces a KSK at once (double-DS rollover), but keeps the ZSKs.
  const isKnown = (isOffline === true ? keys : ksks).some((key) =>
    known.some(({ mark }) => mark === markOf(key.publicKey)),
  );
  if (known.length > 0 && !isKnown) return "ksk-replaced";
  return parent === undefined || isDenied ? undefined : "ds-unchecked";
}

function isKsk({ flags }: ApexKey): boolean {
  return (flags & 1) === 1;
}

function seenKeyOf(key: ApexKey, { keys: known }: WatchedZone): SeenKey {
  const [mark, signsSoa] = [markOf(key.publicKey), key.signed.some((one) => one.covered === "SOA")];
  const role = isKsk(key) ? (signsSoa ? "CSK" : "KSK") : "ZSK";
  const earlier = known.find((one) => one.mark === mark);
  return { ...earlier, mark, role, tag: key.keyTag, signs: key.signed.length > 0 };
}
