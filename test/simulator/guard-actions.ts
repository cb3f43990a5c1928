/** @module What approvers, node administrators and the attacker do with guards. */
import { formatStatement, statementId } from "../../src/keys/ceremony/statement-text.js";
import {
  guardDefaults,
  type GuardStatement,
  type Statement,
  type StatementHead,
} from "../../src/keys/ceremony/statement.js";
import { holderNames } from "../../src/keys/dealing.js";
import { guardInForce, statementWith } from "../../src/keys/guard-record.js";
import { vetoDigest } from "../../src/keys/guard-succession.js";
import { holdersOf, kskOf, originOf } from "../../src/keys/guard-terms.js";
import type { KeyRecord } from "../../src/keys/key-record.js";
import { successionOf } from "../../src/keys/replacement.js";
import { sshSignerOf, type SshSigner } from "../support/ssh-signer.js";
import { pickKey, type Action, type Actions } from "./action.js";
import { approveGuard, rejectGuard } from "./administrator.js";
import { asNode } from "./attacker.js";
import type { SimulatedClient } from "./client.js";
import { Dealer, type Sharing } from "./dealer.js";
import type { Dice } from "./dice.js";
import { guardDelaySeconds, sharesSigning, type Written } from "./guard-ledger.js";
import { pickSharing, wait } from "./operations.js";
import { seconds } from "./roster-actions.js";
import type { World } from "./world.js";

export const approvers: readonly SshSigner[] = ["a1", "a2", "a3"].map((name) => sshSignerOf(name));
const [honest, compromised] = [approvers.slice(0, 2), approvers.slice(2)];
const zone = "example.com.";

/** One client's dealings with the statements of one key. Every client may be the attacker's, so it delivers them all. */
export class Ceremonies {
  readonly world: World;
  readonly client: SimulatedClient;
  readonly #first: KeyRecord;

  constructor(world: World, client: SimulatedClient, record: KeyRecord) {
    [this.world, this.client, this.#first] = [world, client, record];
  }

  get record(): KeyRecord {
    return this.client.keys.record(this.#first.keyId) ?? this.#first;
  }

  get written(): Written[] {
    return [...this.world.guards!.statements.values()].filter(
      ({ statement }) => statement.keyId === this.record.keyId,
    );
  }

  sign(by: readonly SshSigner[]): Written {
    const head = this.#head();
    const [inception, tags] = [Math.floor(Date.now() / 1000), [head.key.tag]];
    const bundle = {
      inception,
      expiration: inception + 86_400,
      ttl: this.written.length,
      keys: tags,
      cds: tags,
    };
    return this.write({ action: "sign", ...head, dnskeys: [head.key], bundles: [bundle] }, by);
  }

  guard(by: readonly SshSigner[], terms: Partial<GuardStatement> = {}, move?: Sharing): Written {
    const { record } = this;
    const authority = guardInForce(record) === undefined ? "administrators" : "approvers";
    const people = {
      authority,
      ...guardDefaults,
      delay: guardDelaySeconds,
      quorum: 2,
      approvers,
    } as const;
    const holders = {
      ...originOf(record),
      ...holdersOf(this.world.cluster, record, move),
    };
    return this.write({ action: "guard", ...this.#head(), ...people, ...holders, ...terms }, by);
  }

  /** Has the administrators of these nodes approve it once their consoles show it. Hostile nodes confirm at once. */
  async submit(written: Written, administrators: readonly string[] = []): Promise<void> {
    const { world } = this;
    const { text, approvals, id, statement } = written;
    this.#say({ type: "statement-submitted", text, approvals }, (proposal) => {
      if (statement.action === "sign" || world.haveFaultsEnded) return;
      const attestation = { type: "guard-continued", vetoes: vetoDigest(this.record) };
      const receipts = [...(statement.move ? [attestation] : []), { type: "guard-confirmed" }];
      for (const { name } of world.hostile)
        for (const one of receipts)
          asNode(world, name, statement.keyId, { ...one, proposal, statement: id });
    });
    await world.run();
    await world.tick(1000);
    for (const node of administrators) approveGuard(world, node, written);
    await world.tick(1000);
  }

  veto({ text }: Written, by: readonly SshSigner[]): void {
    for (const one of by)
      this.#say({ type: "statement-vetoed", text, veto: one.sign(text, "thsm-veto") });
  }

  report({ id }: Written, fields: { type: string; signedUntil?: number }): void {
    this.#say({ ...fields, statement: id }, () => this.world.reach(fields.type));
  }

  #say(fields: object, then?: (hash: string) => void): void {
    const { client, record } = this;
    this.world.command(client, () =>
      client.say(record.keyId, { ...fields, proposal: record.hash }).then(then),
    );
  }

  #head(): StatementHead {
    const { keyId, proposal, guardId: guard } = this.record;
    const nonce = this.world.entropy.bytes(16).toString("hex");
    return {
      cluster: this.world.cluster.name,
      zone,
      keyId,
      key: kskOf(proposal, zone)!,
      guard,
      nonce,
    };
  }

