/**
 * @module Exchanges round messages for a stored request over core NATS. A node that lacks some asks all
 * participants, and each relays what it has received, so a malicious node cannot send to some and withhold from
 * others. All state is in memory, and bounded.
 */
import type { Msg, NatsConnection } from "nats";
import { describeError, HsmError, RoundError } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { toBase64url } from "../../base/util/encoding.js";
import { defined } from "../../base/util/lists.js";
import type { IdentityKey } from "../../identity/identity-key.js";
import {
  maxAdaptiveTimeoutMs,
  AdaptiveTimeout,
  waitLimitMs,
} from "../../base/util/adaptive-timeout.js";
import type { SignedMessage } from "../../streams/wire/envelope.js";
import { verifySender } from "../../streams/wire/open.js";
import {
  readRoundMessage,
  signRoundMessage,
  type SignedRoundMessage,
} from "../../streams/wire/rounds.js";
import { formatSubject, parseSubject, roundMessagesTo } from "../../streams/wire/subjects.js";
import { messageHeaders, signatureOf } from "../../streams/connection/headers.js";
import { FairQuota } from "../../base/util/fair-quota.js";
import type { IgnoredMessages } from "../monitoring/ignored.js";
import { mayLogIn } from "../../identity/membership.js";

/**
 * The timeout is divided into this many intervals. After each but the last, the node asks for missing messages.
 */
const parts = 3;
/** Memory for messages that arrive before their request. One sender gets at most half of it. */
const maxBytes = 32 << 20;
/** How long messages are kept at most, for requests that have not arrived yet and for nodes that still ask. */
const keptMs = 30_000;
/** After a node was late, the next round of the same nodes waits this multiple of that node's response time. */
const lateFactor = 3;
/** Per round and requesting node, so that one node cannot use up the others' allowance. */
const maxResendRequests = 10;

interface RoundsOptions {
  readonly node: string;
  /** Identifies this run of the node. */
  readonly boot: string;
  readonly key: IdentityKey;
  readonly cluster: Cluster;
  readonly connection: Pick<NatsConnection, "publish" | "subscribe">;
  readonly ignored: IgnoredMessages;
}

export interface RoundCall {
  /** Hash of the stored request. */
  readonly request: string;
  /** The participants: party → node, in party order. */
  readonly nodes: ReadonlyMap<number, string>;
  /** This node's values, one per input. */
  readonly words: readonly Uint8Array[];
  /** How many nodes' messages suffice if the others are late. */
  readonly enough: number;
  /** The request's remaining lifetime. */
  readonly leftMs: number;
}

/** Each party's message, in party order. Undefined if the party was late and is not needed. */
export type RoundMessages = readonly (SignedRoundMessage | undefined)[];

/** The state of one request's round. Times are from the monotonic clock. */
interface RoundState {
  readonly words: Map<string, SignedRoundMessage>;
  /** Sender → the quota charged for its early message. */
  readonly charged: Map<string, number>;
  /** The participants, once this node has opened the round. */
  parties: readonly string[] | undefined;
  /** When this node sent its own message, which it does only once. */
  openedMs: number | undefined;
  isFailed: boolean;
  /** The messages are dropped at `keptUntilMs`. That the round was opened is remembered until `untilMs`. */
  keptUntilMs: number;
  untilMs: number;
  readonly resendRequests: Map<string, number>;
  /** Set while `exchange` waits. */
  onMessage: (() => void) | undefined;
}

export class Rounds {
  readonly #options: RoundsOptions;
  readonly #rounds = new Map<string, RoundState>();
  readonly #quota = new FairQuota(maxBytes);
  readonly #timeout = new AdaptiveTimeout();
  /** The newest round that failed because a node was late: its nodes, and how long that node took. */
  #late = { nodes: "", tookMs: 0, untilMs: 0 };

  constructor(options: RoundsOptions) {
    this.#options = options;
    options.connection.subscribe(roundMessagesTo(options.node), {
      callback: (error, received) => {
        if (error === null) this.#receive(received);
      },
    });
  }

