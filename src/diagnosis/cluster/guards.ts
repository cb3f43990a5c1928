/** @module What `thsm status` reports on locked and guarded keys. Pure. */
import type { Cluster } from "../../identity/cluster.js";
import { guardGaps, guardInForce, guardsOf, needsGuard } from "../../keys/guard-record.js";
import type { KeyRecord } from "../../keys/key-record.js";
import { progressOf } from "../../client/guard/progress.js";
import { canBeRevived } from "./deletions.js";
import { findingsByKeys, type StatusFinding } from "../findings.js";

/** An active key that signs only what approvers have approved. */
export interface GuardedKeyStatus {
  readonly keyId: string;
  readonly label: string;
  /** `locked`: it has no guard. `incomplete`: a node has not stored the guard, or has a share from before it. */
  readonly state: "locked" | "incomplete" | "complete";
  readonly guard?: {
    readonly id: string;
    readonly zone: string;
    readonly quorum: number;
    readonly approvers: readonly string[];
  };
}

export function guardedKeysOf(cluster: Cluster, records: readonly KeyRecord[]): GuardedKeyStatus[] {
  return records
    .filter((record) => record.state === "active" && needsGuard(record))
    .map((record) => {
      const { keyId, label } = record;
      const [inForce, gaps] = [guardInForce(record), guardGaps(record, cluster)];
      if (inForce === undefined || gaps === undefined) return { keyId, label, state: "locked" };
      const { zone, quorum, approvers } = inForce.statement;
      const state = gaps.unbound.length + gaps.withOpenShare.length > 0 ? "incomplete" : "complete";
      const guard = { id: inForce.id, zone, quorum, approvers: approvers.map(({ name }) => name) };
      return { keyId, label, state, guard };
    });
}

export function findingsOfGuards(cluster: Cluster, records: readonly KeyRecord[]): StatusFinding[] {
  const active = records.filter(({ state }) => state === "active");
  return [
    // A client could otherwise hide a pending guard by destroying the key, and revive the key later.
    ...findingsByKeys("guard-pending", [...active, ...records.filter(canBeRevived)], (record) =>
      pendingText(cluster, record),
    ),
    ...findingsByKeys("guard-incomplete", active, (record) => incompleteText(cluster, record)),
    ...findingsByKeys("veto-incomplete", active, (record) => vetoText(cluster, record)),
    ...findingsByKeys("key-locked", active, (record) =>
      needsGuard(record) && guardInForce(record) === undefined
        ? ": locked, so nothing is signed until a guard is in force. Set one with thsm ceremony guard, and then thsm ceremony submit (docs/keys/ceremony.md)"
        : undefined,
    ),
  ];
}

/** Shows too few digits for `thsm node approve`, because administrators must get the id from an approver. */
function pendingText(cluster: Cluster, record: KeyRecord): string | undefined {
  const isGuarded = guardInForce(record) !== undefined;
  const pending = guardsOf(record)
    .filter(({ state }) => state === "pending")
    .map(({ id, client, statement }) => {
      const kind = statement.authority === "approvers" ? "new" : isGuarded ? "RECOVERY" : "first";
      const { nodes } = progressOf(cluster, record, id);
      return `${kind} guard ${id.slice(0, 12)} from client ${client} awaits ${nodes.join(", ")}`;
    });
  if (pending.length === 0) return undefined;
  return `: ${pending.join("; ")}. Review it with thsm node approve. If nobody ordered it, ${isGuarded ? "have the approvers veto it, " : ""}run thsm node reject on every node, and treat that client as compromised`;
}

function incompleteText(cluster: Cluster, record: KeyRecord): string | undefined {
  const id = guardInForce(record)?.id;
  if (id === undefined) return undefined;
  const { awaits, nodes } = progressOf(cluster, record, id);
  if (awaits === undefined) return undefined;
  const start = `: guard ${id.slice(0, 12)} is incomplete, because`;
  if (awaits === "receipts")
    return `${start} ${nodes.join(", ")} has not stored it. Until then, that node signs no approved RRset: start or upgrade it, and run thsm node approve there`;
  if (awaits === "erasure")
    return `${start} ${nodes.join(", ")} has a share from before the guard. Start that node, and follow any other warning about the key's shares. If the key then signs, run thsm node erase there. Erase nothing if that command prints DO NOT ERASE (docs/repair/recovery.md)`;
  return `${start} it awaits the key's ${awaits}. Repeat thsm ceremony submit (docs/keys/guards.md)`;
}

function vetoText(cluster: Cluster, record: KeyRecord): string | undefined {
  const gaps = (guardGaps(record, cluster)?.unclosed ?? []).map(
    ({ id, nodes }) =>
      `${nodes.join(", ")} has not stored the veto of statement ${id.slice(0, 12)}`,
  );
  if (gaps.length === 0) return undefined;
  return `: ${gaps.join("; ")}. Do not rely on the veto yet. Start or upgrade that node, or move the key with --lost if the node is permanently gone (docs/keys/guards.md)`;
}

export const guardedMove =
  "For a guarded key, add --dir DIR, and have its approvers approve each move (docs/keys/guards.md)";

/** Completes the advice of a warning that recommends a redeal. */
export function withMoveAdvice(
  finding: StatusFinding,
  records: readonly KeyRecord[],
): StatusFinding {
  const { code, text, keys = [] } = finding;
  const isMove = ["key-not-moved", "key-at-risk", "key-lacks-shares"].includes(code);
  const isGuarded = (one: KeyRecord): boolean =>
    guardInForce(one) !== undefined && keys.includes(one.keyId);
  if (!isMove || !records.some(isGuarded)) return finding;
  return {
    ...finding,
    text: `${text}. ${guardedMove}`,
  };
}