  write(statement: Statement, by: readonly SshSigner[]): Written {
    const text = formatStatement(statement);
    const signed = {
      approvals: by.map((one) => one.sign(text)),
      isApproved: new Set(by).size >= 2,
    };
    const seen = {
      administrators: new Set<string>(),
      closedBy: new Set<string>(),
      rejectedBy: new Set<string>(),
    };
    const written = {
      id: statementId(text),
      text,
      statement,
      atMs: Date.now(),
      ...signed,
      ...seen,
    };
    this.world.guards!.statements.set(written.id, written);
    return written;
  }
}

function onKey(run: (key: Ceremonies, dice: Dice) => Promise<string | undefined>): Action {
  return {
    weight: 4,
    async run(world, dice) {
      const { client, record, name } = pickKey(world, dice, "active", "destroyed") ?? {};
      if (client === undefined || record === undefined || !hasMajority(record.dealing))
        return undefined;
      const done = await run(new Ceremonies(world, client, record), dice);
      return done && `${client.name}, ${name}: ${done}`;
    },
  };
}

/** The attacker's dealings need not have one, and no statement can describe those. */
function hasMajority({ threshold, parties }: Sharing): boolean {
  return 2 * threshold > parties.length;
}

async function submitGuard(key: Ceremonies, dice: Dice, written: Written): Promise<string> {
  const { nodeNames } = key.world;
  const isFirst = !key.record.wasGuarded;
  const administrators = dice.oneIn(isFirst ? 8 : 2)
    ? dice.some(nodeNames, dice.below(nodeNames.length))
    : nodeNames;
  await key.submit(written, administrators);
  return `guard ${written.id.slice(0, 6)}, approved on [${administrators.join()}]`;
}

/** Unless the holders' administrators approve the resharing, only their approvals of the guard or of a roster can authorise it. */
async function moveUnderGuard(
  key: Ceremonies,
  dice: Dice,
  sharing: Sharing,
  lost: string[],
  isApproved: boolean,
  terms: Partial<GuardStatement> = {},
): Promise<string | undefined> {
  // The threshold of the attacker's dealing may be too low for more nodes. `thsm key redeal` refuses such a move.
  if (!hasMajority(sharing)) return undefined;
  const { world, client } = key;
  const done = await submitGuard(
    key,
    dice,
    key.guard(approvers, { ...terms, move: { lost } }, sharing),
  );
  await world.run();
  const { record } = key;
  const holders = holderNames(record.dealing).filter((node) => !lost.includes(node));
  const move = { ...sharing, base: record.dealing, lost, approvers: isApproved ? holders : [] };
  world.command(client, () => new Dealer(world, client, record.keyId).redeal(record, move));
  return `${done}, and its move to [${sharing.parties.join()}] with [${lost.join()}] lost`;
}

