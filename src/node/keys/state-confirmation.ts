/**
 * @module What a node does when it has lost state that protects its shares. It keeps the inventory, and records each loss
 * there. Once its administrator has entered another node's state code, it rebuilds the lost state from THSM_KEY.
 */
import { HsmError } from "../../base/errors.js";
import type { KeyRecord } from "../../keys/key-record.js";
import type { Logger } from "../../base/log.js";
import { publishRecovery } from "../storage/node-events.js";
import type { NodeOutbox } from "../storage/outbox.js";
import type { ShareIndex } from "../vault/index.js";
import { Mailbox } from "../../identity/approvals/mailbox.js";
import type { StateReport } from "../../identity/approvals/requests.js";
import type { Verdict } from "../../identity/approvals/verdict.js";
import { firstDealingOf, type ActiveDealings } from "./active-dealings.js";
import type { ErasureState } from "./erasure-state.js";
import type { GuardChecks } from "./guard-checks.js";
import { GuardState } from "./guard-state.js";
import { Inventory } from "./inventory.js";
import type { KeyDirectory } from "./key-directory.js";
import type { KeyQueues } from "./key-queues.js";
import { differenceOn, StateView, type StateSources } from "./state-code.js";
import { isCurrent, type WaitOptions } from "./waits.js";

interface StateConfirmationOptions extends StateSources, WaitOptions {
  readonly dataDir: string;
  readonly directory: KeyDirectory;
  readonly store: Pick<ShareIndex, "hasShareOf" | "shares">;
  readonly active: ActiveDealings;
  readonly state: ErasureState;
  readonly guardChecks: GuardChecks;
  readonly queues: KeyQueues;
  readonly outbox: NodeOutbox;
  readonly log: Logger;
  readonly now: () => number;
}

/**
 * Call this before a reverted node publishes anything. The order stays for `StateConfirmation`, which carries it out.
 * @throws HsmError `ERR_JOURNAL` unless the administrator has entered another node's code
 */
export async function requireConfirmedRollback(
  sources: Omit<StateSources, "inventory" | "guardState"> & { readonly dataDir: string },
  newest: number,
  evidence: string,
): Promise<void> {
  const inventory = await Inventory.read(sources.dataDir);
  // While a copy of this node keeps publishing, the number changes, and no order matches.
  await inventory.addLosses([`rollback-${newest}`]);
  const [order] = (await new Mailbox(sources.dataDir, "state").verdicts()).values();
  const guardState = await GuardState.read(sources.dataDir);
  const view = new StateView({ ...sources, inventory, guardState });
  if (order !== undefined && view.witnessOf(order) !== undefined) return;
  await answer(sources.dataDir, order, view.report);
  const refused = order?.code ? "the code that was entered does not match, and " : "";
  throw new HsmError(
    "ERR_JOURNAL",
    `${evidence}, so ${sources.dataDir} is reverted, empty or a copy. Put the current data back if it exists. Otherwise ${refused}${inventory.refusal}`,
  );
}

/** An order counts once. A new mailbox also writes a report that is unchanged, in case the file is gone. */
async function answer(
  dataDir: string,
  order: Verdict | undefined,
  report: StateReport,
): Promise<void> {
  const mailbox = new Mailbox(dataDir, "state");
  await mailbox.show(report);
  if (order !== undefined) await mailbox.forgetUnlessReplaced(order);
}

export class StateConfirmation {
  readonly #options: StateConfirmationOptions;
  readonly #mailbox: Mailbox<"state">;
  /** Changes whenever a count may have changed. */
  #savedStamp = "";
  #ticking: Promise<boolean> | undefined;

  constructor(options: StateConfirmationOptions) {
    this.#options = options;
    this.#mailbox = new Mailbox(options.dataDir, "state", options.log);
  }

  /** Compares the files with the inventory. Call this once THSM_KEY is read, and before any of the files changes. */
  async start(): Promise<void> {
    const { inventory, guardState, state, store, log } = this.#options;
    const counts = this.#counts();
    // The node removes a key's erasure state with its last share.
    const isNeeded = (name: string): boolean =>
      !name.startsWith("erasures/") || store.hasShareOf(name.slice("erasures/".length));
    const lost = [
      ...inventory.counts.flatMap(([name, count]) => ((counts.get(name) ?? 0) < count ? name : [])),
      ...guardState.files.damaged.map((key) => `guards/${key}`),
      ...state.files.damaged.map((key) => `erasures/${key}`),
    ];
    await inventory.addLosses(lost.filter(isNeeded));
    for (const { files } of [guardState, state]) await files.removeDamaged();
    if (inventory.refusal === undefined) return;
    await this.#mailbox.show(new StateView(this.#options).report);
    log.error(
      { event: "state-lost", error: `${inventory.refusal} (ERR_JOURNAL)` },
      "the node erases and deals nothing, and locks the affected keys, until its state is confirmed",
    );
  }