  /**
   * Sends this node's round message, and waits for those of the other parties.
   * @throws RoundError that names the parties that timed out, or if this process has already opened the round
   */
  async exchange({ request, nodes, words, enough, leftMs }: RoundCall): Promise<RoundMessages> {
    const { node, boot, key } = this.#options;
    const round = this.#ensureRound(request);
    if (round.openedMs !== undefined) {
      throw new RoundError(
        [],
        "this node has already started a round for this request: send a new request",
      );
    }
    const openedMs = performance.now();
    const keptUntilMs = openedMs + keptMs;
    const names = [...nodes.values()];
    round.parties = names;
    round.openedMs = openedMs;
    round.keptUntilMs = keptUntilMs;
    round.untilMs = Math.max(keptUntilMs, openedMs + leftMs);
    const own = signRoundMessage(key, { node, boot, request, words: words.map(toBase64url) });
    round.words.set(node, own);
    const others = names.filter((name) => name !== node);
    const broadcast = (how: "say" | "ask"): void => {
      for (const to of others) this.#send(to, own.message, how);
    };
    const wordsOf = (name: string): SignedRoundMessage | undefined => {
      const one = round.words.get(name);
      return one?.body.words.length === words.length ? one : undefined;
    };
    const received = (): SignedRoundMessage[] => defined(names.map(wordsOf));
    const waitMs = Math.min(this.waitMs(names, leftMs), leftMs);
    broadcast("say");
    for (let part = 1; received().length < nodes.size; part++) {
      if (part > 1 && received().length >= enough) break;
      if (part > parts) {
        round.isFailed = true;
        throw timeoutError(nodes, received(), waitMs);
      }
      if (part > 1) broadcast("ask");
      await waitUntil(round, () => received().length === nodes.size, waitMs / parts);
    }
    this.#timeout.learn(performance.now() - openedMs);
    // All parties have opened the round, so they stop asking soon. A busy node would waste tens of megabytes.
    if (received().length === nodes.size)
      round.keptUntilMs = performance.now() + maxAdaptiveTimeoutMs;
    const messages = names.map(wordsOf);
    // Relaying needs only the bytes. The parsed values would fill the old heap, and cause frequent full collections.
    for (const [name, { body, message }] of round.words) {
      round.words.set(name, { body: Object.assign({}, body, { words: [] }), message });
    }
    return messages;
  }

  /**
   * How long a round waits for these nodes. A client asks the same nodes again only if it has no others, and only a few
   * times. The adaptive timeout rises too slowly for that when a machine gets busy.
   */
  waitMs(nodes: Iterable<string>, leftMs: number): number {
    const late = this.#late;
    const isAgain = performance.now() < late.untilMs && late.nodes === [...nodes].join();
    const wantedMs = Math.max(this.#timeout.ms, isAgain ? lateFactor * late.tookMs : 0);
    return Math.min(wantedMs, waitLimitMs(leftMs));
  }

  /** Call this periodically. */
  forgetExpired(): void {
    const now = performance.now();
    for (const [request, round] of this.#rounds) {
      // After a long pause of this process, a round that is still in flight needs its messages, above all this node's.
      if (round.onMessage !== undefined) continue;
      if (round.keptUntilMs < now) {
        for (const [sender, size] of round.charged) this.#quota.give(sender, size);
        round.charged.clear();
        round.words.clear();
      }
      if (Math.max(round.keptUntilMs, round.untilMs) < now) this.#rounds.delete(request);
    }
  }

  #receive(received: Msg): void {
    const { ignored, cluster } = this.#options;
    try {
      const subject = parseSubject(received.subject);
      if (subject.kind !== "round") return;
      const words = readRoundMessage(received.data, signatureOf(received.headers));
      const { node, request } = words.body;
      const isNew = node !== this.#options.node && !this.#rounds.get(request)?.words.has(node);
      if (isNew) {
        const author = verifySender(cluster, words.message, words.body, "node");
        // A replaced node keeps its login while its keys move, and they may need it to sign until then.
        if (!mayLogIn(author, Date.now()))
          throw new HsmError(
            "ERR_UNKNOWN_SENDER",
            `a round message is from ${node}, which is retired`,
          );
        this.#accept(words, subject.node);
      }
      if (subject.how === "ask") this.#relayTo(subject.node, request);
    } catch (error) {
      const code = error instanceof HsmError ? error.code : "ERR_INTERNAL";
      ignored.count(code, describeError(error));
    }
  }

