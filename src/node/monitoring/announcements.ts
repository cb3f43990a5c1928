/** @module Publishes a node's status: its start, its heartbeats, and the counts of ignored messages. */
import type { NodeIgnored, NodeStarted } from "../../streams/audit-events.js";
import type { SignedMessage } from "../../streams/envelope.js";
import { formatVersion } from "../../streams/fields.js";
import { formatSubject, rollCall, streamNames } from "../../streams/subjects.js";
import type { NodeFigures } from "./snapshot.js";
import type { Health } from "./health.js";
import type { IgnoredMessages } from "./ignored.js";
import type { NodeOutbox, Said } from "../storage/outbox.js";
import { Pulse, type Condition, type PulseOptions } from "./heartbeats.js";

export interface AnnouncementOptions extends PulseOptions {
  readonly outbox: NodeOutbox;
  readonly ignored: IgnoredMessages;
  readonly figures: () => NodeFigures;
  readonly health: Pick<Health, "report" | "check">;
}

/** A new subscriber learns the node's capabilities within this many heartbeats. */
const beatsPerSkills = 5;
/** Status probes answered between two heartbeats. Further callers must wait for a regular heartbeat. */
const mostCalls = 4;

export class Announcements {
  readonly #options: AnnouncementOptions;
  readonly #pulse: Pulse;
  #beats = 0;
  #calls = 0;
  #lastTwo: readonly SignedMessage[] = [];

  constructor(options: AnnouncementOptions) {
    this.#options = options;
    this.#pulse = new Pulse(options);
  }

  async sayStarted(): Promise<void> {
    const event: Unchained<NodeStarted> = {
      ...this.#head(),
      type: "node-started",
      boot: this.#options.boot,
    };
    await this.#say(event);
  }

  /** Resolves when the stream has stored the event, or at once if nothing was ignored. */
  async sayIgnored(): Promise<void> {
    const counts = this.#options.ignored.take();
    if (counts.length === 0) return;
    const event: Unchained<NodeIgnored> = { ...this.#head(), type: "ignored", counts };
    const { stored } = await this.#say(event);
    await stored;
  }

  beat(): void {
    const figures = this.#options.figures();
    const { isUnheard, skills } = figures;
    // The report is published first, so that a subscriber has it when the heartbeat arrives.
    this.#pulse.report(this.#options.health.report);
    this.#lastTwo = [...this.#lastTwo.slice(-1), this.#pulse.beat(conditionOf(figures))];
    this.#calls = 0;
    // Sent in addition to the normal heartbeat, because the node is still alive.
    if (isUnheard) this.#pulse.beat({ ...conditionOf(figures), lacks: "streams" });
    if (skills.length > 0 && this.#beats++ % beatsPerSkills === 0) this.#pulse.showSkills(skills);
  }

  /** If server.conf does not let nodes subscribe to probes, callers wait for regular heartbeats instead. */
  answerRollCalls(): void {
    this.#options.connection.subscribe(rollCall, {
      callback: (error) => {
        if (error === null && this.#calls++ < mostCalls) this.#answer();
      },
    });
  }

  /** Also resends a heartbeat that is at least a second old, so that the caller can compute a rate at once. */
  #answer(): void {
    const [earlier] = this.#lastTwo;
    const figures = this.#options.figures();
    this.#pulse.report(this.#options.health.report);
    if (earlier !== undefined) this.#pulse.send(earlier);
    if (figures.isUnheard) this.#pulse.beatBetween({ ...conditionOf(figures), lacks: "streams" });
    this.#pulse.beatBetween(conditionOf(figures));
    void this.#reportAnew();
  }

  /**
   * The caller may have just changed something, so check again. It keeps listening briefly after the replies.
   */
  async #reportAnew(): Promise<void> {
    const { health, connection } = this.#options;
    if ((await health.check()) && !connection.isClosed()) this.#pulse.report(health.report);
  }

  #say(event: Unchained<NodeStarted | NodeIgnored>): Promise<Said> {
    const { node, outbox } = this.#options;
    return outbox.say(streamNames.audit, formatSubject({ kind: "node-audit", node }), event);
  }

  #head(): { version: number; node: string; time: string } {
    const { node, now } = this.#options;
    return { version: formatVersion, node, time: new Date(now()).toISOString() };
  }
}

function conditionOf({ queued, activeKeys, software, signed, halted }: NodeFigures): Condition {
  return { queued, activeKeys, software, signed, ...(halted === undefined ? {} : { halted }) };
}

/** The journal adds the hash chain's fields. */
type Unchained<T extends { n: number; prev: string }> = Omit<T, "n" | "prev">;
