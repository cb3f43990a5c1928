/** @module What a node says of itself: that it has started, that it lives, what it ignored. */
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

/** Who has just come hears after so many seconds what a node can do. */
const beatsPerSkills = 5;
/** Of roll calls between two beats so many are answered; who comes later waits for beats. */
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

  /** Resolves when the stream has it, at once when nothing was ignored. */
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
    // Beside the other, for it lives.
    if (isUnheard) this.#pulse.beat({ ...conditionOf(figures), lacks: "streams" });
    if (skills.length > 0 && this.#beats++ % beatsPerSkills === 0) this.#pulse.showSkills(skills);
  }

  /** Under a server.conf that lets no node hear them, callers wait for beats. */
  answerRollCalls(): void {
    this.#options.connection.subscribe(rollCall, {
      callback: (error) => {
        if (error === null && this.#calls++ < mostCalls) this.#answer();
      },
    });
  }

  /** With a beat of a second ago or more, so that the caller knows a rate without waiting. */
  #answer(): void {
    const [earlier] = this.#lastTwo;
    const figures = this.#options.figures();
    this.#pulse.report(this.#options.health.report);
    if (earlier !== undefined) this.#pulse.send(earlier);
    if (figures.isUnheard) this.#pulse.beatBetween({ ...conditionOf(figures), lacks: "streams" });
    this.#pulse.beatBetween(conditionOf(figures));
    void this.#reportAnew();
  }

  /** The caller of a roll call may just have changed something, and listens a little longer than the answers take. */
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

/** The journal gives a message its place in the chain. */
type Unchained<T extends { n: number; prev: string }> = Omit<T, "n" | "prev">;
