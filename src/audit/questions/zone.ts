/**
 * @module Compares a signed zone with the audit log. Every RRSIG with a supported algorithm must be a recorded
 * signature. Recorded signatures that are not in the zone are normal, and are only counted. An imported key's RRSIGs from before the
 * switch to the cluster cannot be in the log, so they are neither findings nor good.
 */
import { hash } from "node:crypto";
import { HsmError, unlessRefused } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { oneLine } from "../../base/util/one-line.js";
import type { AuditItem, Reliance } from "../checks/audit-items.js";
import { algorithmName } from "../../dns/names.js";
import {
  isSupportedAlgorithm,
  rrsigOf,
  rsaAlgorithms,
  zoneKeyOf,
  type Rrsig,
  type ZoneKey,
  type ZoneRecord,
} from "../../dns/master-file.js";
import { keyRrsetTypes } from "../../dns/verify-rrsig.js";
import { omitUndefined } from "../../base/util/defined-fields.js";
import { isDealing } from "../../keys/dealing.js";
import { dnskeyNameOf, isImportedProposal } from "../../keys/group-key.js";
import { readKeyEvent } from "../../streams/wire/open.js";
import { formatReliance, relianceOf } from "../checks/earlier.js";
import { timeNear } from "../checks/scope.js";
import { readIn, withKeyEvents, type HistorySource } from "../history/sources.js";
import { replayHistory, type VerifyOptions } from "../checks/verify.js";
import { NameIndex } from "./name-index.js";
import { readZone } from "./zone-file.js";
import { ForeignKeys, selectorOf } from "./zone-foreign.js";
import { viewSigning, type SigningView } from "./signing-view.js";
import { presentLines } from "../../base/util/lists.js";

/** An RRSIG that is not recorded, or is recorded but invalid. */
export interface ZoneFinding extends Omit<Rrsig, "signature"> {
  readonly code: "ZONE_SIGNATURE_NOT_RECORDED" | "ZONE_SIGNATURE_WRONG";
  /** Id of the cluster's key that the RRSIG names, if no other key in the zone has the same name, algorithm and tag. */
  readonly key?: string;
  /** One sentence for a person. */
  readonly text: string;
}

/** The unrecorded RRSIGs of an imported key whose inception is before the switch. A copy of the key can forge that time. */
interface Uncheckable {
  readonly count: number;
  /** The switch: when the cluster first signed with the key. Absent if it has not yet. */
  readonly firstSigned?: string;
  /** The latest expiration, as YYYYMMDDHHmmSS. */
  readonly lastExpiration: string;
}

/** The totals for one key. */
export interface ZoneKeyReport {
  readonly key: string;
  readonly label: string;
  /** Tags of its DNSKEY records. Empty if the zone no longer publishes the key. */
  readonly keyTags: readonly number[];
  readonly inZone: number;
  /** Recorded signatures that are not in the zone: replaced, never published, or over other data. */
  readonly elsewhere: { readonly count: number; readonly first?: string; readonly last?: string };
  /** Requests that ended without signatures. */
  readonly failed: number;
  readonly uncheckable?: Uncheckable;
}

export interface ZoneReport {
  readonly version: 1;
  readonly rrsigs: number;
  readonly matched: number;
  /** Unrecorded RRSIGs that may predate an imported key's use in the cluster. The zone has not passed while it has any. */
  readonly uncheckable: number;
  /** RRSIGs that verify under one of the `foreignKeyFiles`. */
  readonly foreign: number;
  /** RRSIGs with algorithms that the cluster does not support. */
  readonly otherAlgorithms: number;
  /** The same count by algorithm name. */
  readonly others: Readonly<Record<string, number>>;
  readonly findings: readonly ZoneFinding[];
  readonly keys: readonly ZoneKeyReport[];
  /** The number of findings in the audit log itself. `verifyHistory` lists them. */
  readonly historyFindings: number;
  /** Set if the archived entries of other keys were not read. */
  readonly earlier?: Reliance;
}

