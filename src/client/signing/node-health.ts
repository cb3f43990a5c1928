/**
 * @module How the nodes are doing, as this client sees it: heartbeats, answer times, work under
 * way. Decides whom to ask; never decides what is right.
 */
import type { NatsConnection, Subscription } from "nats";
import type { Cluster } from "../../identity/cluster.js";
import { Counts } from "../../metrics/measures.js";
import type { Heartbeat, NodeSkills, Skill } from "../../streams/beats.js";
import { Patience, waitLimitMs } from "../../util/adaptive-timeout.js";
import { listenForBeats } from "../../streams/heartbeats.js";
import type { AnswerKind } from "../../streams/shares.js";
import { Disputes, type Dispute } from "./disputes.js";

/** A node beats every second. Its silence is counted in half seconds that this process was there to listen. */
const listenMs = 500;
const silentAfter = 7;
/** Who lives is heard so soon after the first node that was: until then its silence says nothing. */
const firstBeats = 3;
/** A node announces its skills every five seconds, so all have done that this long after the first heartbeat. */
const skillsKnownAfter = 12;
/** Ten seconds later its absence is no hiccup: nobody waits long for it again. */
const goneAfter = silentAfter + 20;
/**
 * After this time half of what an answer time says is forgotten. Who is not asked gives no newer one: without
 * forgetting, a node that was slow once, while it started say, would not be asked again for as long as others are there.
 */
const halfLifeMs = 2000;
/** The weight of an answer time that comes soon after others. */
const newestWeight = 1 / 8;

const missesToTell = 3;
/**
 * Nor is a node told of before it was silent for so long: when NATS loses a server, a new leader of the node's consumer
 * and the node's next question to it take up to 15 s, in which others are served.
 */
const silenceToTellMs = 20_000;
/** Storing a request takes this long only during an outage. */
const outageMs = 3000;
const firstRestMs = 1000;
const mostRestMs = 60_000;
/** Until it is told of, a silent node is tried so often at least. */
const restBeforeToldMs = 5000;

interface NodeState {
  /** Half seconds since its newest beat. */
  silence: number;
  /** What the newest beat said. */
  boot: string;
  beat: number;
  time: string;
  /** Exponentially weighted mean of answer times, and when it was that (of the monotonic clock). */
  meanMs: number;
  learntMs: number;
  /** Inputs asked and not yet answered. */
  outstanding: number;
  /** Times in a row that it was waited for in vain, and until when (of the monotonic clock) it is not asked for that. */
  misses: number;
  restsUntilMs: number;
  /** Since when it lives and leaves what it is asked without an answer, and whether somebody has heard of that. */
  silentSinceMs: number;
  isTold: boolean;
  /** What its newest beat said of its clock, less ours, and of whether it signs. */
  clockMs: number | undefined;
  isHalted: boolean;
  /** The newest that it said of what it can do. */
  skills: NodeSkills | undefined;
  readonly answers: Counts<AnswerKind | "silence">;
}

/** A node as this client sees it, for who watches. */
export interface NodeSeen {
  readonly node: string;
  readonly isAlive: boolean;
  /** It is there, and signs nothing. */
  readonly isHalted: boolean;
  /** Its clock less ours, the way of its heartbeat included. */
  readonly clockMs: number | undefined;
  /** What it answered, and how often it was waited for in vain while others answered. */
  readonly answers: ReadonlyMap<AnswerKind | "silence", number>;
}

export class NodeHealth {
  readonly disputes: Disputes;
  readonly #states = new Map<string, NodeState>();
  readonly #patience = new Patience();
  readonly #avoided = new Set<string>();
  readonly #subscription: Subscription;
  readonly #timer: NodeJS.Timeout;
  readonly #now: () => number;
  #heardAny = false;
  /** Half seconds since the first heartbeat. */
  #listened = 0;

