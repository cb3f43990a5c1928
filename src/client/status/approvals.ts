/**
 * @module How long each zone's approved bundles last. A zone's KSKs count together, so that one that was rolled out causes no
 * warning. THSM_KEY does not show which bundles were signed. Pure.
 */
import { statementTime } from "../../ceremony/statement-text.js";
import type { Bundle } from "../../ceremony/statement.js";
import { guardsOf, signStatementsOf } from "../../keys/guard-record.js";
import type { KeyRecord } from "../../keys/key-record.js";
import type { SignRecord } from "../../keys/statement-record.js";
import { dayMs } from "../../util/durations.js";
import { groupKeys, keysText } from "../../util/key-groups.js";
import type { StatusFinding } from "./findings.js";

const warningMs = 21 * dayMs;

/** A zone with an active key that has or had a guard. */
export interface ZoneApproval {
  readonly zone: string;
  /** When the approved bundles end, or have their next gap. Absent if there are none. */
  readonly approvedUntil?: string;
}

export interface Approvals {
  readonly zones: ZoneApproval[];
  readonly findings: StatusFinding[];
  readonly notes: string[];
}

export function approvalsOf(records: readonly KeyRecord[], nowMs: number): Approvals {
  const found: Approvals = { zones: [], findings: [], notes: [] };
  for (const [zone, keys] of groupKeys(records, zoneOf)) {
    const active = keys.filter(({ state }) => state === "active");
    if (active.length === 0) continue;
    const statements = keys.flatMap((record) =>
      signStatementsOf(record)
        .filter(({ statement }) => statement.zone === zone)
        .map((one) => stockOf(record, one, nowMs / 1000)),
    );
    const end = endOf(
      statements.flatMap(({ bundles }) => bundles),
      nowMs / 1000,
    );
    found.zones.push(end === undefined ? { zone } : { zone, approvedUntil: statementTime(end) });
    found.notes.push(...statements.flatMap(({ note }) => note ?? []));
    if (statements.length === 0 || 1000 * (end ?? 0) - nowMs > warningMs) continue;
    const what =
      end === undefined
        ? "has no approved bundle left"
        : `has approved bundles only until ${statementTime(end)}`;
    found.findings.push({
      code: "approvals-end",
      text: `zone ${zone} ${what}: hold the next ceremony with thsm ceremony plan. If the zone no longer uses ${keysText(active)}, run thsm key destroy`,
      keys: active.map(({ keyId }) => keyId),
    });
  }
  return found;
}

/** A restored key is locked, but its zone still needs signatures. */
function zoneOf(record: KeyRecord): string | undefined {
  return guardsOf(record).findLast(({ state }) => state === "in-force" || state === "replaced")
    ?.statement.zone;
}

/** `thsm ceremony sign` submits a statement, and signs as far as the look-ahead allows. Those signatures outlast the statement. */
function stockOf(
  record: KeyRecord,
  { id, state, time, statement }: SignRecord,
  now: number,
): { bundles: readonly Bundle[]; note?: string } {
  if (state === "vetoed") return { bundles: [] };
  const { lookAhead = 0 } =
    guardsOf(record).find((one) => one.id === statement.guard)?.statement ?? {};
  const horizon = Math.min(now, Date.parse(time) / 1000) + lookAhead;
  const early = statement.bundles.filter(({ expiration }) => expiration <= horizon);
  const canSign = state === "in-force" && record.state === "active";
  const bundles = canSign ? statement.bundles : early;
  if (bundles.every(({ expiration }) => expiration <= now)) return { bundles };
  const name = `statement ${id.slice(0, 12)} of ${keysText([record])}`;
  if (!canSign)
    return {
      bundles,
      note: `${name} has ended, and its bundles count as signed. If you have no SKR with them, hold a new ceremony`,
    };
  const later = bundles.filter((one) => !early.includes(one)).map(({ inception }) => inception);
  if (later.length === 0) return { bundles };
  return {
    bundles,
    note: `${name} was submitted too early to sign its bundles from ${statementTime(Math.min(...later))} on. Repeat thsm ceremony sign before then, unless you already have`,
  };
}

function endOf(bundles: readonly Bundle[], now: number): number | undefined {
  let end: number | undefined;
  for (const { inception, expiration } of bundles.toSorted((a, b) => a.inception - b.inception)) {
    if (end !== undefined && inception > Math.max(end, now)) break;
    end = Math.max(end ?? 0, expiration);
  }
  return end;
}
