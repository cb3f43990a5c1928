/** @module The states of a small cluster, and every step that leads from one to another. */
import { wasActivated, type DealingRecord } from "../../src/keys/dealing.js";
import {
  dealingsOf,
  dealingWith,
  type KeyRecord,
  type RedealRequest,
} from "../../src/keys/key-record.js";
import { readRequestOptions } from "../../src/keys/redeal.js";
import { keyEventTypes } from "../../src/streams/wire/keys.js";
import {
  catchUpMessage,
  catchUpRequests,
  changeMessage,
  decisionsOn,
  destructionOrRevival,
  firstDealing,
  firstHolders,
  generatedKey,
  holdersAfterMove,
  type Change,
} from "./client.js";
import { History, type Message } from "./history.js";
import { covers, Disk, messageOf, stepOfNode } from "./node.js";
import { invalidProof, validProof } from "./proofs.js";

export interface Scenario {
  /** Who has generated the key. Only a dealer's key can be redealt by a dealer or restored. */
  readonly origin: "joint" | "dealer";
  /** Of three holders. */
  readonly threshold: 2 | 3;
  /** The parties that have missed the generation. */
  readonly missed?: readonly string[];
  /** The rollback leads to a generation that these parties seem to have missed instead. Only a dealer's key allows that. */
  readonly seemMissed?: readonly string[];
  /** The attacker has the client and all identity keys. In a `catch-up`, it answers for each party that proves no share. */
  readonly steals?: boolean;
  /** The changes that a client starts, in this order. */
  readonly changes: readonly Change[];
  /** A change may start at any time. Otherwise it waits until no dealing is open and the nodes are at rest. */
  readonly overlaps?: boolean;
  /** A change may also fail: its dealing expires, or the client cancels it. */
  readonly fails?: boolean;
  /** The client may destroy the key, and revive it. */
  readonly destroys?: boolean;
  /** NATS keeps a copy of the history, and later shows that one instead. */
  readonly rollback?: "to the start" | "to any point";
  /** After the rollback, NATS may insert any of the lost messages, in any order. */
  readonly replays?: boolean;
  /** One node may lose its file `active`, and does not notice. */
  readonly losesRecords?: boolean;
  /** The attacker has this node's shares and identity key. */
  readonly compromised?: string;
  /** The attacker has the identity key of this honest node. */
  readonly impersonated?: string;
  /** For controls: a faulty rule by which nodes erase further shares. */
  readonly alsoErases?: (record: KeyRecord, name: string, disk: Disk) => boolean;
  /** For controls: a faulty rule by which nodes deal for further requests without their administrators. */
  readonly alsoCovers?: (record: KeyRecord, request: RedealRequest) => boolean;
  /** For controls: changes the events of honest nodes. */
  readonly distorts?: (body: object) => object;
}

/** The truth about a dealing, whatever a history shows. */
export interface Dealt {
  readonly name: string;
  readonly parties: readonly string[];
  readonly base?: Dealt;
  readonly isRestore: boolean;
  /** Its shares are not those of the key. */
  readonly isForged: boolean;
  /** The parties whose shares the attacker has received. */
  readonly stolen?: readonly string[];
  /** The request, if nobody has approved it. */
  readonly unapproved?: RedealRequest;
}

export interface State {
  /** The history that all members see. */
  readonly shown: History;
  /** The copy before the rollback, and afterwards the lost history if NATS replays from it. */
  readonly hidden: History | undefined;
  readonly isRolledBack: boolean;
  readonly hasLostRecords: boolean;
  /** In the order of their start. */
  readonly dealings: readonly Dealt[];
  /** Of the honest nodes. */
  readonly disks: Readonly<Record<string, Disk>>;
}

export interface Erased {
  readonly node: string;
  readonly name: string;
  readonly isAfterDelay: boolean;
}

export interface Step {
  readonly text: string;
  readonly next: State;
  /** An honest node takes this step without waiting. */
  readonly isDue?: boolean;
  readonly erased?: Erased | undefined;
}

/** A step of one node, apart from the rest of the state. */
type LocalStep = Omit<Step, "next"> & { readonly disk: Disk; readonly shown: History };

