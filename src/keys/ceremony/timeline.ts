/**
 * @module Simulates what resolvers can hold while a name server publishes a plan's bundles, and finds the first combination
 * that fails validation. The rules are those of RFC 4035 §2.2, RFC 6781 §4.1, RFC 7344 §4.1 and RFC 7583 §3. Pure.
 */
import { algorithmName } from "../../dns/names.js";
import { bundleTypes } from "./bundle.js";
import { expiryOf, keysOf, signersOf, type KeyFile } from "./key-file.js";
import { statementTime } from "./statement-text.js";
import { isSameKey, type StatementKey } from "./statement.js";

type Keys = readonly StatementKey[];

/** A key set, and the period in which the name server publishes it. Times are Unix seconds. */
interface Stage {
  readonly time: number;
  readonly end: number;
  readonly ttl: number;
  readonly expiry: number;
  readonly keys: Keys;
  readonly signers: Keys;
  /** The DS RRset that the CDS records request. It is empty for a deletion, and undefined without CDS records. */
  readonly requested: Keys | undefined;
  readonly isPrevious: boolean;
}

/** What resolvers can have when a key set begins. Until the next one begins, RRsets only leave their caches. */
interface Moment {
  readonly served: Stage;
  /** Includes `served`, as the last. */
  readonly cached: readonly Stage[];
}

/** How long before a plan a slow parent may have seen the CDS records that it still follows. */
const slowParent = 7 * 86_400;

/**
 * Why the zone breaks even if the parent follows CDS at once, and its DS records expire with the DNSKEY records. `previous`:
 * the SKR in use.
 */
export function breakOf(plan: KeyFile, previous?: KeyFile): string | undefined {
  for (const { served, cached } of listMoments(listStages(plan, previous))) {
    const faults = [
      algorithmFault(served),
      ...cached
        .toReversed()
        .flatMap((rrset) => [
          expiryFault(rrset),
          zoneDataFault(rrset, served),
          announcementFault(rrset, served),
          ...cached.map((parent) => delegationFault(parent, rrset)),
        ]),
    ];
    const fault = faults.find((one) => one !== undefined);
    if (fault !== undefined) return `the key set of ${statementTime(served.time)} ${fault}`;
  }
  return undefined;
}

/** The first KSK whose DS record breaks the zone if the parent is slow, or changes nothing. A plan cannot rule that out. */
export function findHandover(
  plan: KeyFile,
  previous?: KeyFile,
): { tag: number; time: number } | undefined {
  const since = (plan.blocks[0]?.time ?? 0) - slowParent;
  const delegations: Keys[] = [];
  for (const [i, stage] of listStages(plan, previous)
    .filter(({ end, isPrevious }) => !isPrevious || end > since)
    .entries()) {
    // Unless earlier CDS records say more, the parent may trust any one of the first signers.
    if (i === 0 && !(stage.isPrevious && stage.requested))
      delegations.push(...stage.signers.map((key) => [key]));
    if (stage.requested !== undefined) delegations.push(stage.requested);
    const [key] = delegations.flatMap((ds) => withoutSigner(ds, stage) ?? []);
    if (key !== undefined && !stage.isPrevious) return { tag: key.tag, time: stage.time };
  }
  return undefined;
}

export function isDeletion({ flags, algorithm }: StatementKey): boolean {
  return flags === 0 && algorithm === 0;
}

/** An import replaces the previous SKR from the plan's first key set on. */
function listStages({ zone, blocks }: KeyFile, previous: KeyFile | undefined): Stage[] {
  const earlier = previous?.blocks.filter(({ time }) => time <= (blocks[0]?.time ?? 0)) ?? [];
  return [...earlier, ...blocks].map((block, i, all) => {
    const cds = keysOf(zone, block, bundleTypes.CDNSKEY);
    return {
      time: block.time,
      end: (all[i + 1] ?? block).time,
      ttl: block.ttl,
      expiry: expiryOf(block),
      keys: keysOf(zone, block),
      signers: signersOf(zone, block),
      requested: cds.length === 0 ? undefined : cds.filter((key) => !isDeletion(key)),
      isPrevious: i < earlier.length,
    };
  });
}

function listMoments(stages: readonly Stage[]): Moment[] {
  return stages.flatMap((served, i) => {
    if (served.isPrevious) return [];
    // Even with a TTL of 0, a resolver can get the answers of one query from two adjacent bundles.
    const before = stages.slice(0, i).filter(({ end, ttl }) => served.time < end + (ttl || 1));
    return [{ served, cached: [...before, served] }];
  });
}

