/**
 * @module Chooses the nodes to leave out of the next attempt at a joint dealing. A complaint proves nothing, but the
 * complainant or the accused is at fault.
 */
import { listParticipants } from "../../keys/joint.js";
import type { JointRecord } from "../../keys/key-record.js";

export class Disputes {
  /** Each has at least one faulty node. The likelier one comes first. */
  #sets: (readonly string[])[] = [];
  readonly #unable = new Set<string>();
  /** Nodes that have failed with no other node involved, and then got another attempt. */
  readonly #excused = new Set<string>();
  /** An excuse does not clear these, because an attempt records only its first complaint. */
  readonly #opponents = new Map<string, Set<string>>();
  readonly #quorum: number;

  /** A node in dispute with `quorum` others is at fault, unless each of them is, if only for a moment. */
  constructor(quorum: number = Infinity) {
    this.#quorum = quorum;
  }

  /** For a failure that no other node can have caused. */
  addUnable(nodes: readonly string[]): void {
    this.addFaulty(nodes);
    for (const node of nodes) this.#unable.add(node);
  }

  isUnable(node: string): boolean {
    return this.#unable.has(node);
  }

  /** Drops the disputes that involve these nodes. Returns whether there were any. */
  excuse(nodes: readonly string[]): boolean {
    const { length } = this.#sets;
    for (const [node = "", other] of this.#sets)
      if (other === undefined && nodes.includes(node)) this.#excused.add(node);
    this.#sets = this.#sets.filter((set) => !set.some((node) => nodes.includes(node)));
    for (const node of nodes) this.#unable.delete(node);
    return this.#sets.length < length;
  }

  /** For a failure that may be due to load or a restart, unless it recurs. */
  addFaulty(nodes: readonly string[]): void {
    for (const node of nodes) {
      this.addOneOf([node]);
      if (this.#excused.has(node)) this.#unable.add(node);
    }
  }

  addOneOf(nodes: readonly string[]): void {
    this.#sets.push([...new Set(nodes)]);
  }

  /** Adds the complaint with which a node has ended the attempt, if any. */
  addEnding(joint: JointRecord): void {
    if (joint.complaint === undefined) return;
    const { node, blames, isEarly } = joint.complaint;
    if (isEarly === true) this.addUnable([node]);
    else
      this.addComplaint(
        node,
        listParticipants(joint).filter((one) => blames.includes(one)),
      );
  }

  addComplaint(node: string, blames: readonly string[]): void {
    if (blames.length === 0) this.addFaulty([node]);
    for (const accused of blames) {
      this.addOneOf([accused, node]);
      if (accused === node) continue;
      this.#addOpponent(accused, node);
      this.#addOpponent(node, accused);
    }
  }

  #addOpponent(node: string, opponent: string): void {
    const opponents = this.#opponents.getOrInsert(node, new Set()).add(opponent);
    if (opponents.size >= this.#quorum) this.addUnable([node]);
  }

  /**
   * Few nodes that explain all disputes, the most involved first. A node that complains falsely is thus left out after
   * its second complaint.
   */
  get suspects(): string[] {
    const suspects: string[] = [];
    for (let open = this.#sets; ;) {
      const names = open.flat();
      const countOf = (node: string): number => names.filter((one) => one === node).length;
      const [worst] = names.toSorted((one, other) => countOf(other) - countOf(one));
      if (worst === undefined) return suspects;
      suspects.push(worst);
      open = open.filter((nodes) => !nodes.includes(worst));
    }
  }

  /** Both sides of all disputes, the suspects first. */
  get involved(): string[] {
    return [...new Set([...this.suspects, ...this.#sets.flat()])];
  }

  /** `count` of the nodes, with as few of the involved ones as possible. */
  choose(nodes: readonly string[], count: number): string[] {
    const rank = this.involved.toReversed();
    return nodes.toSorted((one, other) => rank.indexOf(one) - rank.indexOf(other)).slice(0, count);
  }
}