export function identityOf(state: State): string {
  const { shown, hidden, isRolledBack, hasLostRecords, dealings, disks } = state;
  let text = `${shown.id} ${hidden?.id} ${isRolledBack} ${hasLostRecords}`;
  for (const { name, base, stolen } of dealings) text += ` ${name} ${base?.name} ${stolen?.join()}`;
  for (const { id } of Object.values(disks)) text += ` ${id}`;
  return text;
}

export class Cluster {
  readonly #scenario: Scenario;
  readonly #localSteps = new Map<string, LocalStep[]>();
  readonly #messages = new Map<string, Message[]>();

  constructor(scenario: Scenario) {
    this.#scenario = scenario;
  }

  /** The key is active, and all nodes have read that. The threat model promises nothing before ("Key events hidden by NATS"). */
  async start(): Promise<State> {
    const { origin, threshold, changes, compromised, rollback, replays } = this.#scenario;
    const { missed = [], seemMissed } = this.#scenario;
    const holders = firstHolders.filter((node) => !missed.includes(node));
    const nodes = new Set([...firstHolders, ...(changes.includes("move") ? holdersAfterMove : [])]);
    const disks: Record<string, Disk> = {};
    let shown = new History(generatedKey(origin, threshold, missed));
    for (const node of nodes) {
      if (!holders.includes(node)) disks[node] = Disk.of([]);
      else {
        const stored = Disk.of([`share ${firstDealing}`, `used ${firstDealing}`]);
        const step = await stepOfNode(node, stored, shown.record, shown.record.dealing, false);
        if (step.message !== undefined) shown = shown.after(step.message);
        if (node !== compromised) disks[node] = step.disk;
      }
    }
    shown = new History(shown.record, replays === true ? [] : undefined);
    const first = { name: firstDealing, parties: holders, isRestore: false, isForged: false };
    const start = seemMissed ? shown.rewritten(generatedKey(origin, threshold, seemMissed)) : shown;
    const hidden = rollback === "to the start" ? start : undefined;
    return { shown, hidden, isRolledBack: false, hasLostRecords: false, dealings: [first], disks };
  }