export const guardActions: Actions = {
  guard: onKey((key, dice) => submitGuard(key, dice, key.guard(approvers))),
  "recover the guard": onKey((key, dice) =>
    submitGuard(key, dice, key.guard(approvers, { authority: "administrators" })),
  ),
  "move under a guard": onKey(async (key, dice) => {
    const { world } = key;
    const { threshold, parties } = key.record.dealing;
    const all = world.serving(world.nodes).map(({ name }) => name);
    const sharing =
      parties.length < all.length ? { threshold, parties: all } : pickSharing(world, dice);
    return await moveUnderGuard(key, dice, sharing, [], true);
  }),
  "move with other terms": onKey((key, dice) => {
    const terms = dice.pick([{ approvers: honest }, { maxValidity: 2 * 86_400 }]);
    return moveUnderGuard(key, dice, key.record.dealing, [], true, terms);
  }),
  "unwanted guard": onKey(async (key, dice) => {
    const { world } = key;
    const written = key.guard(approvers, { authority: "administrators" });
    await key.submit(written);
    const { hash: proposal = "" } = statementWith(key.record, written.id) ?? {};
    for (const { name } of proposal === "" ? [] : world.hostile)
      asNode(world, name, key.record.keyId, {
        type: "guard-rejected",
        proposal,
        statement: written.id,
      });
    const rejecting = dice
      .some(world.honest, dice.below(world.honest.length + 1))
      .map(({ name }) => name);
    for (const node of rejecting) rejectGuard(world, node, written);
    await seconds(world, 2);
    return `guard ${written.id.slice(0, 6)} is rejected on [${rejecting.join()}], and by the hostile nodes`;
  }),
  "follow under a guard": onKey(async (key, dice) => {
    const { threshold, parties: before } = key.record.dealing;
    const parties = successionOf(key.client.bus.cluster, key.record)?.nodes;
    if (parties === undefined) return undefined;
    const lost = before.filter((node) => !parties.includes(node) && dice.oneIn(2));
    return await moveUnderGuard(key, dice, { threshold, parties }, lost, dice.oneIn(2));
  }),
  ceremony: onKey(async (key) => {
    const written = key.sign(honest);
    key.report(written, { type: "skr-expected" });
    await key.submit(written);
    key.report(written, {
      type: "skr-written",
      signedUntil: Math.floor(Date.now() / 1000) + 86_400,
    });
    return `statement ${written.id.slice(0, 6)} is approved`;
  }),
  veto: onKey(async (key, dice) => {
    const written = dice.oneIn(4) ? key.sign(honest) : key.written.at(-1);
    if (written !== undefined) key.veto(written, dice.some(approvers, 1 + dice.below(2)));
    return written && `statement ${written.id.slice(0, 6)} is vetoed`;
  }),
  "submit again": onKey(async (key, dice) => {
    for (const written of dice.some(key.written, 3)) await key.submit(written);
    return "earlier statements are submitted again";
  }),
  "hostile statement": onKey(async (key, dice) => {
    const authority = dice.pick(["approvers", "administrators"] as const);
    await key.submit(
      key.guard([...compromised, ...compromised], { authority, approvers: compromised, quorum: 1 }),
    );
    await wait(key.world, dice.pick([0, 2]));
    await key.submit(key.sign([...compromised, ...compromised]));
    return `one approver asks the ${authority} for a guard, and signs a statement`;
  }),
};

/** Whatever has happened, a recovery by the honest administrators lets a guarded key sign again. */
export async function checkGuardRecovery(key: Ceremonies): Promise<void> {
  const { world, record } = key;
  await key.submit(
    key.guard(approvers, { authority: "administrators" }),
    world.honest.map(({ name }) => name),
  );
  await wait(world, 3);
  // A node takes the guards that it has missed one at a time, and its wait for this one starts again after each.
  for (let missed = 0; missed < 4 && world.honest.some((one) => one.pendingGuards > 0); missed++)
    await wait(world, 3);
  const written = key.sign(honest);
  await key.submit(written);
  world.guards?.checkSigning();
  const signers = world.honest.filter((node) =>
    sharesSigning(node, written).includes(record.dealing.hash),
  );
  if (signers.length >= world.setup.threshold && guardInForce(key.record) !== undefined)
    world.reach("guard recovered");
  else
    world.violate(
      "recovery",
      `only ${signers.length} honest nodes sign after the recovery of the guard`,
    );
}
