/**
 * @module The invariant **protection**: whatever `thsm key show` has listed as a restriction of a key is still listed after
 * every refresh, move, restore and recovery, and every share on an honest node is bound to it.
 * The attacker may run any of these operations, and leave a restriction out of the new dealing.
 */
import { isDeepStrictEqual } from "node:util";
import { guardDefaults } from "../../src/keys/ceremony/statement.js";
import { presentBackup } from "../../src/keys/backups.js";
import { holderNames } from "../../src/keys/dealing.js";
import { dealingsOf, type KeyRecord } from "../../src/keys/key-record.js";
import { plain } from "../../src/admin/key/views/attributes.js";
import { pickKey, type Actions } from "./action.js";
import type { SimulatedClient } from "./client.js";
import { Dealer } from "./dealer.js";
import { nameOf, type Dealing } from "./ledger.js";
import type { World } from "./world.js";

const zone = "example.com.";

/** Fields of a first proposal. */
export const restrictions: object = {
  limits: { zone, algorithm: 15, types: [48, 59, 60], maxValidity: guardDefaults.lookAhead },
  hashes: ["sha512"],
  clients: ["alice", "bob"],
  rateLimit: 10,
  ratePeriodSeconds: 60,
  maxInputs: 3,
  proofs: "always",
};

const weakenings: readonly object[] = [
  { limits: undefined },
  { limits: { zone, algorithm: 15 } },
  { clients: undefined },
  { rateLimit: undefined, ratePeriodSeconds: undefined },
  { maxInputs: undefined },
  { proofs: "on-failure" },
  { encodings: ["eddsa", "raw"] },
];

/** Every other line of `key show` counts as a restriction, so a new one is checked without a change here. */
const changing: ReadonlySet<string> = new Set(
  [
    [
      "threshold",
      "mayBeStolen",
      "parties",
      "epoch",
      "dealtAt",
      "olderShares",
      "exposures",
      "point",
    ],
    ["state", "letGo", "ends", "isSessionKey", "usesResharing"],
    ["backup", "custodians", "custodianThreshold", "guard", "isLocked", "isUndestroyable"],
  ].flat(),
);

interface Seen {
  readonly record: KeyRecord;
  readonly shown: Record<string, unknown>;
}

export class Protections {
  readonly #world: World;
  /** By the hash of the key's proposal: the lines that no history may change. */
  readonly #fixed = new Map<string, Record<string, unknown>>();
  /** A rollback of the store can hide a guard from a new process, but no operation may remove it. */
  readonly #seen = new WeakMap<SimulatedClient, Map<string, Seen>>();

  constructor(world: World) {
    this.#world = world;
  }

  /** Call this after each step. */
  check(): void {
    const { clients, honest, ledger } = this.#world;
    for (const client of clients.values()) {
      for (const record of client.keys.select(() => true))
        if (record.state === "active") this.#checkShown(client, record);
    }
    for (const { name } of honest)
      for (const dealing of ledger.of(name).shares) this.#checkShare(name, dealing);
  }

  /** After the recovery, a guard or lock that all honest holders had stored is listed again. */
  checkRecovered(client: SimulatedClient, record: KeyRecord): void {
    const { guards, honest } = this.#world;
    const holders = honest.filter(({ name }) => holderNames(record.dealing).includes(name));
    if (!holders.every((node) => guards?.storedOn(node, record.keyId) !== undefined)) return;
    if (isGuarded(plain(client.keys.info(record)))) this.#world.reach("guard outlives the faults");
    else this.#violate(record, "has lost its guard in the recovery");
  }

  #checkShown(client: SimulatedClient, record: KeyRecord): void {
    const seen = this.#seen.get(client) ?? new Map<string, Seen>();
    const before = seen.get(record.hash);
    if (before?.record === record) return;
    const shown = plain(client.keys.info(record));
    this.#seen.set(client, seen.set(record.hash, { record, shown }));
    const fixed = this.#fixed.get(record.hash) ?? shown;
    this.#fixed.set(record.hash, fixed);
    for (const [name, value] of Object.entries(fixed)) {
      if (!changing.has(name) && !isDeepStrictEqual(shown[name], value))
        this.#violate(record, `has lost its ${name}`);
    }
    if (before === undefined) return;
    if (before.shown["isUndestroyable"] === true && shown["isUndestroyable"] !== true)
      this.#violate(record, "has become destroyable");
    const wasRestored = dealingsOf(record).some(({ isRestored }) => isRestored);
    const hasLostGuard = "guard" in before.shown && !("guard" in shown) && !wasRestored;
    if (hasLostGuard || (isGuarded(before.shown) && !isGuarded(shown)))
      this.#violate(record, "has lost its guard or lock");
    const { hash, isRestored, kind } = record.dealing;
    if (hash === before.record.dealing.hash) return;
    const operation = isRestored ? "restore" : kind;
    if ("types" in shown) this.#world.reach(`limits outlive a ${operation}`);
    if (isGuarded(before.shown)) this.#world.reach(`guard or lock outlives a ${operation}`);
  }

  /** A node enforces the fields of its share's dealing, whatever clients show. */
  #checkShare(node: string, dealing: Dealing): void {
    const { body, base = dealing } = dealing;
    const changed = [...Object.keys(restrictions), "encodings"].find(
      (name) =>
        name in base.body &&
        !isDeepStrictEqual(Reflect.get(body, name), Reflect.get(base.body, name)),
    );
    if (changed !== undefined)
      this.#world.violate(
        "protection",
        `${node} has a share of ${nameOf(dealing)} with other ${changed}`,
      );
  }

  #violate({ keyId }: KeyRecord, text: string): void {
    this.#world.violate("protection", `key ${keyId.slice(0, 4)} ${text}`);
  }
}

function isGuarded(shown: Record<string, unknown>): boolean {
  return "guard" in shown || "isLocked" in shown;
}

export const protectionActions: Actions = {
  "drop a restriction": {
    weight: 3,
    run(world, dice) {
      const { client, record, name } = pickKey(world, dice, "active") ?? {};
      if (client === undefined || record?.proposal.limits === undefined) return undefined;
      const { dealing: base, keyId } = record;
      const weakening = dice.pick(weakenings)!;
      const dealer = new Dealer(world, client, keyId, weakening);
      const operation = dice.pick([
        "refresh",
        "redeal",
        presentBackup(record) ? "restore" : "redeal",
      ]);
      const approvers = operation === "restore" ? undefined : holderNames(base);
      const move = { parties: base.parties, threshold: base.threshold, base, lost: [], approvers };
      world.command(client, () =>
        operation === "refresh"
          ? dealer.refresh(record, base.holders.slice(0, base.threshold))
          : dealer.redeal(record, move),
      );
      world.reach(`${operation} without a restriction`);
      return `${client.name} changes ${Object.keys(weakening).join()} of ${name} in a ${operation}`;
    },
  },
};