  async stepsFrom(state: State): Promise<Step[]> {
    const steps = [...this.#publications(state), ...this.#faults(state)];
    for (const [node, own] of Object.entries(state.disks)) {
      const key = `${state.shown.id} ${node} ${own.id}`;
      const local = this.#localSteps.get(key) ?? (await this.#stepsOfNode(node, own, state.shown));
      this.#localSteps.set(key, local);
      for (const { disk, shown, ...step } of local)
        steps.push({ ...step, next: { ...state, shown, disks: { ...state.disks, [node]: disk } } });
    }
    const isOpen = state.shown.record.others.some((one) => one.state === "proposed");
    const isBusy = isOpen || steps.some(({ isDue }) => isDue === true);
    return isBusy && this.#scenario.overlaps !== true
      ? steps
      : [...steps, ...this.#nextChange(state)];
  }

  async #stepsOfNode(node: string, before: Disk, history: History): Promise<LocalStep[]> {
    const { record } = history;
    const steps: LocalStep[] = [];
    for (const dealing of dealingsOf(record).filter(({ parties }) => parties.includes(node))) {
      const { hash: name, state, parties, rejected, erased: receipts } = dealing;
      const party = parties.indexOf(node) + 1;
      // This only saves time: a node has nothing to do after its receipt.
      if (receipts.has(party) && !before.has(`share ${name}`)) continue;
      const isWithdrawn = rejected.has(party);
      const isArriving = before.has(`incoming ${name}`) && state === "proposed" && !isWithdrawn;
      const isUsed = before.has(`share ${name}`) && wasActivated(state) && !isWithdrawn;
      let own = isUsed ? before.with(`used ${name}`) : before;
      if (isArriving) own = own.without(`incoming ${name}`).with(`share ${name}`, `unused ${name}`);
      for (const isLate of [false, true]) {
        const step = await stepOfNode(node, own, record, dealing, isLate);
        const message = step.message && this.#distorted(node, step.message);
        const shown = message === undefined ? history : history.after(message);
        const isErased = own.has(`share ${name}`) && !step.disk.has(`share ${name}`);
        const isExpired = isErased && isLate && record.state === "destroyed";
        const disk = isExpired ? step.disk.with(`expired ${name}`) : step.disk;
        const text = [
          isLate && "time passes",
          isErased && `${node} erases ${name}`,
          message?.text ?? `${node} reads ${name}`,
          message !== undefined && shown === history && "which does not count",
        ];
        if (disk !== before || shown !== history) {
          const erased = isErased ? { node, name, isAfterDelay: isLate } : undefined;
          steps.push({
            text: text.filter(Boolean).join(", "),
            disk,
            shown,
            erased,
            isDue: !isLate,
          });
        }
        if (!step.hasReadClock || (state === "proposed" && this.#scenario.fails !== true)) break;
      }
    }
    for (const name of before.all("share")) {
      if (this.#scenario.alsoErases?.(record, name, before) !== true) continue;
      const [text, erased] = [`${node} erases ${name}`, { node, name, isAfterDelay: false }];
      steps.push({ text, erased, shown: history, disk: before.without(`share ${name}`) });
    }
    return steps;
  }

  #distorted(node: string, message: Message): Message {
    const { distorts } = this.#scenario;
    return distorts === undefined
      ? message
      : messageOf(node, { ...distorts(message.events[0]!.body) });
  }

  /** The messages of the client and the attacker, and replays. */
  *#publications(state: State): Iterable<Step> {
    const { shown, hidden, isRolledBack } = state;
    const messages = this.#remembered(`${shown.id}`, () => [
      ...decisionsOn(shown.record, this.#scenario.fails === true),
      ...(this.#scenario.destroys === true ? [destructionOrRevival(shown.record)] : []),
      ...dealingsOf(shown.record).flatMap((dealing) => this.#attacksOn(dealing)),
    ]).filter((one) => shown.after(one) !== shown);
    this.#messages.set(`${shown.id}`, messages);
    for (const one of [...messages, ...claims(state)])
      yield { text: one.text, next: { ...state, shown: shown.after(one) } };
    for (const one of (isRolledBack && hidden?.messages) || []) {
      if (shown.after(one) !== shown)
        yield { text: `NATS replays: ${one.text}`, next: { ...state, shown: shown.after(one) } };
    }
  }

  /** Every acceptance, rejection, confirmation, proof and receipt that the attacker can sign, under every wire name. */
  #attacksOn(dealing: DealingRecord): Message[] {
    const { compromised, impersonated, threshold } = this.#scenario;
    return dealing.parties.flatMap((node, i) => {
      if (node !== compromised && node !== impersonated) return [];
      const party = i + 1;
      const knowsShare = isForgery(dealing.hash) ? party < threshold : node === compromised;
      const proofs = [invalidProof, ...(knowsShare ? [validProof(dealing, party)] : [])];
      const withProofs = proofs.map((proof) => ({ proof }));
      return Object.entries(keyEventTypes).flatMap(([type, [kind, step]]) => {
        const fields: Record<string, object[]> = {
          accept: [{}],
          reject: [{ reason: "forged" }],
          confirm: kind === "joint" ? withProofs : [{}],
          prove: withProofs,
          erase: [kind === "joint" ? { holds: [] } : {}],
        };
        return (fields[step] ?? []).map((more) =>
          messageOf(`the attacker as ${node}`, {
            type,
            proposal: dealing.hash,
            node,
            party,
            ...more,
          }),
        );
      });
    });
  }

  *#nextChange(state: State): Iterable<Step> {
    const { shown, dealings } = state;
    const change = this.#scenario.changes[dealings.length - 1];
    if (change === undefined || shown.record.state !== "active") return;
    const name = `${change}-${dealings.length}`;
    const base = dealings.find((one) => one.name === shown.record.dealing.hash)!;
    if (change === "catch-up") return yield* this.#catchUps(state, name, base);
    const [isRestore, isForged] = [change.endsWith("restore"), isForgery(name)];
    const hasShares = base.parties.every(
      (node) => state.disks[node]?.has(`share ${base.name}`) ?? true,
    );
    if (!isRestore && !isForged && (base.isForged || !hasShares)) return;
    const [message] = this.#remembered(`${shown.id} ${name}`, () =>
      [changeMessage(shown.record, change, name)].filter((one) => one !== undefined),
    );
    if (message === undefined) return;
    const next = shown.after(message);
    const { parties } = dealingWith(next.record, name)!;
    // Anyone can compute k−1 shares that match a public key.
    const receivers = isForged ? parties.slice(0, this.#scenario.threshold - 1) : parties;
    const disks = mapDisks(state, (disk, node) =>
      receivers.includes(node) ? disk.with(`incoming ${name}`) : disk,
    );
    const dealt = { name, parties, base, isRestore, isForged };
    yield {
      text: message.text,
      next: { ...state, shown: next, disks, dealings: [...dealings, dealt] },
    };
  }

  /** Each request for which k nodes would deal. */
  *#catchUps(state: State, change: string, base: Dealt): Iterable<Step> {
    const { steals, alsoCovers } = this.#scenario;
    const { shown, dealings } = state;
    const { record } = shown;
    const { parties, holders, threshold } = record.dealing;
    for (const [terms, request] of catchUpRequests(record)) {
      const dealers = holders.filter((party) => {
        const disk = state.disks[parties[party - 1]!];
        if (disk === undefined) return true;
        const agrees = covers(disk, record, request) || alsoCovers?.(record, request) === true;
        return agrees && disk.has(`share ${base.name}`);
      });
      const { absent = [] } = readRequestOptions(request);
      const hasProofs = parties.every(
        (node) =>
          absent.includes(node) ||
          base.stolen?.includes(node) === true ||
          state.disks[node]?.has(`share ${base.name}`) !== false,
      );
      if (dealers.length < threshold || !hasProofs) continue;
      const name = change + terms;
      const message = catchUpMessage(record, request, name, dealers.slice(0, threshold));
      if (message === undefined) continue;
      // The attacker may also let the real nodes answer.
      const taken = [...new Set([...absent, ...(base.stolen ?? [])])];
      for (const stolen of steals === true ? [[], taken] : [[]]) {
        const disks = mapDisks(state, (disk, node) =>
          stolen.includes(node) ? disk : disk.with(`incoming ${name}`),
        );
        const truth = { isRestore: false, isForged: false, stolen, unapproved: request };
        const dealt = { name, parties: request.parties, base, ...truth };
        yield {
          text: `${message.text}, and the attacker receives for [${stolen.join()}]`,
          next: { ...state, shown: shown.after(message), disks, dealings: [...dealings, dealt] },
        };
      }
    }
  }

