/**
 * @module A node's state code: a digest of the facts in THSM_KEY that protect shares. Administrators compare it by phone,
 * because NATS could show a node that has lost its files a history without a guard, a veto or a roster.
 */
import { hash } from "node:crypto";
import type { Cluster } from "../../identity/cluster.js";
import { codeOfHash } from "../../identity/roster-change.js";
import { guardInForce, guardsOf, needsGuard, wasInForce } from "../../keys/guard-record.js";
import { listVetoed } from "../../keys/guard-succession.js";
import type { KeyRecord } from "../../keys/key-record.js";
import type { StateReport } from "../../identity/approvals/requests.js";
import type { Verdict } from "../../identity/approvals/verdict.js";
import type { GuardState } from "./guard-state.js";
import type { Inventory } from "./inventory.js";
import type { KeyDirectory } from "./key-directory.js";

export interface StateSources {
  readonly node: string;
  readonly cluster: Cluster;
  readonly directory: Pick<KeyDirectory, "table">;
  readonly inventory: Inventory;
  readonly guardState: GuardState;
}

/** The state at one instant. */
export class StateView {
  readonly records: Iterable<KeyRecord>;
  readonly #sources: StateSources;
  readonly #digest: string;

  constructor(sources: StateSources) {
    const { cluster, directory } = sources;
    this.#sources = sources;
    this.records = directory.table.select(() => true);
    const keys = Array.from(this.records, listFacts).toSorted();
    this.#digest = hash("sha256", JSON.stringify([cluster.name, cluster.roster?.hash, keys]));
  }

  get report(): StateReport {
    const { node, inventory, guardState } = this.#sources;
    const guards: string[] = [];
    const records = new Map<string, KeyRecord>();
    for (const record of this.records) {
      const guard = inventory.locks(record.keyId) ? guardInForce(record) : undefined;
      if (guard !== undefined) guards.push(`${record.keyId} ${guard.id}`);
      if (guardState.has(record.keyId)) records.set(record.keyId, record);
    }
    // A code attests to THSM_KEY, so a node gives none while its own files know more, with or without a share.
    const hidden = guardState.keys.find((key) => hides(records.get(key), guardState.of(key)));
    const [code, objection] = hidden ? ["", differenceOn(hidden)] : [this.#computeCode(node), ""];
    return { lost: inventory.lost, code, objection, guards };
  }

  /** The other node whose code the order has, if the order covers exactly the present losses. */
  witnessOf({ action, code, covers: lost }: Verdict): string | undefined {
    const { node, cluster, inventory } = this.#sources;
    if (action !== "approve" || lost.length === 0 || lost.join() !== inventory.lost.join())
      return undefined;
    const others = cluster.parties.map(({ name }) => name).filter((name) => name !== node);
    return (others.length === 0 ? [node] : others).find(
      (name) => this.#computeCode(name).replaceAll(" ", "") === code,
    );
  }

  /** The code that a node shows. It depends on the name, which keeps an administrator from copying the code from their own screen. */
  #computeCode(node: string): string {
    return codeOfHash(hash("sha256", `thsm/v1 state code\0${node}\0${this.#digest}`));
  }
}

export function differenceOn(key: string): string {
  return `THSM_KEY and this node differ on the guard or the vetoes of key ${key}: ask another node, or submit the missing guard or veto again (docs/keys/guards.md, “Failures”)`;
}

/** Whether the record lacks a guard or a veto that the node has stored. */
export function hides(
  record: KeyRecord | undefined,
  stored: ReturnType<GuardState["of"]>,
): boolean {
  const { guard, closed } = stored;
  if (record === undefined) return guard !== undefined || closed.length > 0;
  // A statement that is merely submitted shows neither that it came into force, nor that it was vetoed.
  const enforced = guardsOf(record).flatMap((one) =>
    wasInForce(one) ? [one.id, one.statement.guard] : one.statement.guard,
  );
  const ended = new Set([record.hash, ...enforced, ...listVetoed(record)]);
  return (
    (guard !== undefined && !enforced.includes(guard.id)) ||
    (stored.needsGuard && !needsGuard(record)) ||
    closed.some((id) => id === record.guardId || !ended.has(id))
  );
}

function listFacts(record: KeyRecord): string {
  const { keyId, state, dealing, guardId, isUndestroyable, destructions } = record;
  const guard = [needsGuard(record), guardId, listVetoed(record)];
  return JSON.stringify([keyId, state, dealing.hash, guard, isUndestroyable, destructions]);
}
