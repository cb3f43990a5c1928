/**
 * @module How long each zone's signed key sets last. A zone's KSKs count together, so that one that was rolled out causes no
 * warning. Pure.
 */
import { inceptionOffset } from "../../keys/ceremony/plan.js";
import { statementTime } from "../../keys/ceremony/statement-text.js";
import type { Bundle } from "../../keys/ceremony/statement.js";
import { guardsOf, signStatementsOf, wasInForce } from "../../keys/guard-record.js";
import type { KeyRecord } from "../../keys/key-record.js";
import type { SignRecord } from "../../keys/statement-record.js";
import { groupKeys } from "../../base/util/key-groups.js";
import type { ZoneApproval } from "./types.js";
import { oncePerView, type View } from "./view.js";

interface SignedBundle extends Bundle {
  /** The KSR promised the key set's ZSKs until the next key set begins, and says nothing about the time after its last. */
  readonly renewBefore: number;
}

/** The key sets of one statement. */
interface Stock extends SignRecord {
  readonly key: KeyRecord;
  /** They outlast the statement. */
  readonly signed: readonly SignedBundle[];
  /** Those that a ceremony can still sign. */
  readonly unsigned: readonly Bundle[];
}

interface GuardedZone {
  readonly approval: ZoneApproval;
  readonly active: readonly KeyRecord[];
  readonly stocks: readonly Stock[];
}

export const listGuardedZones: (view: View) => GuardedZone[] = oncePerView(({ records, nowMs }) => {
  const now = nowMs / 1000;
  // A restored key is locked, but its zone still needs signatures.
  const zones = groupKeys(records, (key) => guardsOf(key).findLast(wasInForce)?.statement.zone);
  return zones.flatMap(([zone, keys]) => {
    const active = keys.filter(({ state }) => state === "active");
    if (active.length === 0) return [];
    const stocks = keys.flatMap((key) =>
      signStatementsOf(key)
        .filter(({ statement }) => statement.zone === zone)
        .map((one) => takeStock(key, one, now)),
    );
    return { approval: { zone, ...findEnd(listImported(stocks), now) }, active, stocks };
  });
});

function takeStock(key: KeyRecord, source: SignRecord, now: number): Stock {
  const { state, time, statement, signedUntil } = source;
  const lookAhead =
    guardsOf(key).find(({ id }) => id === statement.guard)?.statement.lookAhead ?? 0;
  // Release 0.3.0 reported no SKRs. It submitted a statement, and signed as far as the look-ahead allowed.
  const horizon = signedUntil ?? Math.min(now, Date.parse(time) / 1000) + lookAhead;
  const signed = statement.bundles
    .toSorted(byInception)
    .map((bundle, i, all) => {
      const next = (all[i + 1] ?? bundle).inception + inceptionOffset;
      return { ...bundle, renewBefore: Math.min(next, bundle.expiration) };
    })
    .filter(({ expiration }) => state !== "vetoed" && expiration <= horizon);
  const maySign = state === "in-force" && key.state === "active";
  const unsigned = statement.bundles.filter(
    ({ expiration }) => maySign && expiration > Math.max(horizon, now),
  );
  return { ...source, key, signed, unsigned };
}

/** The import of an SKR removes the stored key sets from its first one on, even if it ends before them. */
function listImported(stocks: readonly Stock[]): SignedBundle[] {
  return stocks.flatMap(({ signed, statement: own }, position) => {
    let end = Infinity;
    for (const [i, other] of stocks.entries()) {
      const bundles = other.statement.bundles.toSorted(byInception);
      const start = bundles[0]?.inception ?? Infinity;
      // Only one key's statements have a known order. Another KSK's replaces this one if it begins later and drops this key.
      const isLater =
        other.statement.keyId === own.keyId
          ? i > position
          : start > (signed[0]?.inception ?? Infinity) &&
            !bundles.at(-1)?.keys.includes(own.key.tag);
      // A veto does not undo an import.
      if (isLater && (other.signed.length > 0 || other.signedUntil)) end = Math.min(end, start);
    }
    return signed.filter(({ inception }) => inception < end);
  });
}

/** Follows the key sets up to the next gap. */
function findEnd(bundles: readonly SignedBundle[], now: number): Omit<ZoneApproval, "zone"> {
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
  if (end === 0) return {};
  return { approvedUntil: statementTime(end), renewBefore: statementTime(renewBefore) };
}

function byInception(one: Bundle, other: Bundle): number {
  return one.inception - other.inception;
}