/** RFC 4035 §2.2: each algorithm in the DNSKEY RRset signs that RRset and all of the zone's data. */
function algorithmFault(stage: Stage): string | undefined {
  const unsigned = stage.keys.find((key) => !hasAlgorithm(stage.signers, key));
  if (unsigned !== undefined)
    return `has no signing KSK of the algorithm ${algorithmName(unsigned.algorithm)}, which key ${unsigned.tag} has: add one with --sign`;
  const alone = stage.keys.find((key) => !hasAlgorithm(listZsks(stage), key));
  return (
    alone &&
    `has KSK ${alone.tag}, but no ZSK of its algorithm ${algorithmName(alone.algorithm)}: give its roles the period in which the KSR has such a ZSK, as in KEY@FROM..UNTIL`
  );
}

/** RFC 6781 §4.4.2: a signature outlasts the cached copies of its RRset. */
function expiryFault({ end, ttl, expiry, isPrevious }: Stage): string | undefined {
  if (end + ttl <= expiry) return undefined;
  return isPrevious
    ? `does not begin a TTL before the signatures of --previous expire, at ${statementTime(expiry)}: start the KSR earlier, or omit --previous if that time has passed`
    : "expires less than a TTL after the next key set begins: increase --validity, or decrease --every";
}

/**
 * RFC 7583 §3.2: fresh zone data validates under a cached DNSKEY RRset. The name server itself keeps the signatures of an
 * algorithm that it has withdrawn (RFC 6781 §4.1.4).
 */
function zoneDataFault(rrset: Stage, served: Stage): string | undefined {
  const shared = intersectKeys(listZsks(rrset), served.keys);
  const lost = rrset.keys.find(
    (key) => hasAlgorithm(served.keys, key) && !hasAlgorithm(shared, key),
  );
  if (lost === undefined && shared.length > 0) return undefined;
  const ofAlgorithm = lost && shared.length > 0 ? ` of ${algorithmName(lost.algorithm)}` : "";
  return rrset.isPrevious
    ? `shares no ZSK${ofAlgorithm} with --previous, so cached signatures would fail validation: check where the KSR comes from`
    : `replaces all ZSKs${ofAlgorithm} within a TTL: check where the KSR comes from`;
}

/**
 * RFC 7583 §3.3: no rollover introduces a KSK at the moment when the old one leaves. Between ceremonies, a mistyped --sign is
 * likelier than a DS record that was added by hand, so a KSK that was only published does not count.
 */
function announcementFault(rrset: Stage, served: Stage): string | undefined {
  const known = [...(rrset.isPrevious ? rrset.signers : rrset.keys), ...(rrset.requested ?? [])];
  if (intersectKeys(served.signers, known).length > 0) return undefined;
  return rrset.isPrevious
    ? "shares no signing KSK with --previous: keep --sign for the present KSK until the parent has served the new DS record for the old record's TTL"
    : "is signed only by a KSK that resolvers may not know yet: let the periods of --sign overlap";
}

/** RFC 7344 §4.1: a cached DNSKEY RRset validates under the DS RRset that `parent` has requested. */
function delegationFault(parent: Stage, rrset: Stage): string | undefined {
  const key = withoutSigner(parent.requested ?? [], rrset);
  if (key === undefined || (parent.isPrevious && rrset.isPrevious)) return undefined;
  if (parent === rrset)
    return `has a CDS record for key ${key.tag}, but none for a signing KSK of that algorithm: change --cds or --sign`;
  return rrset.isPrevious || (!parent.isPrevious && rrset.time < parent.time)
    ? `has a CDS record for KSK ${key.tag}, which has signed for less than a TTL: begin --sign earlier than --cds`
    : `is not signed by KSK ${key.tag} of the CDS records before it: keep --sign for the old KSK until the parent has served the new DS record for the old record's TTL`;
}

/** RFC 4035 §2.2: each algorithm in the DS RRset needs a key in it that signs the DNSKEY RRset. */
function withoutSigner(ds: Keys, { signers }: Stage): StatementKey | undefined {
  const signing = intersectKeys(ds, signers);
  return ds.find((key) => !hasAlgorithm(signing, key));
}

function listZsks({ keys }: Stage): Keys {
  return keys.filter(({ flags }) => flags === 256);
}

function hasAlgorithm(keys: Keys, { algorithm }: StatementKey): boolean {
  return keys.some((key) => key.algorithm === algorithm);
}

function intersectKeys(these: Keys, those: Keys): Keys {
  return these.filter((one) => those.some((other) => isSameKey(one, other)));
}
