/** @module The rules on locked and guarded keys, and on their zones' signed key sets. */
import { statementTime } from "../../../keys/ceremony/statement-text.js";
import { progressOf } from "../../../client/guard/progress.js";
import { guardGaps, guardInForce, guardsOf, needsGuard } from "../../../keys/guard-record.js";
import { originOf } from "../../../keys/guard-terms.js";
import type { KeyRecord } from "../../../keys/key-record.js";
import { dayMs } from "../../../base/util/durations.js";
import { keysText } from "../../../base/util/key-groups.js";
import { listGuardedZones } from "../approvals.js";
import type { GuardedKeyStatus } from "../types.js";
import type { View } from "../view.js";
import { canBeRevived } from "./deletions.js";
import {
  eachKey,
  listActive,
  note,
  warnOfKeys,
  type Findings,
  type KeyText,
  type Rule,
} from "./rule.js";

export const guardRules: readonly Rule[] = [
  checkPendingGuards,
  eachKey("guard-incomplete", describeIncomplete),
  eachKey("veto-incomplete", describeVetoes),
  eachKey("key-locked", describeLock),
  checkKeySets,
];

const warningMs = 21 * dayMs;

export function listGuardedKeys(view: View): GuardedKeyStatus[] {
  return listActive(view)
    .filter(needsGuard)
    .map((record) => {
      const { keyId, label } = record;
      const [inForce, gaps] = [guardInForce(record), guardGaps(record, view.cluster)];
      if (!inForce || !gaps) return { keyId, label, state: "locked" };
      const { zone, quorum, approvers } = inForce.statement;
      const state = gaps.unbound.length + gaps.withOpenShare.length > 0 ? "incomplete" : "complete";
      const guard = { id: inForce.id, zone, quorum, approvers: approvers.map(({ name }) => name) };
      return { keyId, label, state, guard };
    });
}

/** Shows too few digits for `thsm node approve`, because administrators must get the id from an approver. */
function checkPendingGuards({ records, cluster }: View): Findings {
  // A client could otherwise hide a pending guard by destroying the key, and revive the key later.
  const keys = records.filter((one) => one.state === "active" || canBeRevived(one));
  return warnOfKeys("guard-pending", keys, (record) => {
    const isGuarded = guardInForce(record) !== undefined;
    const pending = guardsOf(record)
      .filter(({ state }) => state === "pending")
      .map(({ id, client, statement }) => {
        const kind = statement.authority === "approvers" ? "new" : isGuarded ? "RECOVERY" : "first";
        const { nodes } = progressOf(cluster, record, id);
        return `${kind} guard ${id.slice(0, 12)} from client ${client} awaits ${nodes.join(", ")}`;
      });
    if (pending.length === 0) return false;
    return `: ${pending.join("; ")}. Review it with thsm node approve. If nobody ordered it, ${isGuarded ? "have the approvers veto it, " : ""}run thsm node reject on every node, and treat that client as compromised`;
  });
}

function describeIncomplete(record: KeyRecord, { cluster }: View): KeyText {
  const id = guardInForce(record)?.id;
  if (id === undefined) return false;
  const { awaits, nodes } = progressOf(cluster, record, id);
  const start = `: guard ${id.slice(0, 12)} is incomplete, because`;
  if (awaits === "receipts")
    return `${start} ${nodes.join(", ")} has not stored it. Until then, that node signs no approved RRset: start or upgrade it, and run thsm node approve there`;
  if (awaits === "erasure")
    return `${start} ${nodes.join(", ")} has a share from before the guard. Start that node, and follow any other warning about the key's shares. If the key then signs, run thsm node erase there. Erase nothing if that command prints DO NOT ERASE (docs/repair/recovery.md)`;
  return (
    awaits &&
    `${start} it awaits the key's ${awaits}. Repeat thsm ceremony submit (docs/keys/guards.md)`
  );
}

function describeVetoes(record: KeyRecord, { cluster }: View): KeyText {
  const gaps = (guardGaps(record, cluster)?.unclosed ?? []).map(
    ({ id, nodes }) =>
      `${nodes.join(", ")} has not stored the veto of statement ${id.slice(0, 12)}`,
  );
  if (gaps.length === 0) return false;
  return `: ${gaps.join("; ")}. Do not rely on the veto yet. Start or upgrade that node, or move the key with --lost if the node is permanently gone (docs/keys/guards.md)`;
}

function describeLock(record: KeyRecord): KeyText {
  if (!needsGuard(record) || guardInForce(record)) return false;
  return ": locked, so nothing is signed until a guard is in force. Set one with thsm ceremony guard, and then thsm ceremony submit (docs/keys/ceremony.md)";
}

function* checkKeySets(view: View): Findings {
  for (const { approval, active, stocks } of listGuardedZones(view)) {
    for (const { id, key, signed, unsigned, signedUntil } of stocks) {
      const name = `statement ${id.slice(0, 12)} of ${keysText([key])}`;
      if (unsigned.length > 0) {
        const from = statementTime(Math.min(...unsigned.map(({ inception }) => inception)));
        yield note(
          `${name} has unsigned key sets from ${from} on: run thsm ceremony sign, or veto it if it is obsolete`,
        );
      } else if (
        signedUntil === undefined &&
        signed.some(({ expiration }) => 1000 * expiration > view.nowMs)
      )
        yield note(
          `${name} was submitted by a program that reports no SKRs, and its key sets count as signed. If you have no SKR with them, repeat the ceremony`,
        );
    }
    const { zone, approvedUntil, renewBefore } = approval;
    // A key that was born open may sign a zone already, with an SKR from before its guard.
    const isInUse = stocks.length > 0 || active.some((one) => originOf(one).born === "open");
    if (!isInUse || (renewBefore && Date.parse(renewBefore) - view.nowMs > warningMs)) continue;
    const what = renewBefore
      ? `has signed key sets only until ${approvedUntil}, and needs its next SKR before ${renewBefore}`
      : "has no signed key set";
    const remedy = stocks.some(({ unsigned }) => unsigned.length > 0)
      ? "sign the approved key sets with thsm ceremony sign"
      : "hold the next ceremony with thsm ceremony plan";
    const text = `zone ${zone} ${what}: ${remedy}. If the zone no longer uses ${keysText(active)}, run thsm key destroy`;
    yield { code: "approvals-end", text, keys: active.map(({ keyId }) => keyId) };
  }
}