  /** Call this every second, and when the node stops. Resolves with true if the administrator has ended the losses. */
  tick(): Promise<boolean> {
    return (this.#ticking ??= this.#tick().finally(() => (this.#ticking = undefined)));
  }

  async #tick(): Promise<boolean> {
    const { inventory, cluster, active, guardState, state } = this.#options;
    const stamp = [
      cluster.roster?.version,
      active.lines,
      guardState.files.changes,
      state.files.changes,
    ].join();
    if (stamp !== this.#savedStamp) await inventory.save(this.#counts());
    this.#savedStamp = stamp;
    const [order] = (await this.#mailbox.verdicts()).values();
    if (order === undefined) return false;
    const isRead = await isCurrent(this.#options);
    const view = new StateView(this.#options);
    const witness = isRead ? view.witnessOf(order) : undefined;
    if (witness !== undefined) await this.#rebuild(view.records, witness);
    const objection = isRead
      ? this.#objection()
      : "it cannot read THSM_KEY, or has found the audit log altered: run thsm status";
    await answer(
      this.#options.dataDir,
      order,
      Object.assign(view.report, objection && { code: "", objection }),
    );
    return witness !== undefined;
  }

  #counts(): Map<string, number> {
    const { cluster, active, guardState, state } = this.#options;
    const counts = new Map([
      ["roster", cluster.roster?.version ?? 0],
      ["active", active.lines],
    ]);
    for (const [key, { needsGuard, bound, closed }] of guardState.files.states)
      counts.set(`guards/${key}`, Number(needsGuard) + bound.length + closed.length);
    // A lost delay only starts again.
    for (const [key, { isUndestroyable, closed }] of state.files.states)
      if (isUndestroyable || closed.length > 0)
        counts.set(`erasures/${key}`, Number(isUndestroyable) + closed.length);
    return counts;
  }

  /** A holder must also have stored the guard that THSM_KEY shows. */
  #objection(): string | undefined {
    const { guardState, guardChecks, directory, inventory, store } = this.#options;
    const disputed = guardState.keys.find((key) => {
      const record = directory.find(key)?.life.record;
      if (inventory.locks(key) || !store.hasShareOf(key)) return false;
      return record === undefined || guardChecks.disagreement(record) !== undefined;
    });
    return disputed && differenceOn(disputed);
  }

  async #rebuild(records: Iterable<KeyRecord>, witness: string): Promise<void> {
    const { inventory, queues, guardChecks, state, store, active, directory, log } = this.#options;
    // Any share may have signed. If THSM_KEY denies that, only the administrator erases it.
    const shares = inventory.lost.includes("active") || inventory.isReverted ? store.shares : [];
    await Promise.all(
      shares.map(({ key, proposal }) => active.add(proposal ?? firstDealingOf(key))),
    );
    // A lost file may have had the mark of `thsm node keep`, which THSM_KEY does not show.
    for (const { key } of store.shares)
      if (inventory.lost.includes(`erasures/${key}`))
        await queues.run(key, () => state.markUndestroyable(key));
    for (const record of records) {
      const { keyId, destructions, dealing, others } = record;
      if (!inventory.locks(keyId)) continue;
      // The node's own receipts show what its administrator has ordered it to keep.
      const causes = [...destructions, ...[dealing, ...others].map(({ hash }) => hash)];
      await queues.run(keyId, async () => {
        if (!store.hasShareOf(keyId)) return;
        await guardChecks.adopt(record);
        await state.close(
          keyId,
          causes.filter((id) => directory.hasPublished("closed", id)),
        );
      });
    }
    const lost = inventory.lost.join(", ");
    await publishRecovery(
      this.#options,
      `its administrator confirmed its state against ${witness} after the loss of ${lost}`,
    );
    await inventory.save(this.#counts(), true);
    log.warn(
      { event: "state-confirmed", witness },
      "the administrator has confirmed the node's state",
    );
  }
}
