/** @module What `thsm status` concludes from the zones in the name servers' reports. Pure. */
import { hidesZones, idDigits, type MachineReport } from "../../streams/channels/machine-report.js";
import { groupKeys, listText } from "../../util/key-groups.js";
import type { StatusFinding, WarningCode } from "../findings.js";
import { neededKeysOf, zoneKeyName } from "../key-names.js";
import {
  isZoneCause,
  urgencyOf,
  wordsOf,
  worstOf,
  zoneCauses,
  type ZoneCause,
} from "../zone-causes.js";
import { viewIn } from "../zone-views.js";
import { withVerdict, type Standing } from "./health.js";
import type { KeyOverview } from "./key-overview.js";
import { currentOf, overdueMs, type Reports } from "./machines.js";
import { compareSigners, overallOf, type Peers } from "./zone-signers.js";
import type { ZoneStatus } from "./zone-status.js";

const mostZones = 10;
const warnings: Readonly<Partial<Record<ZoneStatus["state"], WarningCode>>> = {
  failing: "zone-failing",
  expiring: "zone-expiring",
  unknown: "zone-unchecked",
  valid: "zone-risk",
};

/** `lost` are the results of `findingsOfZoneKeys`. */
export function zonesOf(
  reports: Reports,
  lost: readonly StatusFinding[],
  arePeers: Peers = () => true,
): ZoneStatus[] {
  const current = currentOf(reports);
  const checks = reports.all.flatMap((report) => {
    const { name: machine, time: checked, hasOnlyKeys, mayBeOffline } = report;
    const isCurrent = current.includes(report);
    if (hasOnlyKeys === true || (!isCurrent && mayBeOffline)) return [];
    // A key that the token never had may only be prepared for a move to another keystore.
    const own = lost.filter((one) => one.machine === machine && one.cause !== "foreign-key");
    const lacking = new Set(own.flatMap((one) => one.zones ?? []));
    // Signers are compared in pairs, so a repeated zone would take quadratic time.
    const distinct = groupKeys(report.zones, ({ zone }) => zoneKeyName(zone)).flatMap(([, same]) =>
      same.slice(0, 1),
    );
    return distinct.map((one) => {
      const [zone, view] = [zoneKeyName(one.zone), viewIn(one)];
      const [endMs, renewMs] = [1000 * one.expires, 1000 * (one.expires - one.margin)];
      const cause = isCurrent
        ? causeOf(one.cause, endMs, renewMs, lacking.has(zone), reports.nowMs)
        : "no-report";
      const times = endMs > 0 &&
        isCurrent && {
          expires: new Date(endMs).toISOString(),
          renewBefore: new Date(renewMs).toISOString(),
        };
      const keys = neededKeysOf(one).map(({ role, tag }) => `${role} ${tag}`);
      const { role, serial, servers } = view;
      const facts = Object.assign(
        { zone, machine, checked, keys },
        times,
        role && { role },
        isCurrent && {
          ...(serial !== undefined && { serial }),
          ...(servers.length > 0 && { servers }),
        },
      );
      return { facts, cause, timeMs: Date.parse(checked), view: isCurrent ? view : undefined };
    });
  });
  // A signer whose report cannot show the zone may be its active one.
  const hiding = reports.all.filter(
    (one) => hidesZones(one) && (!one.mayBeOffline || current.includes(one)),
  );
  const zones = groupKeys(checks, ({ facts }) => facts.zone).flatMap(([, same]) =>
    same.map((check): ZoneStatus => {
      const isHidden = hiding.some(
        ({ name }) =>
          arePeers(name, check.facts.machine) && same.every(({ facts }) => facts.machine !== name),
      );
      const compared = compareSigners(check, same);
      const cause = worstOf(check.cause, !(isHidden && compared === "no-active") && compared);
      const state: ZoneStatus["state"] = cause === undefined ? "valid" : zoneCauses[cause][0];
      return Object.assign(check.facts, { state }, cause && { cause, text: wordsOf(cause) });
    }),
  );
  return zones.toSorted(
    (a, b) =>
      urgencyOf(a.cause) - urgencyOf(b.cause) || (a.expires ?? "").localeCompare(b.expires ?? ""),
  );
}

/** The name server's clock may be behind, so the times count too, once they cannot stem from before a renewal. */
function causeOf(
  code: string | undefined,
  endMs: number,
  renewMs: number,
  lacksKey: boolean,
  nowMs: number,
): ZoneCause | undefined {
  // A later release may know more causes.
  const given = code === undefined || isZoneCause(code) ? code : "unchecked";
  if (given !== undefined && ["failing", "pending"].includes(zoneCauses[given][0])) return given;
  if (endMs > 0 && endMs < nowMs - overdueMs) return "expired";
  if (lacksKey) return "key-lost";
  return endMs > 0 && renewMs < nowMs - overdueMs ? "late" : given;
}

/** One for each name server and cause. A zone that has never been served is only a note. */
export function findingsOfZones(zones: readonly ZoneStatus[]): {
  findings: StatusFinding[];
  notes: string[];
} {
  const [findings, notes]: [StatusFinding[], string[]] = [[], []];
  for (const [, group] of groupKeys(
    zones,
    ({ cause, machine }) => cause && `${machine} ${cause}`,
  )) {
    const [first] = group;
    if (first === undefined) continue;
    const { machine, cause = "", state, text: words } = first;
    const names = group.map(({ zone }) => zone);
    const text = `on ${machine}, ${names.length === 1 ? "the zone" : "each of the zones"} ${listText(names, mostZones)} ${words}${faultyServers(group)}`;
    const code = cause === "foreign" ? "zone-foreign" : warnings[state];
    if (code === undefined) notes.push(text);
    else findings.push({ code, machine, cause, zones: names, text });
  }
  return { findings, notes };
}

