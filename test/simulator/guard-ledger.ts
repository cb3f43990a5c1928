/**
 * @module The invariant **guard**, judged by what people have signed and by the nodes' disks. The attacker also has one of
 * the two approvals that a statement needs.
 *
 * - An honest node with a guard or a locked share signs only what was approved under that guard, and nothing that it has closed.
 *   A guard that changes only the nodes inherits those approvals that an honest holder had not closed when it attested to the vetoes.
 * - It replaces its guard only with two of: that guard's approvers, its administrator, and the whole delay.
 * - It deals only to the nodes of its guard, and never releases its share.
 * - It reshares without an approval of the request only as a guard describes that its own administrator has approved.
 * - No guard ends as rejected unless an honest administrator has rejected it, or an honest node has stored its veto.
 * - Its receipts survive a power cut.
 */
import { hash as digestOf } from "node:crypto";
import { cdsDataOf, signedDataOf } from "../../src/keys/ceremony/bundle.js";
import type { Statement } from "../../src/keys/ceremony/statement.js";
import type { SignRequest } from "../../src/streams/wire/requests.js";
import type { Body } from "./members.js";
import { memoized } from "./memo.js";
import type { SimulatedNode } from "./node.js";
import type { World } from "./world.js";

export const guardDelaySeconds = 50;

export interface Written {
  readonly id: string;
  readonly text: string;
  readonly statement: Statement;
  readonly approvals: readonly string[];
  readonly isApproved: boolean;
  readonly atMs: number;
  /** The nodes whose administrators have approved it, and those that have reported its veto as stored. */
  readonly administrators: Set<string>;
  readonly closedBy: Set<string>;
  readonly rejectedBy: Set<string>;
}

export class GuardLedger {
  /** By id. */
  readonly statements: Map<string, Written> = new Map();
  readonly #world: World;
  /** `node key` → what the last check found. */
  readonly #found = new Map<string, { guard: Written | undefined; hasShare: boolean }>();
  readonly #everStored = new Set<Written | undefined>();
  /** Guard → for each honest attestation, the statements that its node had closed. */
  readonly #attested = new Map<Written, string[][]>();

  constructor(world: World) {
    this.#world = world;
  }

  /** The guard that would survive a power cut. */
  storedOn(node: SimulatedNode, key: string): Written | undefined {
    return this.statements.get(stateOn(node, key).id);
  }

  /** Call this whenever no process has work left, and when a node has stored a guard. */
  check(): void {
    const { honest, keyIds, ledger } = this.#world;
    for (const node of honest) {
      for (const key of keyIds) {
        const shares = [...ledger.of(node.name).shares].filter(({ body }) => body.key === key);
        const [before, guard] = [this.#found.get(`${node.name} ${key}`), this.storedOn(node, key)];
        this.#found.set(`${node.name} ${key}`, { guard, hasShare: shares.length > 0 });
        if (guard === before?.guard) continue;
        let cause: string | undefined;
        if (before?.hasShare !== true)
          cause =
            guard === undefined || this.#everStored.has(guard) ? "with a first share" : undefined;
        else if (guard === undefined)
          cause = shares.some(({ isRestored }) => isRestored) ? "by a restore" : undefined;
        else cause = this.#authority(node, before.guard, guard);
        this.#everStored.add(guard);
        if (cause === undefined) this.#violate(node, "changes its guard without authority");
        else this.#reach(node, `guard changed ${cause}`);
      }
    }
  }

  /** Call this after each step. */
  checkSigning(): void {
    this.#checkRejected();
    for (const node of this.#world.honest) {
      for (const written of this.statements.values()) {
        const { statement, isApproved, closedBy } = written;
        const isLocked = (hash: string): boolean =>
          stateOn(node, statement.keyId).needsGuard ||
          this.#world.ledger.dealings.get(hash)?.body.requires?.includes("guard") === true;
        if (!sharesSigning(node, written).some(isLocked)) continue;
        const stored = this.storedOn(node, statement.keyId);
        const when = statement.guard === stored?.id ? "" : " after a move";
        if (isApproved && this.#countsUnder(stored, written) && !closedBy.has(node.name))
          this.#reach(node, `approved RRset signed${when}`);
        else if (!node.disk.isStalled)
          this.#violate(node, `signs under statement ${written.id.slice(0, 6)}`);
      }
    }
  }

  onReport(node: SimulatedNode, { type, key, statement = "" }: Body): void {
    const [written, stored] = [this.statements.get(statement), this.storedOn(node, key)];
    if (written === undefined) return;
    this.#reach(node, type);
    if (type === "statement-closed") written.closedBy.add(node.name);
    const { closed } = stateOn(node, key);
    if (type === "guard-rejected" && closed.includes(statement)) written.rejectedBy.add(node.name);
    if (type === "guard-continued")
      this.#attested.set(written, [...(this.#attested.get(written) ?? []), closed]);
    const hasShare = [...this.#world.ledger.of(node.name).shares].some(
      ({ body }) => body.key === key,
    );
    const isTrue = {
      "statement-closed": closed.includes(statement) && stored !== written,
      "guard-continued": written.statement.guard === stored?.id,
      "guard-rejected": written.rejectedBy.has(node.name),
      "guard-confirmed": stored === written || this.#authority(node, stored, written) !== undefined,
      "guard-bound": hasShare ? stored === written : closed.includes(written.statement.guard),
    }[type];
    if (!isTrue) this.#violate(node, `wrongly reports ${type}`);
  }

  /** Whether the request is only the move of a guard that the node's administrator has approved. */
  covers(node: string, request: Body | undefined): boolean {
    if (request === undefined || request.custodianKeys !== undefined || "clients" in request)
      return false;
    return [...this.statements.values()].some(
      ({ statement, administrators }) =>
        statement.action === "guard" &&
        statement.move !== undefined &&
        administrators.has(node) &&
        statement.keyId === request.key &&
        statement.threshold === request.threshold &&
        statement.nodes
          .map(({ name }) => name)
          .toSorted()
          .join() === request.parties.toSorted().join(),
    );
  }

  /** A node has sent a sub-share, a backup envelope or its whole share. */
  onSent(node: SimulatedNode, { key, sealingKey, joint }: Body, isSubShare: boolean): void {
    const { ledger } = this.#world;
    const guard = this.storedOn(node, key);
    if (guard?.statement.action !== "guard" || (!isSubShare && joint !== undefined)) return;
    const attempt = isSubShare ? ledger.attempts.get(sealingKey) : undefined;
    const { parties } = ledger.events.get(attempt?.redeal ?? "") ?? {};
    const names = guard.statement.nodes.map(({ name }) => name).toSorted();
    if (
      attempt?.guard !== guard.id ||
      (parties !== undefined && parties.toSorted().join() !== names.join())
    ) {
      this.#violate(node, "deals in a way that its guard does not describe");
    } else
      this.#reach(node, parties === undefined ? "guarded key refreshed" : "guarded key reshared");
  }

  #checkRejected(): void {
    const world = this.#world;
    const records = [...world.clients.values()].flatMap(({ keys }) => [...keys.select(() => true)]);
    for (const { id, state } of records.flatMap(({ statements }) => statements)) {
      if (state !== "rejected") continue;
      const { rejectedBy } = this.statements.get(id)!;
      if (world.honest.some(({ name }) => rejectedBy.has(name))) world.reach("guard rejected");
      else world.violate("guard", `hostile nodes have ended guard ${id.slice(0, 6)}`);
    }
  }

  #countsUnder(guard: Written | undefined, written: Written): boolean {
    if (guard === undefined) return false;
    if (guard.id === written.statement.guard) return true;
    const before = this.statements.get(guard.statement.guard);
    const isAttested = this.#attested.get(guard)?.some((closed) => !closed.includes(written.id));
    return (
      isAttested === true &&
      guard.isApproved &&
      termsOf(guard) === termsOf(before) &&
      this.#countsUnder(before, written)
    );
  }

