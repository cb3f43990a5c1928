/**
 * @module Accounts for each use of a KSK. One signature over an intruder's DNSKEY would let them forge anything without a
 * record. So each request must sign a set that a server has served, and each key in those sets must be expected.
 */
import { hash } from "node:crypto";
import { HsmError } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { groupKeys, listText } from "../../base/util/key-groups.js";
import { findingId } from "../checks/acknowledged.js";
import { toFinding, type Finding, type FindingCode } from "../checks/findings.js";
import { declarationOf, declaredOrigin, describeKey, judgeKeys } from "./key-origins.js";
import { pollZones, publicIdIn } from "./key-sets.js";
import { unchecked } from "./ksk-report.js";
import { UseSearch, type Ksk } from "./ksk-search.js";
import { publicIdFor, RequestFollower, type RequestSources } from "./ksk-requests.js";
import type { Accounting } from "./ksk-settings.js";
import type { KskState, SeenKey, Use } from "./ksk-state.js";
import { forget, learnZones, newZone } from "./ksk-zones.js";

/** A replica of THSM_KEY may lag. */
const newKeyMs = 60_000;
/** Forgetting unpacks the record of every key. */
const forgetMs = 3_600_000;
const mostEvents = 1000;

export class KskLedger {
  readonly state: KskState;
  readonly #now: () => number;
  readonly #report: (text: string) => void;
  readonly #follower = new RequestFollower();
  readonly #search = new UseSearch();
  readonly #turns = new Map<string, string>();
  #forgottenMs = 0;