  /**
   * Only a node's first message for a request counts. Round messages never expire, so anyone can replay them. A
   * relayed one is therefore accepted only for a round that this node has opened. Such a round is not charged
   * to the quota, because the number of requests in progress is already limited.
   * @throws HsmError if the message is dropped
   */
  #accept(words: SignedRoundMessage, sender: string): void {
    const { body, message } = words;
    const { parties } = this.#rounds.get(body.request) ?? {};
    const isEarly = parties === undefined;
    if (isEarly ? sender !== body.node : !parties.includes(body.node)) {
      const text = `${sender} sent a round message of ${body.node} that this node does not expect`;
      throw new HsmError("ERR_INVALID_MESSAGE", text);
    }
    if (isEarly && !this.#quota.take(sender, estimateSize(message))) {
      const text = `${sender} sent too many round messages for requests that this node has not received`;
      throw new HsmError("ERR_RATE_LIMITED", text);
    }
    const round = this.#ensureRound(body.request);
    if (isEarly) round.charged.set(sender, estimateSize(message));
    round.words.set(body.node, words);
    // A late message shows how long to wait next time.
    if (round.isFailed) {
      const now = performance.now();
      const tookMs = now - (round.openedMs ?? 0);
      this.#timeout.learn(tookMs);
      this.#late = { nodes: parties?.join() ?? "", tookMs, untilMs: now + keptMs };
    }
    round.onMessage?.();
  }

  /** Relays the known messages to a node that has asked for them. */
  #relayTo(to: string, request: string): void {
    const round = this.#rounds.get(request);
    if (round === undefined || to === this.#options.node) return;
    const resendRequests = (round.resendRequests.get(to) ?? 0) + 1;
    round.resendRequests.set(to, resendRequests);
    if (resendRequests > maxResendRequests) return;
    for (const [node, { message }] of round.words) {
      if (node !== to && round.parties?.includes(node) !== false) this.#send(to, message, "say");
    }
  }

  #send(to: string, message: SignedMessage, how: "say" | "ask"): void {
    const { node, connection } = this.#options;
    const subject = formatSubject({ kind: "round", node, to, how });
    connection.publish(subject, message.payload, { headers: messageHeaders(message) });
  }

  #ensureRound(request: string): RoundState {
    let round = this.#rounds.get(request);
    if (round === undefined) {
      round = {
        words: new Map(),
        charged: new Map(),
        parties: undefined,
        openedMs: undefined,
        isFailed: false,
        keptUntilMs: performance.now() + keptMs,
        untilMs: 0,
        resendRequests: new Map(),
        onMessage: undefined,
      };
      this.#rounds.set(request, round);
    }
    return round;
  }
}

/** Estimated memory use, including the overhead, which dominates for most messages. */
function estimateSize({ payload }: SignedMessage): number {
  return payload.length + 1000;
}

/** Resolves when `isComplete` holds, or after `waitMs` at the latest. */
function waitUntil(round: RoundState, isComplete: () => boolean, waitMs: number): Promise<void> {
  return new Promise((resolve) => {
    const end = (): void => {
      clearTimeout(timer);
      round.onMessage = undefined;
      resolve();
    };
    const timer = setTimeout(end, waitMs);
    round.onMessage = () => {
      if (isComplete()) end();
    };
  });
}

function timeoutError(
  nodes: ReadonlyMap<number, string>,
  received: readonly SignedRoundMessage[],
  waitMs: number,
): RoundError {
  const senders = new Set(received.map(({ body }) => body.node));
  const missing = [...nodes].filter(([, node]) => !senders.has(node));
  const names = missing.map(([, node]) => node).join(", ");
  return new RoundError(
    missing.map(([party]) => party),
    `this node received no round message from ${names} within ${Math.round(waitMs)} ms`,
  );
}
