/**
 * @module Identifies the node that sent an invalid share. It charges at once what the answers prove, and
 * otherwise asks all nodes that answered for share proofs. Signing does not wait for the inquiry.
 */
import { randomBytes } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import { toBase64url } from "../../base/util/encoding.js";
import type { SignedMessage } from "../../streams/wire/envelope.js";
import { toleratedCompromises } from "../../keys/group-key.js";
import type { KeyRecord } from "../../keys/key-record.js";
import type { Answer } from "../signing/collector.js";
import { weigh } from "../../keys/evidence/evidence.js";
import { judge } from "../../keys/evidence/recombine.js";
import { judgeRoundMessages } from "../../keys/evidence/round-messages.js";
import { readRequest } from "../../streams/wire/open.js";
import { ascending } from "../../base/util/threshold.js";
import type { RequestFields, RequestTerms } from "../signing/work.js";
import type { Bus } from "../bus.js";

/** A signing run in which at least one share was invalid. */
export interface Incident {
  readonly record: KeyRecord;
  /** The request fields that describe the inputs. The request for share proofs repeats them. */
  readonly terms: RequestTerms;
  /** The first attempt's request id. */
  readonly rid: string;
  readonly requests: readonly SignedMessage[];
  /** The answers that contain shares. */
  readonly answers: readonly Answer[];
  /** Parties whose shares are proven invalid, with the reason. */
  readonly accused: readonly { readonly party: number; readonly reason: string }[];
  /** Parties of which at least one sent an invalid share. */
  readonly suspects: readonly number[];
}

export interface InquiryContext extends Pick<Bus, "cluster" | "keys" | "collector" | "book"> {
  readonly publish: (
    fields: RequestFields,
    deadlineMs: number,
  ) => { message: SignedMessage; stored: Promise<unknown> };
  readonly signal: AbortSignal;
}

const proofTimeoutMs = 4000;
/** How long to wait for the remaining answers to a request. */
const remainingAnswersMs = 1000;
const tickMs = 50;
const searchMs = 1000;

/** Charges the nodes that sent, or may have sent, an invalid share. */
export async function inquire(incident: Incident, context: InquiryContext): Promise<void> {
  const inquiry = new Inquiry(incident, context);
  await inquiry.run();
}

class Inquiry {
  readonly #incident: Incident;
  readonly #context: InquiryContext;
  #proofRequest: SignedMessage | undefined;
  /** The request for share proofs was stored so late that an honest node may have had no time to answer. */
  #isAskedLate = false;
  readonly #proofs = new Map<number, Answer>();
  /** Answers that arrived after the signatures were combined. */
  readonly #late: Answer[] = [];

  constructor(incident: Incident, context: InquiryContext) {
    this.#incident = incident;
    this.#context = context;
  }

