/**
 * @module How long each zone's signed key sets last. A zone's KSKs count together, so that one that was rolled out causes no
 * warning. Pure.
 */
import { inceptionOffset } from "../../ceremony/plan.js";
import { statementTime } from "../../ceremony/statement-text.js";
import type { Bundle } from "../../ceremony/statement.js";
import { guardsOf, signStatementsOf, wasInForce } from "../../keys/guard-record.js";
import { originOf } from "../../keys/guard-terms.js";
import type { KeyRecord } from "../../keys/key-record.js";
import type { SignRecord } from "../../keys/statement-record.js";
import { dayMs } from "../../util/durations.js";
import { groupKeys, keysText } from "../../util/key-groups.js";
import type { StatusFinding } from "../findings.js";

const warningMs = 21 * dayMs;

/** A zone with an active key that has or had a guard. */
export interface ZoneApproval {
  readonly zone: string;
  /** When the approved and signed key sets end, or have their next gap. Absent if there are none. */
  readonly approvedUntil?: string;
  /** When the name server needs the next SKR, as `thsm ceremony sign` printed it. It may use an unsigned ZSK after that. */
  readonly renewBefore?: string;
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
        .map((one) => ({ ...stockOf(record, one, nowMs / 1000), source: one })),
    );
    const run = runOf(importedFrom(statements), nowMs / 1000);
    const times = run && {
      approvedUntil: statementTime(run.end),
      renewBefore: statementTime(run.renewBefore),
    };
    found.zones.push({ zone, ...times });
    found.notes.push(...statements.flatMap(({ note }) => note ?? []));
    // A key that was born open may sign a zone already, with an SKR from before its guard.
    const isInUse = statements.length > 0 || active.some((one) => originOf(one).born === "open");
    if (!isInUse || 1000 * (run?.renewBefore ?? 0) - nowMs > warningMs) continue;
    const what =
      times === undefined
        ? "has no signed key set"
        : `has signed key sets only until ${times.approvedUntil}, and needs its next SKR before ${times.renewBefore}`;
    const remedy = statements.some(({ awaitsSigning }) => awaitsSigning)
      ? "sign the approved key sets with thsm ceremony sign"
      : "hold the next ceremony with thsm ceremony plan";
    found.findings.push({
      code: "approvals-end",
      text: `zone ${zone} ${what}: ${remedy}. If the zone no longer uses ${keysText(active)}, run thsm key destroy`,
      keys: active.map(({ keyId }) => keyId),
    });
  }
  return found;
}

/** A restored key is locked, but its zone still needs signatures. */
function zoneOf(record: KeyRecord): string | undefined {
  return guardsOf(record).findLast(wasInForce)?.statement.zone;
}

interface SignedBundle extends Bundle {
  /** The KSR promised the key set's ZSKs until the next key set begins, and says nothing about the time after its last. */
  readonly renewBefore: number;
}

interface Stock {
  /** They outlast the statement. */
  readonly bundles: readonly SignedBundle[];
  readonly awaitsSigning?: true;
  readonly note?: string;
}

function stockOf(
  record: KeyRecord,
  { id, state, time, statement, signedUntil }: SignRecord,
  now: number,
): Stock {
  if (state === "vetoed") return { bundles: [] };
  const { lookAhead = 0 } =
    guardsOf(record).find((one) => one.id === statement.guard)?.statement ?? {};
  // Release 0.3.0 reported no SKRs. It submitted a statement, and signed as far as the look-ahead allowed.
  const horizon = signedUntil ?? Math.min(now, Date.parse(time) / 1000) + lookAhead;
  const bundles = statement.bundles
    .toSorted(byInception)
    .map((bundle, i, all) => {
      const next = (all[i + 1] ?? bundle).inception + inceptionOffset;
      return { ...bundle, renewBefore: Math.min(next, bundle.expiration) };
    })
    .filter(({ expiration }) => expiration <= horizon);
  const unsigned = statement.bundles.filter(
    ({ expiration }) => expiration > Math.max(horizon, now),
  );
  const name = `statement ${id.slice(0, 12)} of ${keysText([record])}`;
  if (unsigned.length > 0 && state === "in-force" && record.state === "active") {
    const from = statementTime(Math.min(...unsigned.map(({ inception }) => inception)));
    const note = `${name} has unsigned key sets from ${from} on: run thsm ceremony sign, or veto it if it is obsolete`;
    return { bundles, awaitsSigning: true, note };
  }
  if (signedUntil !== undefined || bundles.every(({ expiration }) => expiration <= now))
    return { bundles };
  return {
    bundles,
    note: `${name} was submitted by a program that reports no SKRs, and its key sets count as signed. If you have no SKR with them, repeat the ceremony`,
  };
}

/** The import of an SKR removes the stored key sets from its first one on, even if it ends before them. */
function importedFrom(stocks: readonly (Stock & { source: SignRecord })[]): SignedBundle[] {
  const imports = stocks.map(({ bundles, source: { statement, signedUntil = 0 } }) => {
    const all = statement.bundles.toSorted(byInception);
    // A veto does not undo an import.
    const start = bundles.length > 0 || signedUntil > 0 ? all[0]?.inception : undefined;
    return { keyId: statement.keyId, start, lastKeys: all.at(-1)?.keys ?? [] };
  });
  return stocks.flatMap(({ bundles, source: { statement: own } }, i) => {
    const ownStart = bundles[0]?.inception ?? Infinity;
    // Only one key's statements have a known order. Another KSK's replaces this one if it begins later and drops this key.
    const starts = imports
      .filter(({ keyId, start = 0, lastKeys }, at) =>
        keyId === own.keyId ? at > i : start > ownStart && !lastKeys.includes(own.key.tag),
      )
      .flatMap(({ start }) => start ?? []);
    const end = Math.min(...starts);
    return bundles.filter(({ inception }) => inception < end);
  });
}

/** The key sets up to the next gap. */
function runOf(
  bundles: readonly SignedBundle[],
  now: number,
): { end: number; renewBefore: number } | undefined {
  let [end, renewBefore, keys, isInterrupted] = [0, 0, "", false];
  for (const bundle of bundles.toSorted(byInception)) {
    if (end > 0 && bundle.inception > Math.max(end, now)) break;
    // The keys change between two SKRs, at a time that neither of them covers.
    isInterrupted ||=
      end > 0 && bundle.inception > Math.max(renewBefore, now) && bundle.keys.join() !== keys;
    end = Math.max(end, bundle.expiration);
    if (!isInterrupted) renewBefore = Math.max(renewBefore, bundle.renewBefore);
    keys = bundle.keys.join();
  }
  return end > 0 ? { end, renewBefore } : undefined;
}

function byInception(one: Bundle, other: Bundle): number {
  return one.inception - other.inception;
}
