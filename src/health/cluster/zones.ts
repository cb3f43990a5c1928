/** @module The state of each zone on each name server, by their reports and by THSM_KEY. Pure. */
import type { KeySummary } from "../../keys/key-summary.js";
import {
  hidesZones,
  idDigits,
  type MachineReport,
  type ReportedZone,
} from "../../streams/channels/machine-report.js";
import { omitUndefined } from "../../base/util/defined-fields.js";
import { neededKeysOf, zoneKeyName, type ZoneKey } from "../key-names.js";
import {
  isRemoved,
  isZoneCause,
  urgencyOf,
  wordsOf,
  worstOf,
  zoneCauses,
  type ZoneCause,
} from "../zone-causes.js";
import { viewIn } from "../zone-views.js";
import { isCurrent, overdueMs } from "./machines.js";
import { findStandIns } from "./peers.js";
import { oncePerView, type View } from "./view.js";
import { compareSigners, type Check } from "./zone-signers.js";
import type { ZoneStatus } from "./zone-status.js";

/** A key that a zone's signer needs, and cannot use. */
interface LostKey {
  readonly machine: string;
  readonly zone: string;
  readonly token: string;
  readonly key: ZoneKey;
  /** `foreign-key`: the token never had it. `zone-key`: it is destroyed. `other-clients`: it signs only for those. */
  readonly cause: "foreign-key" | "zone-key" | "other-clients";
  readonly keyId?: string;
}

export const findLostKeys: (view: View) => LostKey[] = oncePerView((view) => {
  const signers = new Map(view.records.map(({ keyId, proposal }) => [keyId, proposal.clients]));
  const byId = Map.groupBy(view.summaries, ({ token, id }) => `${token} ${id.slice(0, idDigits)}`);
  const judgeKey = (
    same: KeySummary[],
    { name, zonesTime = "" }: MachineReport,
  ): Pick<LostKey, "cause" | "keyId"> | undefined => {
    const present = same.filter(({ state, letGo }) => state === "active" && !letGo.includes(name));
    if (present.some(({ keyId }) => signers.get(keyId)?.includes(name) !== false)) return undefined;
    if (present[0]) return { cause: "other-clients", keyId: present[0].keyId };
    const keyId = same.findLast(({ state }) => state === "active" || state === "destroyed")?.keyId;
    if (keyId === undefined) return { cause: "foreign-key" };
    // Knot itself deletes a key at the end of a rollover.
    const wasListed = (view.history.deleted.get(keyId) ?? "") < zonesTime;
    return wasListed ? { cause: "zone-key", keyId } : undefined;
  };
  const lost: LostKey[] = [];
  for (const report of view.reports) {
    // A mistyped token lacks every key.
    const isMistyped = report.findings.some(({ cause }) => cause === "TOKEN_WRONG");
    if (!view.tracker || isMistyped || !isCurrent(report, view)) continue;
    for (const reported of report.zones) {
      const { zone, token } = reported;
      if (token === undefined) continue;
      for (const key of neededKeysOf(reported)) {
        const loss = judgeKey(byId.get(`${token} ${key.id}`) ?? [], report);
        if (loss) lost.push({ machine: report.name, zone: zoneKeyName(zone), token, key, ...loss });
      }
    }
  }
  return lost;
});