interface ZoneOptions extends Pick<VerifyOptions, "threads" | "onProgress" | "signal"> {
  /** Files with the DNSKEY records of keys outside the cluster that also sign the zone. */
  readonly foreignKeyFiles?: readonly string[];
}

type Wanted = Omit<Rrsig, "signature"> & { state: "missing" | "found" | "wrong" };

/** The key that an RRSIG names. */
interface Claim {
  readonly key?: string;
  readonly whose: string;
  /** Set if that key was imported. */
  readonly imported?: Pick<Uncheckable, "firstSigned">;
}

interface KeyTally {
  inZone: number;
  elsewhere: ZoneKeyReport["elsewhere"];
  failed: number;
}

/** @throws HsmError `ERR_INVALID_ARGUMENT` unless the file is a signed zone, and any error from reading the log */
export async function auditZone(
  file: string,
  source: HistorySource,
  cluster: Cluster,
  { foreignKeyFiles = [], ...options }: ZoneOptions = {},
): Promise<ZoneReport> {
  const zone = await read(file, await ForeignKeys.read(foreignKeyFiles));
  if (zone.rrsigs === 0) {
    const text = `${file} has no RRSIG: specify the signed zone file, not the unsigned one`;
    throw new HsmError("ERR_INVALID_ARGUMENT", text);
  }
  // Only the recorded signatures matter here. `verifyHistory` recombines their shares.
  const wanted = { ...options, recombine: false, events: true, signings: true } as const;
  const compare = async (from: HistorySource): Promise<ZoneReport> => {
    const log = new ZoneMatcher(zone);
    for await (const item of replayHistory(from, cluster, wanted)) log.see(item);
    return { ...log.report(), ...relianceOf(from) };
  };
  const part = await partWithKeysOf(zone, source);
  const report = part && (await compare(part));
  // A signature by a key that the zone does not publish may be anywhere.
  const isEnough =
    report?.findings.length === 0 && report.keys.every(({ keyTags }) => keyTags.length > 0);
  return isEnough ? report : await compare(source);
}

/** This pass verifies nothing, because it only selects what is read. */
async function partWithKeysOf(
  zone: Zone,
  source: HistorySource,
): Promise<HistorySource | undefined> {
  const events = await withKeyEvents(source);
  if (events === source) return undefined;
  const published = new Set(zone.keys.values().flatMap((same) => same.keys()));
  const keys = new Set<string>();
  for await (const entry of events.entries("THSM_KEY")) {
    const event = readIn(entry, readKeyEvent);
    if (event && isDealing(event) && published.has(unlessRefused(() => dnskeyNameOf(event)) ?? ""))
      keys.add(event.key);
  }
  // The other keys' events show whether a foreign key is the cluster's own.
  return await source.narrow?.({ keys: [...keys], allKeys: zone.foreignKeys.all.length > 0 });
}

interface Zone {
  readonly rrsigs: number;
  readonly others: Readonly<Record<string, number>>;
  /** Digest of a signature → the records that have it. */
  readonly wanted: ReadonlyMap<string, Wanted[]>;
  /** The published keys by `selectorOf`, and then by public key. */
  readonly keys: ReadonlyMap<string, ReadonlyMap<string, ZoneKey>>;
  readonly foreignKeys: ForeignKeys;
  /** The number of RRSIGs that foreign keys have made. They are not in `wanted`. */
  readonly foreign: number;
}

