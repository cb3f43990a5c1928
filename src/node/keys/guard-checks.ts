/** @module Applies a node's stored guard to requests for signatures, to changes of shares, and to new shares. */
import { formatStatement } from "../../keys/ceremony/statement-text.js";
import { HsmError } from "../../base/errors.js";
import { guardViolation, lockedReason } from "../../keys/guard-policy.js";
import {
  guardInForce,
  guardsOf,
  needsGuard,
  requiresGuard,
  signStatementsOf,
} from "../../keys/guard-record.js";
import { changeViolation, isDescribedMove } from "../../keys/guard-terms.js";
import {
  findJointBehind,
  type Change,
  type KeyRecord,
  type RedealRequest,
} from "../../keys/key-record.js";
import { isExpired } from "../../keys/redeal.js";
import type { SignRequest } from "../../streams/wire/requests.js";
import type { ShareIndex } from "../vault/index.js";
import { confirmCommand } from "../../identity/approvals/requests.js";
import type { GuardState } from "./guard-state.js";
import type { Inventory } from "./inventory.js";
import type { KeyEntry } from "./key-directory.js";

interface GuardChecksOptions {
  readonly store: Pick<ShareIndex, "hasShareOf">;
  readonly inventory: Pick<Inventory, "refusal" | "locks">;
  readonly clockToleranceMs: number;
  readonly now: () => number;
}

export class GuardChecks {
  readonly #state: GuardState;
  readonly #options: GuardChecksOptions;

  constructor(state: GuardState, options: GuardChecksOptions) {
    this.#state = state;
    this.#options = options;
  }

  /** Whether the share is locked or guarded according to its own record, the disk or THSM_KEY. */
  appliesTo({ life: { record }, dealing }: KeyEntry): boolean {
    const stored = this.#state.of(record.keyId);
    return (
      requiresGuard(dealing) ||
      stored.needsGuard ||
      stored.closed.includes(record.guardId) ||
      needsGuard(record)
    );
  }

  /** Why the node's guard is not the one in THSM_KEY, if so. The node then signs, deals and erases nothing. */
  disagreement(record: KeyRecord): string | undefined {
    const stored = this.#state.of(record.keyId);
    if (stored.closed.includes(record.guardId)) return outdatedReason(record.keyId);
    const shown = guardInForce(record)?.id;
    if (stored.guard?.id === shown && (!stored.needsGuard || needsGuard(record))) return undefined;
    return shown === undefined || stored.bound.includes(shown)
      ? "THSM_KEY does not show the guard that this node has stored: run thsm cluster recover, submit that guard again, or run thsm ceremony guard --recover"
      : "this node has not accepted the key's guard yet: its administrator must run thsm node approve";
  }