  *#faults(state: State): Iterable<Step> {
    const { rollback, replays, losesRecords } = this.#scenario;
    const { shown, hidden, isRolledBack, hasLostRecords } = state;
    if (rollback !== undefined && !isRolledBack) {
      if (hidden === undefined)
        yield { text: "NATS copies the history", next: { ...state, hidden: shown } };
      else if (hidden !== shown) {
        // The nodes restart, and so lose the one-time keys for shares that are on their way.
        const disks = mapDisks(state, (disk) => disk.withoutAll("incoming"));
        const histories = {
          shown: hidden.withoutMessages(),
          hidden: replays === true ? shown : undefined,
        };
        yield {
          text: "NATS rolls back",
          next: { ...state, ...histories, disks, isRolledBack: true },
        };
      }
    }
    if (losesRecords !== true || hasLostRecords) return;
    for (const [node, disk] of Object.entries(state.disks)) {
      const disks = { ...state.disks, [node]: disk.withoutAll("active", "unused") };
      yield {
        text: `${node} loses its file "active"`,
        next: { ...state, disks, hasLostRecords: true },
      };
    }
  }

  #remembered(key: string, create: () => Message[]): Message[] {
    const messages = this.#messages.get(key) ?? create();
    this.#messages.set(key, messages);
    return messages;
  }
}

/** The events with which the attacker completes a dealing in the names of the parties whose shares it has. */
function claims({ shown, dealings }: State): Message[] {
  return dealings.flatMap(({ name: proposal, stolen = [] }) => {
    const dealing = dealingWith(shown.record, proposal);
    if (dealing === undefined) return [];
    return stolen.flatMap((node) => {
      const party = dealing.parties.indexOf(node) + 1;
      return [
        { type: "joint-accepted" },
        { type: "joint-confirmed", proof: validProof(dealing, party) },
      ]
        .map((one) =>
          messageOf(`the attacker as ${node}`, Object.assign({ proposal, node, party }, one)),
        )
        .filter((one) => shown.after(one) !== shown);
    });
  });
}

function isForgery(name: string): boolean {
  return name.startsWith("forged");
}

function mapDisks({ disks }: State, map: (disk: Disk, node: string) => Disk): State["disks"] {
  return Object.fromEntries(Object.entries(disks).map(([node, disk]) => [node, map(disk, node)]));
}
