/**
 * @module The ground truth on rosters, and the invariant **membership**. It uses none of the product's rules. The attacker
 * also owns the operator.
 *
 * - An honest member adopts a roster only if q nodes of its predecessor are hostile or have had it approved on their consoles.
 * - It adopts custodians only if that holds for every node that stays.
 * - Two honest members adopt different successors of a roster only if the broker has lied.
 * - A node reshares without an approval of the request only to apply replacements that its own administrator has approved,
 *   or to give a first share to the one node that has missed the generation of a key that is not locked.
 * - Fewer than k nodes reshare only as the survivors of holders that the roster has retired, and never change the key's terms.
 * - A node erases no share for a client that its newest roster excludes.
 * - A node announces no one-time key, accepts no share and releases none for a client that its roster does not let deal.
 * - No proposal ends as rejected unless an honest administrator has rejected it, or it needs every node.
 * - After the faults, all honest nodes have the newest roster, and a replay judges every key as a running client has.
 */
import { isDeepStrictEqual } from "node:util";
import { unlessRefused } from "../../src/base/errors.js";
import type { Cluster } from "../../src/identity/cluster.js";
import type { RosterStep } from "../../src/identity/roster.js";
import { proposalHash, type RosterChange } from "../../src/identity/roster-change.js";
import { KeyTracker } from "../../src/keys/key-tracker.js";
import type { StoredMessage } from "../../src/streams/wire/envelope.js";
import { isRejected } from "../../src/keys/roster-tracker.js";
import { majorityOf } from "../../src/base/util/threshold.js";
import type { Dealing } from "./ledger.js";
import { bodyOf, clusterOf, custodians, type Body } from "./members.js";
import type { World } from "./world.js";

/** The scheme in which (k+1)/2 shares determine a key. */
export const halfScheme = "tags-half";

export interface RosterFacts {
  readonly hash: string;
  readonly before?: RosterFacts;
  readonly nodes: readonly string[];
  /** Of the token. */
  readonly clients: readonly string[];
  /** Undefined if every client may deal. */
  readonly dealers?: readonly string[] | undefined;
  readonly change: Partial<RosterChange>;
  /** The nodes whose administrators have approved it, and those whose administrators have rejected it. */
  readonly approvers: Set<string>;
  readonly rejecters: Set<string>;
}

export class RosterLedger {
  readonly first: RosterFacts;
  readonly quorum: number;
  /** The rosters of the member that has the most. */
  newest: readonly RosterStep[] = [];
  isForked = false;
  readonly #world: World;
  readonly #facts = new Map<string, RosterFacts>();
  /** What each member has on its disk. The product writes a roster atomically, before it acts on it. */
  readonly #stored = new Map<string, readonly RosterStep[]>();
  /** By the hash of a client's event: each node's roster when it was signed. */
  readonly #signedUnder = new Map<string, Map<string, RosterFacts>>();

  constructor(world: World, nodes: readonly string[]) {
    this.#world = world;
    this.quorum = majorityOf(nodes.length);
    const { hash } = clusterOf(nodes, []).roster!;
    this.first = {
      hash,
      nodes,
      clients: world.members,
      change: {},
      approvers: new Set(),
      rejecters: new Set(),
    };
    this.#facts.set(hash, this.first);
  }

