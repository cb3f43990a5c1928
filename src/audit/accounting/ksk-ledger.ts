/**
 * @module Accounts for each use of a KSK. One signature over an intruder's DNSKEY would let them forge anything without a
 * record. So each request must sign a set that a server has served, and each key in those sets must be expected.
 */
import { HsmError } from "../../errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { findingId } from "../checks/acknowledged.js";
import { toFinding, type Finding, type FindingCode } from "../checks/findings.js";
import { declarationOf, describeKey, judgeKeys } from "./key-origins.js";
import { pollZones, publicIdIn } from "./key-sets.js";
import { UseSearch, type Ksk } from "./ksk-search.js";
import { publicIdFor, RequestFollower, type RequestSources } from "./ksk-requests.js";
import type { Accounting } from "./ksk-settings.js";
import type { KskState, SeenKey, Use } from "./ksk-state.js";

/** A replica of THSM_KEY may lag. */
const newKeyMs = 60_000;
const mostEvents = 1000;
const acknowledgedOrigin = "was acknowledged";

export class KskLedger {
  readonly state: KskState;
  readonly #now: () => number;
  readonly #report: (text: string) => void;
  readonly #follower = new RequestFollower();
  readonly #search = new UseSearch();

  /** `report` gets a line for each new key. */
  constructor(state: KskState, now: () => number, report: (text: string) => void) {
    [this.state, this.#now, this.#report] = [state, now, report];
  }

  /** Needs no NATS, so that the sets which are served during an outage explain their requests later. */
  async poll({ zones: servers }: Accounting): Promise<void> {
    const { zones, uses } = this.state;
    for (const name of Object.keys(zones)) if (!servers.has(name)) delete zones[name];
    for (const name of servers.keys())
      zones[name] ??= { sinceMs: this.#now(), silent: [], sets: [], keys: [] };
    const [unseen, known] = [
      Object.values(zones).filter(({ seenMs }) => seenMs === undefined),
      this.#ksks(),
    ];
    await pollZones(servers, zones, this.#now);
    // The accounting for a zone starts when it is listed.
    for (const [publicId, [{ zone } = { zone: undefined }]] of this.#ksks()) {
      const own = uses[publicId];
      if (own === undefined || zone === undefined || !unseen.includes(zone) || known.has(publicId))
        continue;
      own.list = own.list.filter(({ noticedMs }) => noticedMs >= zone.sinceMs);
      if ((own.dropped?.noticedMs ?? 0) < zone.sinceMs) delete own.dropped;
    }
  }

  /** @throws HsmError if NATS fails */
  async check(
    settings: Accounting,
    cluster: Cluster,
    sources: Omit<RequestSources, "now">,
  ): Promise<void> {
    const startMs = this.#now();
    const isComplete = await this.#follower.follow(this.state, new Set(this.#ksks().keys()), {
      ...sources,
      now: this.#now,
    });
    await this.#judgeKeys(settings, cluster, sources);
    const named = await Promise.all(
      settings.ksks.map(async (id) => publicIdFor((await sources.keys()).get(id))),
    );
    this.state.named = named.filter((one) => one !== undefined);
    const unknown = settings.ksks.find((_id, i) => named[i] === undefined);
    if (unknown !== undefined)
      throw new HsmError(
        "ERR_INVALID_CONFIG",
        `ksks in accounting.toml names ${unknown}, but the cluster has no such key`,
      );
    if (isComplete) this.state.checkedMs = startMs;
  }

  async #judgeKeys(
    settings: Accounting,
    cluster: Cluster,
    { keys }: Pick<RequestSources, "keys">,
  ): Promise<void> {
    const declared = [settings.dealers, settings.keys].join(" ");
    const isOutdated = (key: SeenKey): boolean =>
      declared !== this.state.declared &&
      key.isWithdrawn !== true &&
      key.origin !== acknowledgedOrigin;
    const open = this.#keys().filter(([, key]) => key.origin === undefined || isOutdated(key));
    const verdicts =
      open.length === 0 ? [] : judgeKeys(open, settings, cluster, (await keys()).table);
    for (const [i, [name, key]] of open.entries()) {
      const { isExpected = false, isForeign = false, text = "" } = verdicts[i] ?? {};
      if ((key.origin ?? key.doubt) !== text)
        this.#report(`new key: ${describeKey(name, key)} ${text}`);
      key.isForeign = isForeign;
      delete key[isExpected ? "doubt" : "origin"];
      key[isExpected ? "origin" : "doubt"] = text;
    }
    this.state.declared = declared;
  }

  /** Explains what it can, forgets what is acknowledged, and updates `state.findings`. */
  async judge(settings: Accounting, acknowledged: ReadonlySet<string>): Promise<void> {
    const { state } = this;
    const ksks = this.#ksks();
    const isOpen = (finding: Finding): boolean => !acknowledged.has(findingId(finding));
    const isDue = (sinceMs: number, waitMs: number = settings.graceMs): boolean =>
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
      if (zone.seenMs !== undefined || !isDue(zone.sinceMs)) continue;
      const text = `no server in accounting.toml has served the DNSKEY RRset of ${name} since it was listed at ${timeOf(zone.sinceMs)}`;
      findings.push(toFinding({ code: "AUDIT_KSK_UNCHECKED", stream: "THSM_REQ", seq: [], text }));
    }
    for (const [name, key] of this.#keys()) {
      if (key.doubt === undefined || !isDue(key.firstMs, newKeyMs)) continue;
      const [time, value] = [timeOf(key.firstMs), declarationOf(key)];
      const text = `${describeKey(name, key)}, first served at ${time}, ${key.doubt}: ${value}`;
      const finding = toFinding({
        code: "AUDIT_KSK_UNKNOWN_KEY",
        stream: "THSM_KEY",
        seq: [],
        time,
        text,
        basis: `${name} ${value} ${time}`,
      });
      if (isOpen(finding)) findings.push(finding);
      else {
        key.origin = acknowledgedOrigin;
        delete key.doubt;
      }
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
        ksks.set(publicId, [...(ksks.get(publicId) ?? []), { name, zone, key }]);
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
  const [time, name] = [
    timeOf(timeMs),
    ksk === undefined ? `key ${key}` : describeKey(ksk.name, ksk.key),
  ];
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
