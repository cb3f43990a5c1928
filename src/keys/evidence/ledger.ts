/**
 * @module Tracks each client's newest report on each node in THSM_AUDIT, and operators' clearances. A
 * clearance cancels only reports that are both stored and dated before it, because a NATS administrator can
 * store an old one again. A node counts as a culprit only if the evidence proves it.
 */
import { unlessRefused } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import type { BlameVerdict, Misbehaviour } from "../../streams/wire/audit-events.js";
import { unpack } from "../../streams/wire/carried.js";
import type { SignedMessage, StoredMessage } from "../../streams/wire/envelope.js";
import { readAuditEvent, verifySender } from "../../streams/wire/open.js";
import type { StreamReader } from "../../streams/access/read.js";
import { formatSubject, streamNames } from "../../streams/wire/subjects.js";
import { weigh } from "./evidence.js";

/** A report against a node that is neither withdrawn nor cleared. */
export interface OpenBlame {
  readonly node: string;
  readonly verdict: Exclude<BlameVerdict, "withdrawn">;
  /** Set if the suspect is proven to have misbehaved, provided that at most this many nodes are hostile. */
  readonly maxHostile?: number;
  readonly body: Misbehaviour;
  readonly message: StoredMessage;
  /** Entry of THSM_AUDIT. */
  readonly seq: number;
}

/**
 * After checking a client's evidence, wait this long before checking more. It doubles whenever evidence proves
 * nothing.
 */
const firstCooldownMs = 60_000;
const maxCooldownMs = 3_600_000;

type Withdrawn = Omit<OpenBlame, "verdict"> & { readonly verdict: "withdrawn" };

export class Ledger {
  readonly #cluster: Cluster;
  readonly #now: () => number;
  readonly #checksEvidence: boolean;
  /** By `client node`. Evidence is checked on the signing thread, so a client must not be able to occupy it. */
  readonly #cooldowns = new Map<string, { ms: number; untilMs: number }>();
  /** By `client node`. */
  readonly #blames = new Map<string, OpenBlame | Withdrawn>();
  /** Node → its clearances, except those superseded by one that is both stored and dated later. */
  readonly #cleared = new Map<string, { readonly seq: number; readonly ms: number }[]>();

  /** Without `checksEvidence`, the verdicts are only the clients' claims. */
  constructor(cluster: Cluster, now: () => number = Date.now, checksEvidence: boolean = true) {
    this.#checksEvidence = checksEvidence;
    this.#cluster = cluster;
    this.#now = now;
  }

  /**
   * Applies a message of a `blame` or `clear` subject, and returns its node. `isOurs` skips the cooldown.
   * @throws HsmError for a malformed message or a wrong sender
   */
  apply(message: StoredMessage, isOurs = false): string | undefined {
    const body = readAuditEvent(message);
    const { seq } = message;
    if (body?.type === "misbehaviour") {
      verifySender(this.#cluster, message, body, "client");
      const name = `${body.client} ${body.node}`;
      const known = this.#blames.get(name);
      if (known !== undefined && (known.seq >= seq || dateOf(body) < dateOf(known.body))) {
        return undefined;
      }
      // A later read picks the message up again.
      if (body.messages !== undefined && !isOurs && this.#isCoolingDown(name)) return undefined;
      this.#blames.set(name, { node: body.node, ...this.#judge(name, body), body, message, seq });
      return body.node;
    }
    if (body?.type === "node-cleared") {
      verifySender(this.#cluster, message, body, "operator");
      const ms = dateOf(body);
      const others = (this.#cleared.get(body.node) ?? []).filter(
        (one) => one.seq > seq || one.ms > ms,
      );
      this.#cleared.set(body.node, [...others, { seq, ms }]);
      return body.node;
    }
    return undefined;
  }

  /** The open reports against the node, proven ones first. */
  of(node: string): OpenBlame[] {
    const cleared = this.#cleared.get(node) ?? [];
    return [...this.#blames.values()]
      .flatMap((one) => (one.verdict === "withdrawn" ? [] : [one]))
      .filter((one) => one.node === node)
      .filter(({ seq, body }) => !cleared.some((by) => by.seq > seq && by.ms >= dateOf(body)))
      .toSorted((a, b) => (a.verdict < b.verdict ? -1 : a.verdict > b.verdict ? 1 : b.seq - a.seq));
  }

  #isCoolingDown(name: string): boolean {
    return (this.#cooldowns.get(name)?.untilMs ?? 0) > this.#now();
  }

  #judge(name: string, body: Misbehaviour): { verdict: BlameVerdict; maxHostile?: number } {
    const { verdict, code } = body;
    const claimsProof = verdict === "culprit" || (verdict === "suspect" && code === "wrong-share");
    if (!claimsProof || !this.#checksEvidence) return { verdict };
    const { guilt, maxHostile } = weigh(this.#cluster, body.node, messagesOf(body));
    if (body.messages !== undefined) {
      const before = guilt === undefined ? this.#cooldowns.get(name)?.ms : undefined;
      const ms = before === undefined ? firstCooldownMs : Math.min(maxCooldownMs, 2 * before);
      this.#cooldowns.set(name, { ms, untilMs: this.#now() + ms });
    }
    if (maxHostile !== undefined) return { verdict: "suspect", maxHostile };
    return { verdict: guilt === undefined ? "suspect" : "culprit" };
  }
}

/** The event's evidence, without malformed messages. */
export function messagesOf({ messages = [] }: Misbehaviour): SignedMessage[] {
  return messages.flatMap((one) => unlessRefused(() => unpack(one)) ?? []);
}

function dateOf({ time }: { readonly time: string }): number {
  return Date.parse(time);
}

/** All `blame` and `clear` subjects of the cluster. */
export function ledgerSubjects(cluster: Cluster): string[] {
  const of = (role: string): string[] =>
    cluster.members.filter((one) => one.role === role).map(({ name }) => name);
  return of("node").flatMap((node) => [
    ...of("client").map((client) => formatSubject({ kind: "blame", client, node })),
    ...of("operator").map((operator) => formatSubject({ kind: "clear", operator, node })),
  ]);
}

/**
 * Reads the newest message of each subject by parallel direct gets. Returns the subjects whose message is
 * invalid.
 */
export async function readLedger(
  ledger: Ledger,
  subjects: readonly string[],
  reader: StreamReader,
): Promise<string[]> {
  const junk: string[] = [];
  await Promise.all(
    subjects.map(async (subject) => {
      const entry = await reader.lastEntry(streamNames.audit, subject);
      if (entry === undefined) return;
      try {
        if ("junk" in entry) throw entry.junk;
        ledger.apply(entry.message);
      } catch {
        junk.push(subject);
      }
    }),
  );
  return junk;
}