  /** The newest roster of a member, or of all. */
  of(member?: string): RosterFacts {
    const last = (member === undefined ? this.newest : this.#stored.get(member))?.at(-1);
    return last === undefined ? this.first : this.#facts.get(proposalHash(last.proposal))!;
  }

  clusterAfter(steps: readonly RosterStep[]): Cluster {
    return clusterOf(this.first.nodes, steps);
  }

  /** What a member reads at its start. */
  clusterOf(member: string): Cluster {
    const cluster = this.clusterAfter(this.#stored.get(member) ?? []);
    cluster.onRoster(() =>
      this.#adopted(
        member,
        cluster.rosters.flatMap(({ step }) => step ?? []),
      ),
    );
    return cluster;
  }

  proposed(proposal: string): RosterFacts {
    const change = JSON.parse(proposal) as Partial<RosterChange>;
    const before = this.#facts.get(change.predecessor!)!;
    const stays = (name: string): boolean => change.retire?.includes(name) !== true;
    const nodes = [...before.nodes.filter(stays), ...(change.reinstate ?? [])].map((node) =>
      node === change.replaces ? change.add![0]!.name : node,
    );
    const clients = (change.tokens?.[0]?.clients ?? before.clients).filter(stays);
    const facts = {
      hash: proposalHash(proposal),
      before,
      nodes,
      clients,
      dealers: change.anyDealer ? undefined : (change.dealers ?? before.dealers)?.filter(stays),
      change,
      approvers: new Set<string>(),
      rejecters: new Set<string>(),
    };
    this.#facts.set(facts.hash, facts);
    return facts;
  }

  /** For each position of a history, the token's clients. Undefined under roster 1, where the nodes' announcements decide. */
  clientsAlong(history: readonly StoredMessage[]): (readonly string[] | undefined)[] {
    let inForce = this.first;
    const [known, adopters] = [new Set(inForce.nodes), new Set<string>()];
    return history.map((message) => {
      const { type, node: sender = "", newest = "", proposal, approvals = [] } = bodyOf(message);
      const next = type === "roster-adopted" ? this.#facts.get(proposalHash(proposal)) : undefined;
      const signers = inForce.nodes.filter((node) =>
        approvals.some((one) => one.startsWith(`${node} `)),
      );
      if (next?.before === inForce && signers.length >= this.quorum) {
        adopters.add(sender + next.hash).add(sender + newest);
        const hasQuorum = [next, this.#facts.get(newest) ?? next].some(
          ({ nodes, hash }) =>
            nodes.filter((one) => adopters.has(one + hash)).length >= this.quorum,
        );
        if (known.has(sender) || hasQuorum) {
          inForce = next;
          for (const one of next.nodes) known.add(one);
          adopters.clear();
        }
      }
      return inForce === this.first ? undefined : inForce.clients;
    });
  }

  /** Whether the request only applies replacements that the node's administrator has approved, or only serves a latecomer. */
  covers(node: string, request: Body | undefined): boolean {
    const dealing = this.#world.ledger.dealings.get(request?.proposal ?? "");
    const base = dealing?.body;
    if (
      request === undefined ||
      base?.threshold !== request.threshold ||
      request.custodianKeys !== undefined
    )
      return false;
    if (this.#servesLatecomer(node, request, dealing!)) return true;
    if ("absent" in request) return false;
    let { parties } = base;
    return (this.#stored.get(node) ?? []).some(({ proposal }) => {
      const { change, approvers } = this.#facts.get(proposalHash(proposal))!;
      if (!approvers.has(node) || !parties.includes(change.replaces ?? "")) return false;
      parties = parties.map((one) => (one === change.replaces ? change.add![0]!.name : one));
      return parties.toSorted().join() === request.parties.toSorted().join();
    });
  }

  #servesLatecomer(node: string, request: Body, dealing: Dealing): boolean {
    const { ledger } = this.#world;
    const { hash, body, base, receivers } = dealing;
    const acceptors = [...ledger.events.values()].flatMap((one) =>
      one.type === "accepted" && one.proposal === hash ? one.node! : [],
    );
    const holders = body.joint === undefined ? acceptors : receivers;
    const missed = body.parties.filter((one) => !holders.includes(one));
    const absent: string[] = Reflect.get(request, "absent") ?? [];
    return (
      base === undefined &&
      missed.length === 1 &&
      absent.every((one) => missed.includes(one)) &&
      request.parties.toSorted().join() === body.parties.toSorted().join() &&
      !("clients" in request) &&
      body.requires?.includes("guard") !== true &&
      ![...ledger.of(node).confirmed].some(
        (one) => one.base === dealing && ledger.of(node).shares.has(one),
      )
    );
  }

  /** Whether a node may deal in this attempt, although fewer than k holders have approved it. */
  allowsSurvivors(node: string, { redeal = "", proposal }: Body): boolean {
    const { ledger } = this.#world;
    const [request, base] = [ledger.events.get(redeal), ledger.dealings.get(proposal)];
    if (request?.proposal !== proposal || base === undefined) return false;
    const { receivers, body } = base;
    const approves = (one: string): boolean =>
      ledger.of(one).approved.has(redeal) ||
      this.covers(one, request) ||
      this.#world.guards?.covers(one, request) === true;
    const count = receivers.filter(approves).length;
    return (
      Reflect.get(body, "scheme") === halfScheme &&
      2 * count > Math.max(receivers.length, body.threshold) &&
      receivers.every((one) => approves(one) || !this.of(node).nodes.includes(one)) &&
      request.threshold === body.threshold &&
      request.custodianKeys === undefined &&
      !("clients" in request)
    );
  }