  /** `report` gets a line for each new key. */
  constructor(state: KskState, now: () => number, report: (text: string) => void) {
    [this.state, this.#now, this.#report] = [state, now, report];
  }

  /** Needs no NATS, so that the sets which are served during an outage explain their requests later. */
  async poll({ zones: listed, discard, servers = [] }: Accounting): Promise<void> {
    const { zones, uses, discarded } = this.state;
    if (this.state.sinceMs === undefined) {
      // Release 0.6.0 kept uses by the KSKs of unlisted zones, but not the sets that explain them.
      const ksks = this.#ksks();
      for (const publicId of Object.keys(uses)) if (!ksks.has(publicId)) delete uses[publicId];
      this.state.sinceMs = this.#now();
    }
    // An entry that is left in the file must not keep its zone out of the accounting.
    for (const name of discard) if (!discarded?.includes(name)) delete zones[name];
    this.state.discarded = discard;
    for (const name of listed.keys()) zones[name] ??= newZone(this.#now());
    const asked = Object.entries(zones).map(([name, zone]): [string, string[]] => [
      name,
      [...Object.keys(zone.servers ?? {}), ...servers, ...(listed.get(name) ?? [])],
    ]);
    await pollZones(new Map(asked), zones, this.#turns, this.#now);
  }

  /** @throws HsmError if NATS fails, and as `learnZones` */
  async check(settings: Accounting, cluster: Cluster, sources: RequestSources): Promise<void> {
    const startMs = this.#now();
    const isComplete = await this.#follower.follow(this.state, this.#ksks(), sources, this.#now);
    await this.#judgeKeys(settings, cluster, sources);
    const named: string[] = [];
    for (const id of settings.ksks) {
      const publicId = publicIdFor((await sources.keys()).get(id));
      if (publicId === undefined)
        throw new HsmError(
          "ERR_INVALID_CONFIG",
          `ksks in accounting.toml names ${id}, but the cluster has no such key`,
        );
      named.push(publicId);
    }
    this.state.named = named;
    learnZones(this.state, cluster, await sources.reports(), startMs);
    if (!isComplete) return;
    this.state.checkedMs = startMs;
    if (Math.abs(startMs - this.#forgottenMs) < forgetMs) return;
    forget(this.state, (await sources.keys()).table, startMs);
    this.#forgottenMs = startMs;
  }

  async #judgeKeys(
    settings: Accounting,
    cluster: Cluster,
    { keys }: RequestSources,
  ): Promise<void> {
    // A declaration can be taken back.
    const open = this.#keys().filter(
      ([, { origin, isWithdrawn }]) =>
        origin === undefined || (origin === declaredOrigin && !isWithdrawn),
    );
    if (open.length === 0) return;
    const verdicts = judgeKeys(open, settings, cluster, (await keys()).table);
    for (const [i, [name, key]] of open.entries()) {
      const { origin, doubt } = verdicts[i] ?? {};
      if (key.origin !== origin || key.doubt !== doubt)
        this.#report(`new key: ${describeKey(name, key)} ${origin ?? doubt}`);
      [key.origin, key.doubt] = [origin, doubt];
    }
  }

  /** Explains what it can, forgets what is acknowledged, and updates `state.findings`. */
  async judge(settings: Accounting, acknowledged: ReadonlySet<string>): Promise<void> {
    const { state } = this;
    const ksks = this.#ksks();
    const isOpen = (finding: Finding): boolean => !acknowledged.has(findingId(finding));
    const isDue = (sinceMs: number, waitMs = Infinity): boolean =>
      // A clock that was set back must not postpone a finding.
      Math.abs(this.#now() - sinceMs) >= Math.min(waitMs, settings.graceMs);
    const findings: Finding[] = [];
    this.#search.startRound();
    for (const [publicId, own] of ksks) {
      const uses = state.uses[publicId];
      if (uses === undefined) continue;
      uses.list = await this.#unexplained(uses.list, own, settings);
      uses.list = uses.list.filter((use) => isOpen(unexplained(use, own)));
      for (const use of uses.list.filter(({ noticedMs }) => isDue(noticedMs)).slice(0, mostEvents))
        findings.push(unexplained(use, own));
      if (uses.dropped === undefined) continue;
      const more = findingOn(
        "AUDIT_KSK_UNCHECKED",
        uses.dropped,
        own,
        "was one of too many to keep, so that neither it nor the requests around it were checked",
      );
      if (isOpen(more)) findings.push(more);
      else delete uses.dropped;
    }
    for (const [name, zone] of Object.entries(state.zones)) {
      if (zone.rejectedMs !== undefined) {
        const finding = unchecked(
          `a key set of ${name} exceeded a limit at ${timeOf(zone.rejectedMs)}, so a KSK may be unwatched`,
        );
        if (isOpen(finding)) findings.push(finding);
        else delete zone.rejectedMs;
      }
      // A zone that is removed again, or whose signer answers no queries, as during its setup, only shows as unaccounted.
      const reportedMs = zone.isDenied || zone.silent.length === 0 ? undefined : zone.publishedMs;
      const sinceMs = settings.zones.has(name) ? zone.sinceMs : reportedMs;
      if (zone.seenMs !== undefined || sinceMs === undefined || !isDue(sinceMs)) continue;
      findings.push(
        unchecked(
          `no server has served the DNSKEY RRset of ${name} to this auditor since ${timeOf(sinceMs)}`,
        ),
      );
    }
    // One finding has all keys of a move, so that a key with another origin stands out.
    const doubted = groupKeys(this.#keys(), ([, { doubt, firstMs }]) =>
      isDue(firstMs, newKeyMs) ? doubt : undefined,
    );
    for (const [doubt, keys] of doubted) {
      const names = keys.map(([name, key]) => `${describeKey(name, key)} (${declarationOf(key)})`);
      const finding = toFinding({
        code: "AUDIT_KSK_UNKNOWN_KEY",
        stream: "THSM_KEY",
        seq: [],
        time: timeOf(keys[0][1].firstMs),
        text: `${names.length === 1 ? "this key" : `each of these ${names.length} keys`} ${doubt}: ${listText(names, 5)}`,
        basis: hash("sha256", [names, keys.map(([, key]) => key.firstMs)].join()),
      });
      if (isOpen(finding)) findings.push(finding);
      else for (const [, key] of keys) [key.origin, key.doubt] = ["was acknowledged", undefined];
    }
    state.events = state.events.filter(isOpen);
    state.findings = [...state.events, ...findings.filter(isOpen)];
  }

  async #unexplained(list: Use[], ksks: readonly Ksk[], settings: Accounting): Promise<Use[]> {
    const { events } = this.state;
    const explained = await this.#search.explain(list, ksks, settings.graceMs);
    for (const [use, expirationMs] of explained) {
      if (expirationMs - use.timeMs <= settings.maxValidityMs) continue;
      // The use then stays unexplained, and so is still reported.
      if (events.length >= mostEvents) explained.delete(use);
      else
        events.push(
          findingOn("AUDIT_KSK_VALIDITY", use, ksks, `is valid until ${timeOf(expirationMs)}`),
        );
    }
    return list.filter((use) => !explained.has(use));
  }

  #keys(): [zone: string, key: SeenKey][] {
    return Object.entries(this.state.zones).flatMap(([name, { keys }]) =>
      keys.map((key): [string, SeenKey] => [name, key]),
    );
  }

  /** By `publicIdOf`. Zones can share a KSK. */
  #ksks(): Map<string, Ksk[]> {
    const named = new Set(this.state.named);
    const ksks = new Map([...named].map((publicId): [string, Ksk[]] => [publicId, []]));
    for (const [name, key] of this.#keys()) {
      const [publicId, zone] = [publicIdIn(key), this.state.zones[name]];
      if (publicId && zone && (key.isKsk || named.has(publicId)))
        ksks.getOrInsert(publicId, []).push({ name, zone, key });
    }
    return ksks;
  }
}

function unexplained(use: Use, ksks: readonly Ksk[]): Finding {
  const silent = [...new Set(ksks.flatMap(({ zone }) => zone.silent))];
  const doubt =
    silent.length === 0 ? "" : `; ${silent.join(", ")} did not serve the zone in the last check`;
  return findingOn(
    "AUDIT_KSK_UNEXPLAINED",
    use,
    ksks,
    `matches no key set that was served${doubt}`,
  );
}

function findingOn(code: FindingCode, use: Use, [ksk]: readonly Ksk[], what: string): Finding {
  const { id, seq, key, client, session, rid, timeMs } = use;
  const time = timeOf(timeMs);
  const name = ksk === undefined ? `key ${key}` : describeKey(ksk.name, ksk.key);
  const text = `the signature that client ${client} requested from ${name} at ${time} (session ${session}, request ${rid}) ${what}`;
  return toFinding({
    code,
    stream: "THSM_REQ",
    seq: [seq],
    text,
    basis: id,
    key,
    client,
    session,
    rid,
    time,
  });
}

function timeOf(ms: number): string {
  return new Date(ms).toISOString();
}