  constructor(
    cluster: Cluster,
    connection: Pick<NatsConnection, "subscribe">,
    now: () => number = () => performance.now(),
  ) {
    this.#now = now;
    this.disputes = new Disputes(now);
    for (const { name } of cluster.parties) {
      this.#states.set(name, {
        silence: silentAfter,
        boot: "",
        beat: -1,
        time: "",
        meanMs: 10,
        learntMs: now(),
        outstanding: 0,
        misses: 0,
        restsUntilMs: 0,
        silentSinceMs: 0,
        isTold: false,
        clockMs: undefined,
        isHalted: false,
        skills: undefined,
        answers: new Counts(),
      });
    }
    // After this process was stopped or busy, one tick has passed, whatever the clock says.
    this.#timer = setInterval(() => {
      for (const state of this.#states.values()) state.silence += 1;
      if (this.#heardAny) this.#listened += 1;
    }, listenMs);
    this.#timer.unref();
    this.#subscription = listenForBeats(
      cluster,
      connection,
      (beat) => this.#beat(beat),
      (skills) => this.#learn(skills),
    );
  }

  /** Node names, best first: alive, honest so far, quick, and not busy with our own requests. */
  rank(nodes: readonly string[]): string[] {
    const { recent } = this.disputes;
    const scores = new Map(nodes.map((node) => [node, this.#score(node, recent)]));
    return nodes.toSorted((a, b) => (scores.get(a) ?? 0) - (scores.get(b) ?? 0));
  }

  isAlive(node: string): boolean {
    const { silence = silentAfter } = this.#states.get(node) ?? {};
    // Before the first beat of anybody, silence says nothing.
    return !this.#heardAny || silence < silentAfter;
  }

  /** Alive, and neither avoided nor resting. */
  isReady(node: string): boolean {
    return !this.#avoided.has(node) && this.#isAvailable(node);
  }

  /** Whether its heartbeats explain why it does not sign: they have stopped, or they say that it has halted. */
  isOutOfService(node: string): boolean {
    return !this.isAlive(node) || this.#states.get(node)?.isHalted === true;
  }

  /** Whether all nodes that live have said so. One of an earlier version says nothing. */
  haveAll(skill: Skill): boolean {
    const there = [...this.#states.values()].filter(isHeard);
    return there.length > 0 && there.every((state) => hasSkill(state, skill));
  }

  /**
   * Whether `count` of these nodes are alive and have announced the skill, or no live node lacks it. The first condition
   * counts only after all nodes have had time to announce, so that a hostile node cannot make itself indispensable by
   * announcing first.
   */
  haveEnough(skill: Skill, nodes: readonly string[], count: number): boolean {
    if (this.haveAll(skill)) return true;
    const states = nodes.flatMap((node) => this.#states.get(node) ?? []);
    const skilled = states.filter((state) => isHeard(state) && hasSkill(state, skill));
    return this.#listened >= skillsKnownAfter && skilled.length >= count;
  }

  /** Whether the node sends heartbeats, but has not announced the skill. */
  lacks(node: string, skill: Skill): boolean {
    const state = this.#states.get(node);
    return state !== undefined && isHeard(state) && !hasSkill(state, skill);
  }

  seen(): NodeSeen[] {
    return [...this.#states].map(([node, { isHalted, clockMs, answers }]) => ({
      node,
      isAlive: this.isAlive(node),
      isHalted,
      clockMs,
      answers: answers.all,
    }));
  }

  /** Nothing was heard of the node for so long that waiting for it is of no use. */
  isGone(node: string): boolean {
    return (this.#states.get(node)?.silence ?? goneAfter) >= goneAfter;
  }

  /** Whether the time has passed by this host's clock and by the clocks of `threshold` live nodes. */
  isPast(time: string, threshold: number): boolean {
    const agreeing = [...this.#states.values()].filter(
      (state) => state.silence < silentAfter && state.time >= time,
    );
    return agreeing.length >= threshold && Date.now() >= Date.parse(time);
  }

  /** It was not waited for in vain since its last answer, and no dispute is held against it. */
  isInTime(node: string): boolean {
    return this.#states.get(node)?.misses === 0 && !this.disputes.isReported(node);
  }

  /** From now on the node is asked last, or like any other again. */
  avoid(node: string, isAvoided: boolean): void {
    if (isAvoided) this.#avoided.add(node);
    else this.#avoided.delete(node);
  }

  /** Takes note of what it has answered, in time or not. */
  said(node: string, kind: AnswerKind): void {
    this.#states.get(node)?.answers.add(kind);
  }

  asked(node: string, inputs: number): void {
    const state = this.#states.get(node);
    if (state === undefined) return;
    state.outstanding += inputs;
    // One request at a time tries whether it has recovered.
    if (state.misses > 0) state.restsUntilMs = this.#now() + restMs(state);
  }

  answered(node: string, inputs: number, elapsedMs: number): void {
    const state = this.#release(node, inputs);
    if (state === undefined) return;
    learn(state, elapsedMs, this.#now());
    state.misses = 0;
    state.restsUntilMs = 0;
    state.isTold = false;
  }

  /** An answer that became part of a signature took so long. Only such answers set the patience. */
  contributed(elapsedMs: number): void {
    this.#patience.learn(elapsedMs);
  }

  /** Records how long publishing a request took. An outage restarts each node's silence timer, because nodes must find their consumers again. */
  stored(elapsedMs: number): void {
    if (elapsedMs < outageMs) return;
    for (const state of this.#states.values()) state.silentSinceMs = this.#now();
  }

  /** The node has not answered yet, so it takes at least this long. */
  overdue(node: string, waitedMs: number): void {
    const state = this.#states.get(node);
    if (state !== undefined && waitedMs > state.meanMs) learn(state, waitedMs, this.#now());
  }

  /**
   * Nobody waits for the node's answer any more. That it took so long counts when others were served meanwhile:
   * `othersMs` ago one answered what was asked no earlier; undefined when nobody did, for then the link, the streams or
   * this process may have stood still. True when the node lives, and was waited for in vain so often in a row and for so
   * long that somebody should hear of it.
   */
  gaveUp(node: string, inputs: number, waitedMs: number, othersMs: number | undefined): boolean {
    const state = this.#release(node, inputs);
    if (state === undefined || othersMs === undefined) return false;
    const now = this.#now();
    this.overdue(node, waitedMs);
    // After a pause of everything answers come one behind the other.
    if (waitedMs < this.patienceMs || othersMs < this.patienceMs / 2) return false;
    if (state.misses === 0) state.silentSinceMs = Math.max(state.silentSinceMs, now - waitedMs);
    state.misses += 1;
    state.answers.add("silence");
    state.restsUntilMs = now + restMs(state);
    const isLong = state.misses >= missesToTell && now - state.silentSinceMs >= silenceToTellMs;
    if (!isLong || state.isTold || !this.isAlive(node)) return false;
    state.isTold = true;
    return true;
  }

  /** How long to wait for an answer before others are asked. */
  get patienceMs(): number {
    return this.#patience.ms;
  }

  /** The patience for a request that was sent when its run had so much time left. */
  patienceWithin(leftMs: number): number {
    return Math.min(this.patienceMs, waitLimitMs(leftMs));
  }

  close(): void {
    clearInterval(this.#timer);
    this.#subscription.unsubscribe();
  }

  #isAvailable(node: string): boolean {
    return this.isAlive(node) && this.#now() >= (this.#states.get(node)?.restsUntilMs ?? 0);
  }

  #score(node: string, disputes: readonly Dispute[]): number {
    const state = this.#states.get(node);
    if (state === undefined) return Number.POSITIVE_INFINITY;
    const isReady = this.#isAvailable(node);
    const disputed = disputes.filter((nodes) => nodes.includes(node)).length;
    const burden = (isReady ? 0 : 1e9) + (this.#avoided.has(node) ? 1e12 : 0) + 1e6 * disputed;
    // A little chance spreads equal nodes.
    const spread = 1 + Math.random() / 4;
    // Who has rested is tried, however long it was waited for: else nobody would ever learn that it is well again,
    // or that it is not.
    const meanMs = state.misses > 0 && isReady ? 0 : state.meanMs * freshness(state, this.#now());
    return burden + meanMs * (1 + state.outstanding) * spread;
  }

  #release(node: string, inputs: number): NodeState | undefined {
    const state = this.#states.get(node);
    if (state !== undefined) state.outstanding = Math.max(0, state.outstanding - inputs);
    return state;
  }

  #learn(skills: NodeSkills): void {
    const state = this.#states.get(skills.node);
    if (state !== undefined && skills.time > (state.skills?.time ?? "")) state.skills = skills;
  }

  #beat({ node, boot, beat, time, halted, lacks }: Heartbeat): void {
    const state = this.#states.get(node);
    if (state === undefined || lacks !== undefined) return;
    // A replayed old beat, of this boot or an earlier one, must not make a dead node look alive.
    if (state.boot === boot ? beat <= state.beat : time <= state.time) return;
    if (!this.#heardAny) {
      this.#heardAny = true;
      for (const other of this.#states.values()) other.silence = silentAfter - firstBeats;
    }
    // What it did not answer while it was away, or before it started again, is no silence of a node that lives.
    if (state.boot !== boot || state.silence >= silentAfter) state.silentSinceMs = this.#now();
    const clockMs = Date.parse(time) - Date.now();
    Object.assign(state, { boot, beat, time, silence: 0, clockMs, isHalted: halted !== undefined });
  }
}

function isHeard({ silence }: NodeState): boolean {
  return silence < silentAfter;
}

function hasSkill({ boot, skills }: NodeState, skill: Skill): boolean {
  return skills?.boot === boot && skills.skills.includes(skill);
}

/** One answer time more. It weighs the more, the older the others are. */
function learn(state: NodeState, ms: number, now: number): void {
  state.meanMs += (ms - state.meanMs) * (1 - freshness(state, now) * (1 - newestWeight));
  state.learntMs = now;
}

/** From 1, of an answer just now, down to 0. */
function freshness({ learntMs }: NodeState, now: number): number {
  return 2 ** ((learntMs - now) / halfLifeMs);
}

/** A node that did not answer rests the longer the more often that was so. */
function restMs({ misses, isTold }: NodeState): number {
  const mostMs = isTold ? mostRestMs : restBeforeToldMs;
  return Math.min(mostMs, firstRestMs * 2 ** Math.min(misses, 10));
}