  #authority(
    { name }: SimulatedNode,
    before: Written | undefined,
    next: Written,
  ): string | undefined {
    const { statement, isApproved, administrators, closedBy, atMs } = next;
    if (statement.action !== "guard" || closedBy.has(name)) return undefined;
    if (before === undefined) return administrators.has(name) ? "by administrator" : undefined;
    const grounds = [
      isApproved &&
        statement.authority === "approvers" &&
        statement.guard === before.id &&
        "approvers",
      administrators.has(name) && "administrator",
      this.#world.clock.nowMs - atMs >= 1000 * guardDelaySeconds && "delay",
    ].filter(Boolean);
    return grounds.length < 2 ? undefined : `by ${grounds.join(" and ")}`;
  }

  #reach({ name }: SimulatedNode, state: string): void {
    const world = this.#world;
    world.reach(state);
    if (!world.rosters.first.nodes.includes(name)) world.reach(`${state} on a new node`);
  }

  #violate({ name }: SimulatedNode, text: string): void {
    this.#world.violate("guard", `${name} ${text}`);
  }
}

/** The dealings with which the node would sign the CDS RRset of a `sign` statement. */
export function sharesSigning(node: SimulatedNode, { statement }: Written): string[] {
  if (statement.action !== "sign") return [];
  const data = signedDataOf(statement, statement.bundles[0]!, 59, [cdsDataOf(statement.key)]);
  const request = {
    kind: "sign",
    key: statement.keyId,
    algorithm: "ed25519",
    encoding: "eddsa",
    inputs: [data.toString("hex")],
  };
  return node.sharesApproving(request as SignRequest);
}

/** The lines of a guard that a change of nodes must leave as they are. */
function termsOf(guard: Written | undefined): string | undefined {
  return guard?.text.replaceAll(/^(guard|nonce|authority|node|move|survivors|repair) .*\n/gm, "");
}

interface StoredState {
  /** Of the guard. */
  readonly id: string;
  readonly needsGuard: boolean;
  readonly closed: string[];
}

/** The checks read each file after every round of messages. */
const stateIn = memoized(
  (bytes: Buffer): StoredState => {
    const { text, needsGuard, closed } = JSON.parse(bytes.toString());
    return { id: digestOf("sha256", text, "hex"), needsGuard, closed };
  },
  (bytes) => bytes,
);

function stateOn({ disk }: SimulatedNode, key: string): StoredState {
  const bytes = disk.durableFile(`/guards/${key}.state`);
  return bytes === undefined ? { id: "", needsGuard: false, closed: [] } : stateIn(bytes);
}
