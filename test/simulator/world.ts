/** @module One simulated cluster: its machines, its broker and its clock, and the scheduler that lets them run. */
import { describeError, HsmError } from "../../src/base/errors.js";
import type { Cluster } from "../../src/identity/cluster.js";
import type { Logger } from "../../src/base/log.js";
import type { SignedMessage, StoredMessage } from "../../src/streams/wire/envelope.js";
import { Broker } from "./broker.js";
import { SimulatedClient } from "./client.js";
import { Clock } from "./clock.js";
import { Dice } from "./dice.js";
import type { Disk } from "./disk.js";
import { Invariants } from "./invariants.js";
import { checkEnvelope, checkSubShare } from "./joint-invariants.js";
import { Ledger } from "./ledger.js";
import { bodyOf, type Body } from "./members.js";
import { SimulatedNode } from "./node.js";
import type { Invariant, Surroundings } from "./surroundings.js";
import { Protections } from "./protections.js";
import { RosterLedger } from "./roster-ledger.js";
import { GuardLedger } from "./guard-ledger.js";

export interface Setup {
  readonly nodes: number;
  readonly threshold: number;
  /** The last so many nodes belong to the attacker. They run the product, and the attacker speaks in their names too. */
  readonly hostileNodes: number;
  /** The attacker has a copy of bob's identity. */
  readonly isBobStolen: boolean;
  readonly destroyDelaySeconds: number;
  readonly snapshotInterval?: number;
  /** Each tick includes the job that keeps the inventory. Its writes would shift the crashes of the seeds that have found defects. */
  readonly checksState?: boolean;
  /** At first, clients generate and redeal the keys, as they do for RSA. */
  readonly usesDealers?: boolean;
  /** Its keys may get guards, and some are born locked. */
  readonly hasGuards?: boolean;
  /** The attacker has copies of the honest nodes' identity keys. `joint-invariants.ts` lists what it signs with them. */
  readonly areIdentitiesCopied?: boolean;
}

export interface Violation {
  readonly invariant: Invariant;
  readonly text: string;
}

/** A running command gets so many seconds in a row without a message before the next step begins. */
const patienceSeconds = 2;

export class World implements Surroundings {
  readonly setup: Setup;
  readonly clock: Clock = new Clock();
  readonly broker: Broker = new Broker(this.clock);
  readonly ledger: Ledger = new Ledger();
  readonly invariants: Invariants = new Invariants(this);
  readonly rosters: RosterLedger;
  readonly guards: GuardLedger | undefined;
  readonly nodes: SimulatedNode[];
  readonly honest: SimulatedNode[];
  readonly hostile: readonly SimulatedNode[];
  readonly clients: Map<string, SimulatedClient> = new Map<string, SimulatedClient>();
  /** The key ids that honest clients have used. */
  readonly protections: Protections = new Protections(this);
  readonly keyIds: string[] = [];
  readonly reached: Set<string> = new Set<string>();
  /** The clients of the token in the newest roster. */
  members: readonly string[] = ["alice", "bob"];
  /** @see Setup.usesDealers */
  usesDealers: boolean;
  /** Each step has its own, so that removing a step changes little of the others. */
  entropy: Dice = new Dice(0);
  violation: Violation | undefined;
  haveFaultsEnded = false;
  /** The attacker, if it waits for an event. */
  eavesdropper: ((body: Body, hash: string) => void) | undefined;
  readonly trace: ((line: string) => void) | undefined;

  constructor(setup: Setup, trace?: (line: string) => void) {
    this.setup = setup;
    this.trace = trace;
    this.usesDealers = setup.usesDealers ?? false;
    const names = Array.from({ length: setup.nodes }, (_, index) => `n${index + 1}`);
    this.rosters = new RosterLedger(this, names);
    this.guards = setup.hasGuards === true ? new GuardLedger(this) : undefined;
    this.nodes = names.map((name) => new SimulatedNode(this, name, this.cluster));
    this.honest = this.nodes.slice(0, setup.nodes - setup.hostileNodes);
    this.hostile = this.nodes.slice(this.honest.length);
    for (const node of this.nodes) {
      node.disk.onSharesChanged = () => this.invariants.onSharesChanged(node);
    }
  }

  get destroyDelaySeconds(): number {
    return this.setup.destroyDelaySeconds;
  }

  get checksState(): boolean {
    return this.setup.checksState === true;
  }

  get snapshotInterval(): number | undefined {
    return this.setup.snapshotInterval;
  }

  /** With the newest roster. */
  get cluster(): Cluster {
    return this.rosters.clusterAfter(this.rosters.newest);
  }

  get nodeNames(): string[] {
    return this.nodes.map(({ name }) => name);
  }

  node(name: string): SimulatedNode {
    const node = this.nodes.find((one) => one.name === name);
    if (node === undefined) throw new Error(`no node is named ${name}`);
    return node;
  }

  /** Without the retired ones. */
  serving(nodes: readonly SimulatedNode[]): SimulatedNode[] {
    return nodes.filter(({ name }) => this.rosters.of().nodes.includes(name));
  }

  diskOf(machine: string): Disk {
    return this.node(machine).disk;
  }