/** The most urgent first. */
export const listZones: (view: View) => ZoneStatus[] = oncePerView((view) => {
  // A key that the token never had may only be prepared for a move to another keystore.
  const lost = findLostKeys(view).filter(({ cause }) => cause !== "foreign-key");
  const keyless = new Set(lost.map(({ machine, zone }) => `${machine} ${zone}`));
  const reports = view.reports.filter((one) => !one.mayBeOffline || isCurrent(one, view));
  const byZone = new Map<string, Map<string, Check>>();
  for (const report of reports) {
    const isFresh = isCurrent(report, view);
    for (const reported of report.hasOnlyKeys ? [] : report.zones) {
      const [zone, machine] = [zoneKeyName(reported.zone), report.name];
      const lacksKey = keyless.has(`${machine} ${zone}`);
      const isKnown = isFresh || reported.cause === "removed";
      const cause = isKnown ? judgeZone(reported, lacksKey, view.nowMs) : "no-report";
      const check = { ...viewIn(reported), reported, machine, checked: report.time, cause };
      // Signers are compared in pairs, so a repeated zone would take quadratic time.
      byZone.getOrInsert(zone, new Map()).getOrInsert(machine, check);
    }
  }
  const hiding = reports.filter(hidesZones).map(({ name }) => name);
  const zones = [...byZone].flatMap(([zone, checks]) =>
    Array.from(checks.values(), (check) => {
      const all = [...checks.values()];
      const cause = isRemoved(check)
        ? all.some(isPublishing)
          ? "removed"
          : check.cause
        : worstOf(check.cause, compareSigners(check, all, hiding, view));
      return describeZone(zone, check, hasStandIn(check, cause, all, view) ? "signer-down" : cause);
    }),
  );
  return zones.toSorted(
    (a, b) =>
      urgencyOf(a.cause) - urgencyOf(b.cause) || (a.expires ?? "").localeCompare(b.expires ?? ""),
  );
});

/** Whether the cause is only that one of two signers is down, while the other needs no help with this zone. */
function hasStandIn(
  { machine }: Check,
  cause: ZoneCause | undefined,
  all: readonly Check[],
  view: View,
): boolean {
  const standIns = findStandIns(view);
  if (cause === "no-active") return standIns.values().some((one) => one === machine);
  const other = all.find((one) => one.machine === standIns.get(machine));
  return (
    (cause === "no-report" || cause === "no-answer") &&
    other !== undefined &&
    other.role !== "shadow"
  );
}

/** A zone that another signer still renews may well be served. */
function isPublishing({ role = "active", cause, published }: Check): boolean {
  return role === "active" && cause !== "no-report" && published.length > 0;
}

/** Whether zones are watched, but no agent passes their reports on. */
export function isBlind(view: View): boolean {
  return !view.isAnswered && view.hadZones && listZones(view).length === 0;
}

/** The name server's clock may be behind, so the times count too, once they cannot stem from before a renewal. */
function judgeZone(
  { cause, expires, margin }: ReportedZone,
  lacksKey: boolean,
  nowMs: number,
): ZoneCause | undefined {
  const hasPassed = (seconds: number): boolean => expires > 0 && 1000 * seconds < nowMs - overdueMs;
  // A later release may know more causes.
  const given = cause === undefined || isZoneCause(cause) ? cause : "unchecked";
  if (given !== undefined && ["failing", "pending"].includes(zoneCauses[given][0])) return given;
  if (hasPassed(expires)) return "expired";
  if (lacksKey) return "key-lost";
  return hasPassed(expires - margin) ? "late" : given;
}

function describeZone(zone: string, check: Check, cause: ZoneCause | undefined): ZoneStatus {
  const { reported, machine, checked, role, serial, servers } = check;
  const { expires, margin, rollovers, awaitsDs } = reported;
  const status: ZoneStatus = {
    zone,
    machine,
    checked,
    keys: neededKeysOf(reported).map((key) => `${key.role} ${key.tag}`),
    state: cause ? zoneCauses[cause][0] : "valid",
    ...(cause && { cause, text: wordsOf(cause) }),
    ...(role && { role }),
  };
  if (check.cause === "no-report") return status;
  return {
    ...status,
    ...(expires > 0 && {
      expires: new Date(1000 * expires).toISOString(),
      renewBefore: new Date(1000 * (expires - margin)).toISOString(),
    }),
    ...(rollovers && { rollovers }),
    ...(awaitsDs && { awaitsDs }),
    ...omitUndefined({ serial }),
    ...(servers.length > 0 && { servers }),
  };
}