async function read(file: string, foreignKeys: ForeignKeys): Promise<Zone> {
  const wanted = new Map<string, Wanted[]>();
  const want = ({ signature, ...rrsig }: Rrsig): void => {
    wanted.getOrInsert(nameOf(signature), []).push({ ...rrsig, state: "missing" });
  };
  const keys = new Map<string, Map<string, ZoneKey>>();
  // Verified at the end, because an RRset may follow its signature.
  const claimed: [ZoneRecord, Rrsig][] = [];
  let rrsigs = 0;
  const others: Record<string, number> = {};
  for await (const record of readZone(file)) {
    foreignKeys.see(record);
    const key = record.type === "DNSKEY" ? zoneKeyOf(record) : undefined;
    if (key !== undefined) {
      const selector = selectorOf(key.owner, key.algorithm, key.keyTag);
      keys.getOrInsert(selector, new Map()).set(key.publicKey, key);
    }
    if (record.type !== "RRSIG") continue;
    rrsigs++;
    const rrsig = rrsigOf(record);
    if (!isSupportedAlgorithm(rrsig.algorithm)) {
      const algorithm = algorithmName(rrsig.algorithm);
      others[algorithm] = (others[algorithm] ?? 0) + 1;
    } else if (foreignKeys.isNamedBy(rrsig)) claimed.push([record, rrsig]);
    else want(rrsig);
  }
  const unverified = claimed.filter(([record, rrsig]) => !foreignKeys.haveSigned(record, rrsig));
  for (const [, rrsig] of unverified) want(rrsig);
  const foreign = claimed.length - unverified.length;
  return { rrsigs, others, wanted, keys, foreignKeys, foreign };
}

/** Matches the audit log against the zone's signatures. */
class ZoneMatcher {
  readonly #zone: Zone;
  readonly #names = new NameIndex();
  readonly #tallies = new Map<string, KeyTally>();
  /** By key id: the time of its first valid signature for an application. */
  readonly #firstSignedMs = new Map<string, number>();
  #historyFindings = 0;
  /** The end of the latest gap, acknowledged or not. */
  #gapUntil = "";

  constructor(zone: Zone) {
    this.#zone = zone;
  }