  /** Stores the guard in force without a wait, once another node has attested to it. Call this within the key's queue. */
  async adopt(record: KeyRecord): Promise<void> {
    const { bound, closed, guard } = this.#state.of(record.keyId);
    const named = guardInForce(record);
    // The disk outranks THSM_KEY if it knows a guard that THSM_KEY lacks.
    const isAhead = guard !== undefined && !guardsOf(record).some(({ id }) => id === guard.id);
    if (!needsGuard(record) || isAhead || closed.includes(record.guardId)) return;
    const isNew = named !== undefined && !bound.includes(named.id);
    await this.#state.update(record.keyId, {
      needsGuard: true,
      ...(isNew && {
        text: formatStatement(named.statement),
        bound: [...bound, named.id],
        waited: [],
      }),
    });
  }

  /** @throws HsmError `ERR_REFUSED_BY_POLICY` */
  requireApproved(request: SignRequest, entry: KeyEntry): void {
    const { now, clockToleranceMs: toleranceMs, inventory } = this.#options;
    if (inventory.locks(entry.life.record.keyId)) refuseFor(inventory.refusal);
    if (request.kind === "test" || !this.appliesTo(entry)) return;
    const { record } = entry.life;
    const { guard, closed, restored } = this.#state.of(record.keyId);
    // The rules have verified the approvals against a guard with the same id, or one that differs only in its nodes.
    const approved = signStatementsOf(record)
      .filter(({ id, state }) => state === "in-force" && !closed.includes(id))
      .map(({ statement }) => statement);
    refuseFor(
      restored.includes(entry.dealing.hash)
        ? lockedReason
        : (this.disagreement(record) ??
            guardViolation(request, guard?.statement, approved, { now: now(), toleranceMs })),
    );
  }

  /** Why this node takes no part in the change. A node without a share of the key protects only its lock. */
  whyForbidden(record: KeyRecord, change: Change): string | undefined {
    const { guard, restored } = this.#state.of(record.keyId);
    const isRestore = change.kind === "redeal" && change.backup !== undefined;
    // The custodians' signatures on an old request, such as a rehearsal, can be replayed.
    const isReplay = isRestore && guard !== undefined && isExpired(change, this.#options.now());
    const isFromRestored =
      change.kind !== "generation" && restored.includes(change.request.proposal);
    const reason =
      (isReplay ? "the request has expired" : undefined) ??
      (isRestore ? undefined : isFromRestored ? lockedReason : this.disagreement(record)) ??
      changeViolation(guard, change);
    const { inventory, store } = this.#options;
    return (
      inventory.refusal ??
      this.#whyUnlocked(record, change) ??
      (reason !== undefined && store.hasShareOf(record.keyId) ? reason : undefined)
    );
  }

  /** A restore ends any guard, so THSM_KEY may show another one. If it shows none, the new shares would not be locked. */
  #whyUnlocked(record: KeyRecord, change: Change): string | undefined {
    if (change.kind !== "redeal" || change.backup === undefined || needsGuard(record))
      return undefined;
    const stored = this.#state.of(record.keyId);
    return stored.needsGuard || stored.closed.includes(record.guardId)
      ? outdatedReason(record.keyId)
      : undefined;
  }

  /** Whether the administrator has approved this request by approving the stored guard. */
  coversMove({ keyId, dealing }: KeyRecord, request: RedealRequest): boolean {
    const { guard } = this.#state.of(keyId);
    const [id, base, expiry] = this.#state.approvedMove(keyId).split(" ");
    if (guard === undefined || guard.id !== id || this.#options.now() >= Number(expiry))
      return false;
    return (
      [dealing.hash, request.proposal].every((one) => one === base) &&
      isDescribedMove(guard.statement, request)
    );
  }

  /** The administrator has rejected this request, and with it the move that the guard's approval covered. */
  async withdrawMove(record: KeyRecord, request: RedealRequest): Promise<void> {
    if (this.coversMove(record, request)) await this.#state.setApprovedMove(record.keyId, "");
  }

  /**
   * Stores what protects a new share. Call this within the key's queue, just before the share is saved.
   * @throws HsmError `ERR_REFUSED_BY_POLICY`
   */
  async admitShare(entry: KeyEntry): Promise<void> {
    refuseFor(this.#options.inventory.refusal);
    if (!this.appliesTo(entry) && !this.#state.has(entry.binding.key)) return;
    const {
      life: { record },
      dealing,
    } = entry;
    const key = record.keyId;
    const change =
      findJointBehind(record, dealing) ??
      record.changes.find((one) => one.dealing === dealing.hash);
    if (change === undefined) return refuseFor("the request for this dealing is not recorded");
    const { guard, bound, closed, restored } = this.#state.of(key);
    if (this.#options.store.hasShareOf(key)) {
      refuseFor(this.whyForbidden(record, change));
      // The dealing may be of another key with this id, so it must not lock the shares that the node has.
      const more = dealing.isRestored && guard !== undefined ? [dealing.hash] : [];
      return await this.#state.update(key, { restored: [...restored, ...more] });
    }
    refuseFor(this.#whyUnlocked(record, change));
    // An honest dealer has checked the guard that the attempt names. Any guard from before may be the broker's invention.
    const named = dealing.isRestored ? undefined : guardInForce(record);
    const isOutdated = closed.includes(record.guardId);
    refuseFor(
      isOutdated && !dealing.isRestored ? outdatedReason(key) : changeViolation(named, change),
    );
    await this.#state.update(key, {
      needsGuard: needsGuard(record) || requiresGuard(dealing) || isOutdated,
      text: named === undefined ? "" : formatStatement(named.statement),
      bound: named === undefined ? bound : [...new Set([...bound, named.id])],
      restored: [],
      waited: [],
    });
  }
}

function outdatedReason(key: string): string {
  return `THSM_KEY lacks a guard or veto that this node has seen: run thsm cluster recover. If the key never had a guard, remove guards/${key}.state from the node's data, restart it, and run ${confirmCommand}`;
}

function refuseFor(reason: string | undefined): void {
  if (reason !== undefined) throw new HsmError("ERR_REFUSED_BY_POLICY", reason);
}