  /** A new honest node joins. */
  addNode(name: string): void {
    const node = new SimulatedNode(this, name, this.cluster);
    node.disk.onSharesChanged = () => this.invariants.onSharesChanged(node);
    this.nodes.push(node);
    this.honest.push(node);
    node.start();
  }

  startNode(node: SimulatedNode): void {
    for (const member of this.members) this.ledger.everMembers.add(member);
    node.start();
  }

  /** A restart ends the client's running commands. */
  startClient(name: string): SimulatedClient {
    this.clients.get(name)?.stop();
    const client = new SimulatedClient(this, name, this.rosters.clusterOf(name));
    this.clients.set(name, client);
    return client;
  }

  /** Runs a command beside the following steps. It may fail with an HsmError. */
  command(client: SimulatedClient, work: () => Promise<unknown>): void {
    client.commands++;
    void work()
      .catch((error: unknown) => {
        this.trace?.(`    ${client.name}: command failed: ${describeError(error)}`);
        if (!(error instanceof HsmError)) this.violate("defect", describeError(error));
      })
      .finally(() => client.commands--);
  }

  /** Delivers messages in at most `hops` rounds. Time passes only while a command waits. */
  async run(hops: number = Infinity): Promise<void> {
    await this.#drain();
    for (let hop = 0, idle = 0; hop < hops && this.violation === undefined; hop++) {
      if (hop > 1000) this.violate("recovery", "the members never stop talking");
      const stored = this.broker.archive.size;
      if (this.broker.deliver(this.entropy)) await this.#drain();
      else if (idle++ < patienceSeconds && this.#hasCommands) await this.tick(1000);
      else return;
      if (this.broker.archive.size > stored) idle = 0;
    }
  }

  /** Lets time pass, and has each node do its periodic work once. */
  async tick(ms: number): Promise<void> {
    this.clock.jump(ms);
    await this.#drain();
    const trusting = this.honest.filter((node) => node.isResponsive && node.trustsHistory);
    const newest = trusting.map((node) => [node, node.link?.read.at(-1)] as const);
    for (const node of this.entropy.shuffled(this.nodes)) node.tick();
    await this.#drain();
    for (const [node, message] of newest) {
      if (!node.isResponsive || !node.trustsHistory) continue;
      node.disk.flush();
      this.ledger.of(node.name).known = message;
    }
  }

  onSigned(message: SignedMessage, isForged = false): void {
    const body = bodyOf(message);
    const about = `${body.key.slice(0, 4)}/${(body.proposal ?? "").slice(0, 6)}`;
    this.trace?.(
      `    ${body.node ?? body.client} signs ${body.type} ${about} = ${message.hash.slice(0, 6)} ${body.reason ?? ""}`,
    );
    this.ledger.signed(message);
    this.rosters.onSigned(message.hash, body);
    this.eavesdropper?.(body, message.hash);
    if (isForged) return;
    if (body.type === "joint-confirmed") this.ledger.proved(body.node ?? "", body.proposal);
    const node = this.honest.find(({ name }) => name === body.node);
    if (node === undefined) return;
    this.invariants.onReport(node, body);
    this.guards?.onReport(node, body);
  }

  onRead(node: string, message: StoredMessage): void {
    if (this.honest.some(({ name }) => name === node)) this.ledger.read(message);
  }

  onSent(sender: string, subject: string, payload: Uint8Array): void {
    const node = this.honest.find(({ name }) => name === sender);
    if (node === undefined) return;
    const body = bodyOf({ payload });
    const isSubShare = !subject.startsWith("thsm.v1.beat.");
    this.guards?.onSent(node, body, isSubShare);
    if (isSubShare) checkSubShare(this, node, body);
    else if (body.joint === undefined) this.invariants.onRelease(node, body);
    else checkEnvelope(this, node, body);
  }

  reach(state: string): void {
    this.reached.add(state);
  }

  violate(invariant: Invariant, text: string): void {
    this.trace?.(`    VIOLATION of ${invariant}: ${text}`);
    this.violation ??= { invariant, text };
  }

  logOf(member: string): Logger {
    const write = ({
      event,
      ...facts
    }: {
      event?: string;
      error?: unknown;
      seq?: number;
    }): void => {
      if (event !== "key-event") this.trace?.(`    ${member}: ${event} ${JSON.stringify(facts)}`);
      // A node can store two guards before it next waits.
      if (event === "guard-stored") this.guards?.check();
      if (event === "snapshot-loaded") this.node(member).onSnapshotRestored(facts.seq!);
      if (event === "history-broken") this.reach("a node refuses the history");
      // The product logs the exceptions of its background work and carries on.
      if (typeof facts.error === "string" && !/\(ERR_\w+\)$/.test(facts.error)) {
        this.violate("defect", `${member}: ${event}: ${facts.error}`);
      }
    };
    const log: Logger = { debug: write, info: write, warn: write, error: write, child: () => log };
    return log;
  }

  get #hasCommands(): boolean {
    return [...this.clients.values()].some(({ commands }) => commands > 0);
  }

  /** All simulated I/O is promises, so one turn of the event loop runs every process until it waits. */
  async #drain(): Promise<void> {
    await new Promise((resolve) => setImmediate(resolve));
    this.invariants.check();
    this.guards?.check();
  }
}