function faultyServers(zones: readonly ZoneStatus[]): string {
  const names = zones
    .flatMap(({ servers = [] }) => servers)
    .filter(({ state }) => state !== "valid" && state !== "no-ds")
    .map(({ kind, address, state }) => `${kind} ${address}: ${state}`);
  return names.length > 0 ? ` (${listText([...new Set(names)], 4)})` : "";
}

/** The reports come through the agents. */
export const unrelayed: StatusFinding = {
  code: "zone-check-fails",
  text: "no agent answers, so the name servers' checks of their zones are unknown: run thsm doctor on the NATS servers",
};

export function notesOnZones(reports: readonly MachineReport[], hasKeys: boolean): string[] {
  return reports.flatMap(({ name, mayBeOffline, zoneCount }) =>
    zoneCount === 0 && hasKeys && !mayBeOffline
      ? `client ${name} watches no zone: list its zones in zones.toml (docs/operate/zones.md)`
      : [],
  );
}

/** The zones outrank what the cluster knows of itself, unless that explains why none can be signed. */
export function withZoneFaults(
  standing: Standing,
  zones: readonly ZoneStatus[],
  isBlind: boolean = false,
): Standing {
  const namesOf = (test: (one: ZoneStatus) => boolean): string[] => [
    ...new Set(zones.filter(test).map(({ zone }) => zone)),
  ];
  const total = namesOf(() => true).length;
  const verbs = {
    failing: ["FAILS", "FAIL"],
    expiring: ["IS NOT BEING RENEWED", "ARE NOT BEING RENEWED"],
  };
  for (const [state, [one, many]] of Object.entries(verbs)) {
    const names = namesOf((zone) => zone.state === state);
    if (names.length === 0 || standing.signing === "fails") continue;
    const verdict =
      names.length === 1 ? `ZONE ${names[0]} ${one}` : `${names.length} OF ${total} ZONES ${many}`;
    const signing = zones.some((zone) => zone.state === "valid") ? "partly" : "fails";
    return { ...standing, signing, summary: standing.summary.replace(/^[^;]*/, verdict) };
  }
  const unknown = groupKeys(zones, ({ zone }) => zone).flatMap(([zone, checks]) =>
    overallOf(checks)?.state === "unknown" ? zone : [],
  );
  return (unknown.length === 0 && !isBlind) || standing.signing !== "works"
    ? standing
    : withVerdict(
        standing,
        "unknown",
        `zones not checked: ${listText(unknown, 3) || "no agent answers"}`,
      );
}

/** The keys that a name server's zones need and its token lacks. */
export function findingsOfZoneKeys(
  reports: Reports,
  { summaries, records, times }: KeyOverview,
): StatusFinding[] {
  const signers = new Map(records.map(({ keyId, proposal }) => [keyId, proposal.clients]));
  const byId = new Map<string, typeof summaries>();
  for (const key of summaries) {
    const name = `${key.token} ${key.id.slice(0, idDigits)}`;
    byId.set(name, [...(byId.get(name) ?? []), key]);
  }
  return currentOf(reports).flatMap((report) => {
    const { name: machine, zonesTime = "" } = report;
    // A mistyped token lacks every key.
    if (report.findings.some(({ cause }) => cause === "TOKEN_WRONG")) return [];
    const needed = report.zones.flatMap((one) => {
      const { zone, token } = one;
      return token === undefined ? [] : neededKeysOf(one).map((key) => ({ zone, token, key }));
    });
    const findings = needed.flatMap(({ zone, token, key }): StatusFinding[] => {
      const same = byId.get(`${token} ${key.id}`) ?? [];
      const present = same.filter(
        ({ state, letGo }) => state === "active" && !letGo.includes(machine),
      );
      if (present.some(({ keyId }) => signers.get(keyId)?.includes(machine) !== false)) return [];
      const start = `the signer on ${machine} needs the key ${zoneKeyName(zone, key)} (${key.id}), which`;
      const about = { code: "knot-fault", machine, zones: [zoneKeyName(zone)] } as const;
      if (present[0] !== undefined) {
        const { keyId } = present[0];
        const text = `${start} signs only for other clients: run thsm key redeal ${keyId} with --client for every name server`;
        return [{ ...about, text, keys: [keyId] }];
      }
      const deleted = same.findLast(({ state }) => state === "active" || state === "destroyed");
      // Knot itself deletes a key at the end of a rollover.
      if (deleted !== undefined && (times.deleted.get(deleted.keyId) ?? "") >= zonesTime) return [];
      const text =
        deleted === undefined
          ? `${start} is not on the token ${token}. The zone cannot be signed while that key is active. If the token had it, see the other warnings first: NATS may have lost THSM_KEY. To change the keystore, see docs/guides/move.md`
          : `${start} was destroyed: run thsm key keep ${deleted.keyId} there, and restart the signer. After the deletion delay, restore the key (docs/keys/backup.md), or roll it over`;
      return [
        {
          ...about,
          cause: deleted ? "zone-key" : "foreign-key",
          text,
          ...(deleted && { keys: [deleted.keyId] }),
        },
      ];
    });
    return groupKeys(findings, ({ cause = "" }) => cause).flatMap(([, same]) => {
      const [next, ...rest] = same.slice(mostZones);
      if (next === undefined) return same;
      const text = `the signer on ${machine} needs ${rest.length + 1} more keys that it cannot use`;
      const zones = [next, ...rest].flatMap((one) => one.zones ?? []);
      return same.slice(0, mostZones).concat({ ...next, keys: [], zones, text });
    });
  });
}