  onSigned(hash: string, { client }: Body): void {
    if (client === undefined || this.#signedUnder.has(hash)) return;
    this.#signedUnder.set(hash, new Map(this.#world.nodeNames.map((one) => [one, this.of(one)])));
  }

  /** A step may be in progress when the roster changes, so each of the node's rosters since the proposal or request counts. */
  checkDealer(node: string, hash: string, step: string): void {
    const world = this.#world;
    const client = world.ledger.events.get(hash)?.client ?? "";
    const since = this.#signedUnder.get(hash)?.get(node);
    let roster: RosterFacts | undefined = this.of(node);
    while (roster?.dealers?.includes(client) === false)
      roster = roster === since ? undefined : roster.before;
    if (roster === undefined)
      world.violate("membership", `${node} ${step} for ${client}, which may not deal`);
    else if (roster.dealers !== undefined) world.reach("listed dealer served");
  }

  /** Whether one of the node's rosters since the attempt lists these custodians, with its approval or from before it joined. */
  allowsCustodians(node: string, attempt: string, keys: readonly string[]): boolean {
    const chain: RosterFacts[] = [];
    for (let one: RosterFacts | undefined = this.of(node); one; one = one.before) chain.push(one);
    const since = chain.indexOf(this.#signedUnder.get(attempt)?.get(node) ?? this.first);
    return chain.slice(0, since + 1 || undefined).some((_, index) => {
      const at = chain.findIndex(({ change }, i) => i >= index && change.custodians !== undefined);
      const listed = JSON.stringify(chain[at]?.change.custodians ?? custodians.custodians);
      const hasAgreed =
        at < 0 ||
        chain[at]!.approvers.has(node) ||
        chain.slice(at + 1).every(({ nodes }) => !nodes.includes(node));
      return hasAgreed && keys.every((key) => listed.includes(key));
    });
  }

  checkRejections(): void {
    const world = this.#world;
    for (const { keys } of world.clients.values()) {
      const { inForce, proposals } = keys.rosters;
      for (const [hash, open] of proposals) {
        if (!isRejected(inForce!, open)) continue;
        const { rejecters, change } = this.#facts.get(hash)!;
        if (world.honest.some(({ name }) => rejecters.has(name))) world.reach("roster rejected");
        else if (change.custodians === undefined)
          world.violate("membership", "hostile nodes have ended a proposal");
      }
    }
  }

  /** Call this when the faults have ended. */
  checkAgreement(): void {
    const world = this.#world;
    for (const { name } of world.honest) {
      if (this.of(name) !== this.of())
        world.violate("membership", `${name} lacks the newest roster`);
    }
    for (const { name, link, keys } of world.clients.values()) {
      const replay = new KeyTracker(this.clusterAfter(this.newest), { shrinksErased: true });
      for (const message of link.read) unlessRefused(() => replay.apply(message));
      if (!isDeepStrictEqual([...replay.all()], [...keys.select(() => true)]))
        world.violate("membership", `a replay judges the keys otherwise than ${name} has`);
    }
  }

  #adopted(member: string, steps: readonly RosterStep[]): void {
    const world = this.#world;
    this.#stored.set(member, steps);
    const { before, approvers, clients, nodes, change } = this.of(member);
    const support = before!.nodes.filter(
      (node) => approvers.has(node) || world.hostile.some(({ name }) => name === node),
    );
    const required = change.custodians ? before!.nodes.filter((node) => nodes.includes(node)) : [];
    if (support.length < this.quorum || required.some((node) => !support.includes(node)))
      world.violate(
        "membership",
        `${member} adopts a roster that only [${support.join()}] approved`,
      );
    if (steps.some(({ proposal }, at) => proposal !== (this.newest[at]?.proposal ?? proposal))) {
      this.isForked = true;
      world.reach("two rosters");
      if (!world.broker.hasLied) world.violate("membership", `${member} adopts a rival roster`);
    }
    for (const client of clients) world.ledger.everMembers.add(client);
    if (steps.length > this.newest.length) [this.newest, world.members] = [steps, clients];
    world.reach("roster adopted");
    // `thsm join` has waited for this roster.
    for (const node of nodes.filter((one) => !world.nodeNames.includes(one))) {
      this.#stored.set(node, steps);
      world.addNode(node);
    }
  }
}