  async run(): Promise<void> {
    const { accused, suspects } = this.#incident;
    const { book } = this.#context;
    const wrong = accused.map(({ party }) => this.#nodeOf(party));
    await book.during(wrong, this.#chargeAll());
    const asked = suspects.map((party) => this.#nodeOf(party));
    // An inquiry about another run may settle the question sooner.
    await Promise.allSettled(asked.flatMap((node) => book.inquiryInto(node) ?? []));
    const open = suspects.filter((party) => !this.#isKnownCulprit(party));
    if (open.length > 0) {
      const nodes = open.map((party) => this.#nodeOf(party));
      await book.during(nodes, this.#ask(open));
    }
  }

  /** Whether the party is already a culprit for this key. A known culprit is also charged with this share. */
  #isKnownCulprit(party: number): boolean {
    const { book, keys } = this.#context;
    const node = this.#nodeOf(party);
    if (book.isCulprit(node)) {
      this.#charge(
        party,
        "culprit",
        "wrong-share",
        "a known culprit sent another share that does not combine with the others",
      );
    }
    return book.isCulprit(node, toleratedCompromises(keys.key(this.#incident.record)));
  }

  async #ask(open: readonly number[]): Promise<void> {
    const key = this.#context.keys.key(this.#incident.record);
    if (key.verifyProof === undefined) {
      await this.#judgeWithoutProofs(open);
      return;
    }
    if (!(await this.#requestProofs())) return;
    const unclear: number[] = [];
    for (const party of open) if (!(await this.#tryProve(party))) unclear.push(party);
    const answered = this.#incident.answers.map(({ body }) => body.party);
    const others = answered.filter((one) => !open.includes(one));
    let isClear = unclear.length < open.length;
    if (!isClear) {
      // Nothing was proven against the suspects, so check the parties that were not suspected.
      for (const party of others) isClear = (await this.#tryProve(party)) || isClear;
    }
    // If no node sent a proof, the streams may be stalled, so silence is no evidence.
    if (this.#proofs.size === 0 || this.#isAskedLate) return;
    const silent = unclear.filter((party) => !this.#proofs.has(party));
    for (const party of silent) this.#suspect(party);
    if (isClear || silent.length > 0 || key.provesByOthers !== false) return;
    // Anyone who knows an imported key's primes can forge a proof for an invalid share. Parties that sent no
    // proof are suspected first.
    const mute = others.filter((party) => !this.#proofs.has(party));
    for (const party of mute) this.#suspect(party);
    if (mute.length > 0) return;
    for (const party of unclear) {
      const text = `node ${this.#nodeOf(party)} sent a share for an imported key that has a valid share proof but does not combine with the others`;
      this.#suspect(party, text);
    }
  }

  /** For schemes without share proofs, the answers and their round messages are the only evidence. */
  async #judgeWithoutProofs(open: readonly number[]): Promise<void> {
    const { cluster, keys } = this.#context;
    const { record, requests } = this.#incident;
    const key = keys.key(record);
    if (key.anyQuorum) for (const message of requests) await this.#awaitRemainingAnswers(message);
    let isClear = false;
    for (const party of open) isClear = (await this.#tryProve(party)) || isClear;
    if (isClear) return;
    const answers = this.#answers;
    const nodes = record.dealing.parties;
    for (const message of requests) {
      const terms = readRequest(message);
      const attempt = { request: message.hash, parties: terms.parties };
      const together = answers.flatMap(({ hash, body: { request, party, shares, heard } }) =>
        request === message.hash && shares !== undefined
          ? [{ party, shares, heard, hash, attempt }]
          : [],
      );
      for (const { party, node, guilt, text } of judgeRoundMessages(
        cluster,
        key,
        nodes,
        together,
      )) {
        this.#charge(party, "suspect", guilt, `node ${node} ${text}`);
      }
      if (!key.anyQuorum) continue;
      for (const party of judge({ key, terms, answers: together, recombine: true }).suspects) {
        const text = `node ${this.#nodeOf(party)} sent a share that is part of no valid signature, but too few other nodes answered to prove it invalid`;
        this.#charge(party, "suspect", "suspect-share", text);
      }
    }
  }

  /** Waits for the remaining answers to a request, because more answers allow more conclusions. */
  async #awaitRemainingAnswers(message: SignedMessage): Promise<void> {
    const { collector, signal } = this.#context;
    const { rid, parties } = readRequest(message);
    const missing = (): number[] =>
      parties.filter(
        (party) =>
          !this.#answers.some(({ body }) => body.request === message.hash && body.party === party),
      );
    const untilMs = Date.now() + remainingAnswersMs;
    const take = (answer: Answer): void => {
      if (answer.body.request === message.hash && missing().includes(answer.body.party)) {
        this.#late.push(answer);
      }
    };
    collector.expect(message, rid, take);
    while (missing().length > 0 && Date.now() < untilMs && !signal.aborted) {
      const fetched = missing().map((party) => collector.fetch(this.#nodeOf(party), message));
      await Promise.allSettled(fetched);
      if (missing().length > 0) await delay(tickMs);
    }
    collector.forget(message, take);
  }

  /** All answers with shares, including late ones. */
  get #answers(): readonly Answer[] {
    return [...this.#incident.answers, ...this.#late];
  }

  /**
   * Requests share proofs from all parties that answered. Returns false if the request could not be published.
   */
  async #requestProofs(): Promise<boolean> {
    const { terms, rid: of, answers } = this.#incident;
    const { collector, publish, signal } = this.#context;
    const rid = toBase64url(randomBytes(16));
    const parties = ascending(answers.map(({ body }) => body.party));
    const untilMs = Date.now() + proofTimeoutMs;
    const expires = new Date(untilMs).toISOString();
    const take = (answer: Answer): void => this.#take(answer, parties);
    try {
      const fields: RequestFields = {
        ...terms,
        kind: "explain",
        rid,
        parties,
        expires,
        attempt: 1,
        of,
      };
      const { message, stored } = publish(fields, untilMs);
      this.#proofRequest = message;
      collector.expect(message, rid, take);
      await stored;
      this.#isAskedLate = untilMs - Date.now() < proofTimeoutMs / 2;
      let searchAtMs = Date.now() + searchMs;
      while (this.#proofs.size < parties.length && Date.now() < untilMs && !signal.aborted) {
        await delay(tickMs);
        if (Date.now() < searchAtMs) continue;
        searchAtMs = Date.now() + searchMs;
        for (const party of parties) {
          if (this.#proofs.has(party)) continue;
          collector.fetch(this.#nodeOf(party), message).catch(() => undefined);
        }
      }
      return true;
    } catch {
      return false;
    } finally {
      if (this.#proofRequest !== undefined) collector.forget(this.#proofRequest, take);
    }
  }

  #take(answer: Answer, parties: readonly number[]): void {
    const { party, node, request: bound, shares } = answer.body;
    const isOurs =
      bound === this.#proofRequest?.hash && parties.includes(party) && this.#nodeOf(party) === node;
    // A refusal does not count as a share proof.
    if (isOurs && shares !== undefined && !this.#proofs.has(party)) {
      this.#proofs.set(party, answer);
    }
  }

  /** Charges the parties whose shares were proven invalid during combination. */
  async #chargeAll(): Promise<void> {
    for (const { party, reason } of this.#incident.accused) {
      // The proof fails if the key's record cannot be read. The party is then reported as a suspect.
      if (!(await this.#tryProve(party))) this.#suspect(party, reason);
    }
  }

  /** Charges the party with the smallest set of messages that proves misbehaviour. Returns false if none does. */
  async #tryProve(party: number): Promise<boolean> {
    const { cluster, keys, book } = this.#context;
    const { record, requests, rid } = this.#incident;
    const answers = this.#answers;
    const node = this.#nodeOf(party);
    const proposalAndAcceptance = await keys
      .proposalAndAcceptance(record.dealing, party)
      .catch(() => []);
    const proof = this.#proofs.get(party);
    const own = answers.filter(({ body }) => body.party === party);
    const mine = [...own, ...(proof === undefined ? [] : [proof])];
    const proofs = [...this.#proofs.values()];
    const attempts = requests.map(({ hash }) =>
      answers.filter(({ body }) => body.request === hash),
    );
    const sets = keys.key(record).mixesAttempts
      ? [own, [...mine, ...answers], [...mine, ...answers, ...proofs]]
      : [...own.map((one) => [one]), ...attempts];
    for (const used of sets) {
      const messages = withRequests(proposalAndAcceptance, [...requests, this.#proofRequest], used);
      const { guilt, text, shown, maxHostile } = weigh(cluster, node, messages);
      if (guilt === undefined) continue;
      book.charge({
        node,
        // Released clients would avoid a culprit for all keys.
        verdict: maxHostile === undefined ? "culprit" : "suspect",
        maxHostile,
        code: guilt,
        text,
        evidence: shown,
        messages,
        party,
        key: record.keyId,
        rid,
      });
      return true;
    }
    return false;
  }

  #suspect(party: number, reason?: string): void {
    const node = this.#nodeOf(party);
    const seconds = proofTimeoutMs / 1000;
    const text = `node ${node} sent a share for request ${this.#incident.rid} that does not combine with the others, and sent no share proof within ${seconds} s`;
    const code = reason === undefined ? "no-explanation" : "suspect-share";
    this.#charge(party, "suspect", code, reason ?? text);
  }

  /** Charges the party, with its own answers as evidence. */
  #charge(party: number, verdict: "culprit" | "suspect", code: string, text: string): void {
    const { record, rid } = this.#incident;
    const answers = this.#answers;
    const own = answers.filter(({ body }) => body.party === party);
    this.#context.book.charge({
      node: this.#nodeOf(party),
      verdict,
      code,
      text,
      evidence: own.map(({ hash }) => hash),
      messages: own.map(({ message }) => message),
      party,
      key: record.keyId,
      rid,
    });
  }

  #nodeOf(party: number): string {
    return this.#incident.record.dealing.parties[party - 1] ?? "";
  }
}

/** Assembles evidence: the key's record, the distinct answers, and the requests to which they are bound. */
function withRequests(
  proposalAndAcceptance: readonly SignedMessage[],
  requests: readonly (SignedMessage | undefined)[],
  answers: readonly Answer[],
): SignedMessage[] {
  const bound = new Set(answers.map(({ body }) => body.request));
  const asked = requests.flatMap((one) => (one !== undefined && bound.has(one.hash) ? [one] : []));
  const given = new Map(answers.map(({ hash, message }) => [hash, message]));
  return [...proposalAndAcceptance, ...asked, ...given.values()];
}