  see(item: AuditItem): void {
    if (item.type === "event") this.#names.see(item.event);
    else if (item.type === "finding") {
      if (item.finding.severity === "finding") this.#historyFindings++;
      const { until = "" } = item.finding.gap ?? {};
      if (until > this.#gapUntil) this.#gapUntil = until;
    } else if (item.signing.request.kind === "sign") this.#match(viewSigning(item, this.#names));
  }

  #match({ signing, summary, result, recorded, unrecorded }: SigningView): void {
    if (unrecorded.length > 0 || recorded.some(({ isValid }) => isValid)) {
      const ms = Date.parse(timeNear(signing.request, result?.time));
      this.#firstSignedMs.set(
        summary.key,
        Math.min(ms, this.#firstSignedMs.get(summary.key) ?? ms),
      );
    }
    // A client can obtain a signature as a decryption, so only one that is in the zone counts.
    const isDecryption = summary.encoding === "decrypt";
    const tally = this.#tallyOf(summary.key);
    const made = unrecorded.flatMap((one) => this.#zone.wanted.get(nameOf(one)) ?? []);
    for (const record of made) record.state = "found";
    tally.inZone += made.length;
    if (result === undefined) {
      if (made.length === 0 && !isDecryption) tally.failed++;
      return;
    }
    for (const { signature, isValid } of recorded) {
      const records = this.#zone.wanted.get(nameOf(signature)) ?? [];
      for (const record of records) {
        // One record that verifies is enough, whatever others claim.
        if (record.state !== "found") record.state = isValid ? "found" : "wrong";
      }
      tally.inZone += records.length;
      if (records.length > 0 || isDecryption) continue;
      const { count, first = result.time } = tally.elsewhere;
      tally.elsewhere = { count: count + 1, first, last: result.time };
    }
  }

  report(): ZoneReport {
    const { rrsigs, others, wanted, foreign, foreignKeys } = this.#zone;
    for (const { file, keyTag, publicKey } of foreignKeys.all) {
      const [own] = this.#names.keysOf(publicKey);
      if (own === undefined) continue;
      // Otherwise the signatures of a stolen key would pass.
      const text = `key ${keyTag} in ${file} is the cluster's key ${own.key}, not a foreign key: remove it from the file`;
      throw new HsmError("ERR_INVALID_ARGUMENT", text);
    }
    const records = [...wanted.values()].flat();
    const [findings, uncheckable] = [[] as ZoneFinding[], new Map<string, Uncheckable>()];
    for (const record of records) {
      if (record.state === "found") continue;
      const claim = this.#claimOf(record);
      const { key, imported } = claim;
      if (key === undefined || record.state === "wrong" || !mayPredate(record, imported)) {
        findings.push(this.#findingOf(record, claim));
        continue;
      }
      const { count = 0, lastExpiration: last = "" } = uncheckable.get(key) ?? {};
      const lastExpiration = record.expiration > last ? record.expiration : last;
      uncheckable.set(key, { count: count + 1, ...imported, lastExpiration });
    }
    return {
      version: 1,
      rrsigs,
      matched: records.filter(({ state }) => state === "found").length,
      uncheckable: uncheckable.values().reduce((sum, { count }) => sum + count, 0),
      foreign,
      otherAlgorithms: Object.values(others).reduce((sum, count) => sum + count, 0),
      others,
      findings,
      keys: this.#keys(uncheckable),
      historyFindings: this.#historyFindings,
    };
  }

  #findingOf({ state, ...rrsig }: Wanted, { key, whose, imported }: Claim): ZoneFinding {
    const { owner, covered, keyTag, line, inception } = rrsig;
    const what = `line ${line}: the signature of ${owner} ${covered} with inception ${inception} names key ${keyTag}, ${whose}`;
    const isWrong = state === "wrong";
    const unless =
      this.#gapUntil && `, unless its request was evicted, as some were until ${this.#gapUntil}`;
    const copy = imported
      ? `; a copy of this imported key may still have been in use after ${imported.firstSigned}, when the cluster first signed with it`
      : "";
    return {
      ...rrsig,
      code: isWrong ? "ZONE_SIGNATURE_WRONG" : "ZONE_SIGNATURE_NOT_RECORDED",
      ...omitUndefined({ key }),
      text: `${what}; ${isWrong ? "the signature is recorded but does not verify" : `no client of the cluster requested it${unless}${copy}`}`,
    };
  }

  /**
   * The key that the RRSIG names. This is only a claim: the signature is not verified here, and key tags
   * collide.
   */
  #claimOf(rrsig: Omit<Rrsig, "signature">): Claim {
    const { signer, algorithm, keyTag, covered } = rrsig;
    const published = this.#zone.keys.get(selectorOf(signer, algorithm, keyTag));
    if (published !== undefined && published.size > 1) {
      return { whose: `a tag that ${published.size} keys in the zone share` };
    }
    const [only] = published?.keys() ?? [];
    const own = only === undefined ? [] : this.#names.keysOf(only);
    const key = own[0]?.key;
    if (key !== undefined) {
      const whose = `which is the tag of the cluster's key ${key}`;
      // Any client can propose a generated key again as an imported one.
      if (!own.every(isImportedProposal)) return { key, whose };
      const firstMs = own.reduce(
        (ms, one) => Math.min(ms, this.#firstSignedMs.get(one.key) ?? ms),
        Infinity,
      );
      const imported = firstMs === Infinity ? {} : { firstSigned: new Date(firstMs).toISOString() };
      return { key, whose, imported };
    }
    if (this.#zone.foreignKeys.isNamedBy(rrsig)) {
      const isChecked = rsaAlgorithms.has(algorithm) || keyRrsetTypes.has(covered);
      const outcome = isChecked ? "does not verify" : "cannot be verified for this record type";
      return { whose: `the tag of a foreign key, but ${outcome}` };
    }
    if (only !== undefined) return { whose: "which is not a key of this cluster" };
    return {
      whose: `but the zone has no such DNSKEY of ${signer} with ${algorithmName(algorithm)}`,
    };
  }

  /** The zone's keys: those that it publishes, and those whose signatures it has. */
  #keys(uncheckable: ReadonlyMap<string, Uncheckable>): ZoneKeyReport[] {
    const all = [...this.#zone.keys.values()].flatMap((same) => [...same.values()]);
    const published = all.flatMap(({ publicKey, keyTag }) => {
      const [proposal] = this.#names.keysOf(publicKey);
      return proposal === undefined ? [] : [{ key: proposal.key, keyTag }];
    });
    const inUse = [...this.#tallies].filter(([, { inZone }]) => inZone > 0).map(([key]) => key);
    return [...new Set([...published.map(({ key }) => key), ...inUse])].map((key) => {
      return {
        key,
        label: this.#names.label(key) ?? "",
        keyTags: published.filter((one) => one.key === key).map(({ keyTag }) => keyTag),
        ...this.#tallyOf(key),
        ...omitUndefined({ uncheckable: uncheckable.get(key) }),
      };
    });
  }

  #tallyOf(key: string): KeyTally {
    return this.#tallies.getOrInsert(key, { inZone: 0, elsewhere: { count: 0 }, failed: 0 });
  }
}

/**
 * The former signer keeps its key file in use after the import, so the limit is the switch, not the import. Signers backdate
 * an inception, so an RRSIG from before the switch is within that limit. A backdated forgery is too.
 */
function mayPredate({ inception }: Wanted, imported: Claim["imported"]): boolean {
  if (imported === undefined) return false;
  const { firstSigned } = imported;
  return firstSigned === undefined || inception <= firstSigned.replaceAll(/\D/g, "").slice(0, 14);
}

function uncheckableText({ key, uncheckable }: ZoneKeyReport): string | false {
  if (uncheckable === undefined) return false;
  const { count, firstSigned, lastExpiration } = uncheckable;
  const why =
    firstSigned === undefined
      ? "the cluster has not signed with it yet"
      : `their inceptions are before the cluster's first recorded signature with it, at ${firstSigned}`;
  return `NOT CHECKED ${count} unrecorded RRSIGs name the imported key ${key}, and ${why}. The last expires at ${lastExpiration}`;
}

/** Lines, without a line feed at the end. */
export function formatZoneReport(report: ZoneReport): string {
  const { rrsigs, matched, uncheckable, otherAlgorithms, findings, keys, historyFindings } = report;
  const named = Object.entries(report.others).map(([name, count]) => `${name}: ${count}`);
  const others =
    otherAlgorithms === 0 ? "" : `, ${otherAlgorithms} use other algorithms (${named.join(", ")})`;
  const foreign = report.foreign === 0 ? "" : `, ${report.foreign} are by foreign keys`;
  const lines = presentLines([
    ...findings.map(({ code, text }) => `FINDING ${code} ${text}`),
    ...keys.map(uncheckableText),
    uncheckable > 0 &&
      "The former signer may have made these RRSIGs. So may anyone with a copy of the key file, who can choose any inception. Once the zone signs with the cluster, replace all its RRSIGs, for example with knotc zone-sign, and repeat this check",
    ...keys.map(({ key, label, keyTags, inZone, elsewhere, failed }) => {
      const tags = keyTags.length === 0 ? "not published" : `tag ${keyTags.join(", ")}`;
      const { count, first, last } = elsewhere;
      const when = first === undefined ? "" : `, ${first} to ${last}`;
      return `key ${key} ${JSON.stringify(label)} (${tags}): ${inZone} in the zone; recorded but not in the zone: ${count}${when}; requests without signatures: ${failed}`;
    }),
    `${rrsigs} RRSIGs: ${matched} are recorded, ${findings.length} findings${uncheckable === 0 ? "" : `, ${uncheckable} cannot be checked`}${foreign}${others}`,
    historyFindings > 0 &&
      `the audit log itself has ${historyFindings} findings: run thsm audit verify`,
    report.earlier !== undefined && formatReliance(report.earlier),
  ]);
  return lines.map(oneLine).join("\n");
}

/** A short digest saves memory, because a zone may have millions of signatures. */
function nameOf(signature: string): string {
  return hash("sha256", signature, "base64url").slice(0, 22);
}
