/**
 * @module Joins requests, answers and results by request id. Streams may interleave in any order, so a message
 * that precedes its request waits for it. Memory is bounded as follows.
 *
 * - A complete signing stays for `heldInputs` further inputs, because another stream may lag.
 * - An incomplete one is judged as it is once `openInputs` inputs are in memory.
 * - A judged request keeps about 26 bytes. A later answer is reported as not verified, unless the request is
 * in `kept`.
 * - Up to `openInputs` inputs wait for their requests. Beyond that, the oldest are reported as having none.
 */
import type { SigningFailure, SigningResult } from "../../streams/wire/audit-events.js";
import type { SignRequest } from "../../streams/wire/requests.js";
import type { ShareMessage } from "../../streams/wire/shares.js";
import { sameTerms } from "../../keys/evidence/signing-job.js";
import { omitUndefined } from "../../base/util/defined-fields.js";
import type { Read } from "./admit.js";
import { lackAt, type Lack, type Reporter } from "./findings.js";
import type { AuditedKey, KeyHistory } from "./key-history.js";
import { markOf } from "./marks.js";
import { Settled } from "./settled.js";
import { closingFacts, requestFacts, shareFacts } from "./signing-facts.js";
import { answerFacts, checkAnswer, isComplete, slotOf } from "./signing.js";
import type { AuditedAttempt, Signing } from "./signing-record.js";
import { DeferredMessages, type Waiting } from "./waiting.js";

type RequestName = Pick<SignRequest, "client" | "rid">;

interface SigningsOptions {
  readonly keys: KeyHistory;
  readonly report: Reporter;
  /** The limit on inputs of complete signings in memory. */
  readonly heldInputs: number;
  /** The limit on inputs of all signings in memory, and separately on inputs of waiting messages. */
  readonly openInputs: number;
  /** Ids of requests that stay in memory until the end, so that late messages are included. */
  readonly kept?: ReadonlySet<string> | undefined;
  /** Receives each signing when it is final. */
  readonly onSettled: (signing: Signing) => void;
  /** Takes the failure of a request that is not stored. */
  readonly onUnstored: (failure: Read<SigningFailure>) => void;
}

export class Signings {
  readonly #options: SigningsOptions;
  /** The attempts in memory, by `nameOf`. A request that reuses an id is stored by `duplicateNameOf`. */
  readonly #attempts = new Map<string, AuditedAttempt>();
  readonly #settled = new Settled();
  /** Entries that repeat an earlier request → the tags of their parts' hashes. */
  readonly #copies = new Map<number, readonly number[]>();
  /** The last request that was read. */
  #readTo = 0;
  /** Answers that refer to entries which have not been read yet. */
  readonly #unplaced: { readonly body: ShareMessage; readonly reportMismatch: () => void }[] = [];
  readonly #waiting: DeferredMessages;
  /** Complete signings, oldest first. */
  readonly #completeQueue: Signing[] = [];
  #queuedInputs = 0;
  /** Inputs of all signings that are held. */
  #heldInputs = 0;

  constructor(options: SigningsOptions) {
    this.#options = options;
    this.#waiting = new DeferredMessages(options.openInputs);
  }

  /**
   * Takes the next entry of THSM_REQ, and returns whether it is a copy of an earlier one. A copy only allows
   * answers to refer to this entry.
   */
  takeCopy(seq: number, parts: readonly Read<SignRequest>[]): boolean {
    const isCopy = parts.some((part) => this.#isKnown(part));
    this.#readTo = Math.max(seq, this.#readTo);
    if (isCopy)
      this.#copies.set(
        seq,
        parts.map(({ message }) => markOf(message.hash)),
      );
    return isCopy;
  }

  /** Call this after the requests of an entry were taken. It takes the answers that have waited for that entry. */
  reached(seq: number): void {
    for (const one of this.#waiting.take(positionName(seq)))
      if (one.kind === "share") this.share(one);
  }

  #isKnown({ message: { hash }, body }: Read<SignRequest>): boolean {
    const { client, of } = body;
    const known = this.#attemptOf(body, hash);
    if (known !== undefined) return known.hash === hash;
    const isWaiting = of !== undefined && this.#waiting.has(nameOf({ client, rid: of }), hash);
    return isWaiting || this.#settled.isOf(body, hash);
  }

  request(read: Read<SignRequest>): void {
    const { report } = this.#options;
    const { of, kind, attempt } = read.body;
    if (this.#attempts.has(nameOf(read.body)) || this.#settled.has(read.body)) {
      report(
        requestFacts("AUDIT_REQUEST_DUPLICATE", read, "has the same id as an earlier request"),
      );
      // A node that answers it is not at fault.
      this.#begin(read, duplicateNameOf(read.body, read.message.hash));
      return;
    }
    if (kind !== "explain" && (attempt === 1) !== (of === undefined)) {
      report(
        requestFacts(
          "AUDIT_REQUEST_WRONG_ATTEMPT",
          read,
          `is attempt ${attempt} but refers to ${of === undefined ? "no earlier request" : `the earlier request ${of}`}`,
        ),
      );
    } else if (of !== undefined) {
      this.#follow(read, of);
      return;
    }
    this.#begin(read);
  }

  share(read: Read<ShareMessage>): void {
    const { keys, report } = this.#options;
    const { message, body } = read;
    const name = nameOf(body);
    const attempt = this.#attemptOf(body, body.request);
    const isExpired = body.kind === "refusal" && body.code === "ERR_EXPIRED";
    const isKnown = attempt !== undefined || this.#settled.has(body);
    const isOther = (): boolean =>
      attempt === undefined
        ? !this.#settled.isOf(body, body.request)
        : attempt.hash !== body.request;
    if (isKnown && body.reqSeq > this.#readTo && isOther()) {
      this.#wait(positionName(body.reqSeq), { kind: "share", ...read });
      return;
    }
    if (isExpired && isKnown && attempt?.seq !== body.reqSeq) {
      // A node that has forgotten its answer to the first copy refuses a later copy as expired.
      if (this.#isCopy(body)) return;
      if (body.reqSeq > this.#readTo) {
        this.#wait(positionName(body.reqSeq), { kind: "share", ...read });
        return;
      }
    }
    if (attempt === undefined) {
      if (!this.#settled.has(body)) this.#wait(name, { kind: "share", ...read });
      else if (this.#settled.takePending(body, body.party)) {
        const what = "too late for this audit to verify the shares";
        report(shareFacts("AUDIT_SHARE_NOT_JUDGED", read, what));
      } else
        report(
          shareFacts(
            "AUDIT_SHARE_NOT_ASKED",
            read,
            "after all nodes that were asked had already answered",
          ),
        );
      return;
    }
    const { signing, answered } = attempt;
    const expiredCopy = answered.get(body.node);
    if (expiredCopy === 0 || expiredCopy === body.reqSeq) {
      report(
        shareFacts("AUDIT_SHARE_DUPLICATE", read, "a second time and with a different answer"),
      );
    }
    const isUsable = checkAnswer(attempt, keys, read, report);
    if (body.request === attempt.hash) this.#checkRequestPosition(attempt, read);
    answered.set(body.node, isExpired ? body.reqSeq : 0);
    if (isUsable && body.shares !== undefined) {
      const { party, node, shares, heard, proofs } = body;
      const mixesAttempts = keys.get(body.key, body.epoch, attempt.body.dealing)?.key
        ?.mixesAttempts;
      const known = signing.answers.find(
        (answer) =>
          answer.party === party && (mixesAttempts || answer.attempt.request === attempt.hash),
      );
      if (known === undefined) {
        const { seq, hash } = message;
        const proven = omitUndefined({ proofs });
        const { parties } = attempt.body;
        const asked = { request: attempt.hash, parties };
        signing.answers.push({ party, node, shares, heard, seq, hash, attempt: asked, ...proven });
      } else if (known.shares.join() !== shares.join()) {
        report(
          shareFacts("AUDIT_SHARE_DUPLICATE", read, "with different shares for the same inputs"),
        );
      }
    }
    this.#queue(signing);
  }

  /** Whether the entry that an answer refers to is a copy of its request. */
  #isCopy({ reqSeq, request }: ShareMessage): boolean {
    return this.#copies.get(reqSeq)?.includes(markOf(request)) === true;
  }

  /** Checks that the entry which the answer refers to is the request or a copy of it. */
  #checkRequestPosition(attempt: AuditedAttempt, read: Read<ShareMessage>): void {
    const { body } = read;
    const { reqSeq } = body;
    if (reqSeq === attempt.seq || this.#isCopy(body)) return;
    const { report, openInputs } = this.#options;
    const reportMismatch = (): void => {
      const there = reqSeq <= this.#readTo ? "a different request" : "not stored";
      const what = `and referred to entry ${reqSeq} of THSM_REQ, which is ${there}`;
      report(answerFacts("AUDIT_SHARE_WRONG_REQUEST_HASH", attempt, read, what), requestOf(read));
    };
    if (reqSeq <= this.#readTo || this.#unplaced.length >= openInputs) reportMismatch();
    else this.#unplaced.push({ body, reportMismatch });
  }

  /** A result, or the failure of a request. */
  closing(read: Read<SigningResult | SigningFailure>): void {
    const { report } = this.#options;
    const { message, body } = read;
    const name = nameOf(body);
    const attempt = this.#attempts.get(name);
    if (attempt === undefined && this.#settled.has(body) && !this.#settled.close(body)) {
      const what = "too late for this audit to verify the signatures";
      report(closingFacts("AUDIT_RESULT_NOT_JUDGED", read, what));
    } else if (attempt?.signing.closing !== undefined || this.#settled.has(body)) {
      report(
        closingFacts(
          "AUDIT_RESULT_DUPLICATE",
          read,
          "but a different event had already closed that request",
        ),
      );
    } else if (attempt === undefined) this.#wait(name, { kind: "closing", ...read });
    else {
      const wrong = wrongTerms(attempt.body, body);
      if (wrong !== undefined) {
        // This event does not close the request, so a later one still can.
        report(closingFacts("AUDIT_RESULT_WRONG_TERMS", read, wrong));
        return;
      }
      const { seq, hash } = message;
      attempt.signing.closing = { seq, hash, body };
      this.#queue(attempt.signing);
    }
  }

  /** Finalises all remaining signings, and reports messages whose requests never appeared. */
  finish(): void {
    for (const { body, reportMismatch } of this.#unplaced)
      if (!this.#isCopy(body)) reportMismatch();
    const what = "but that request is not stored";
    this.#giveUp(
      this.#waiting.all().filter(({ kind }) => kind === "request"),
      what,
    );
    this.#giveUp(this.#waiting.all(), what);
    for (const { signing } of this.#attempts.values()) this.#settle(signing);
  }

  /** The attempt with this hash, or else the first with its id. */
  #attemptOf(named: RequestName, hash: string): AuditedAttempt | undefined {
    const first = this.#attempts.get(nameOf(named));
    return first?.hash === hash
      ? first
      : (this.#attempts.get(duplicateNameOf(named, hash)) ?? first);
  }

  #begin(read: Read<SignRequest>, name?: string): void {
    const { seq, time: stored } = read.message;
    const signing: Signing = {
      request: read.body,
      seq,
      stored,
      attempts: [],
      answers: [],
      queued: false,
      settled: false,
    };
    this.#join(read, signing, name);
    if (this.#isKept(signing)) return;
    this.#heldInputs += inputsOf(signing);
    this.#evict();
  }

  /** Evicts the oldest signings, so that incomplete ones (a silent node, a crashed client) cannot fill memory. */
  #evict(): void {
    for (const { signing } of this.#attempts.values()) {
      if (this.#heldInputs <= this.#options.openInputs) return;
      if (!this.#isKept(signing)) this.#settle(signing);
    }
  }

  #isKept({ request }: Signing): boolean {
    return this.#options.kept?.has(request.rid) === true;
  }

  /** Handles a request that refers to an earlier one: a further attempt, or a request for share proofs. */
  #follow(read: Read<SignRequest>, of: string): void {
    const { report } = this.#options;
    const { kind, client, session, attempt } = read.body;
    const name = nameOf({ client, rid: of });
    const first = this.#attempts.get(name);
    if (first === undefined) {
      if (!this.#settled.has({ client, rid: of })) this.#wait(name, { kind: "request", ...read });
      // Share proofs may be requested at any time.
      else if (kind === "explain") this.#begin(read);
      else {
        report(
          requestFacts(
            "AUDIT_REQUEST_WRONG_ATTEMPT",
            read,
            `is a further attempt of request ${of}, which had ended long before`,
          ),
        );
        this.#begin(read);
      }
      return;
    }
    const fits =
      sameTerms(first.body, read.body) &&
      (kind === "explain" ||
        (first.body.attempt === 1 &&
          first.body.kind === kind &&
          first.body.session === session &&
          first.signing.attempts.every(({ body }) => body.attempt !== attempt)));
    if (!fits) {
      const what = `refers to request ${of} but does not match it`;
      report(requestFacts("AUDIT_REQUEST_WRONG_ATTEMPT", read, what));
    }
    if (fits && kind !== "explain") this.#join(read, first.signing);
    else this.#begin(read);
  }

  #join({ message, body }: Read<SignRequest>, signing: Signing, name = nameOf(body)): void {
    const { seq, hash, whole, time: stored } = message;
    const seat = slotOf(message);
    const answered = new Map<string, number>();
    const attempt = { name, seq, hash, whole, body, stored, seat, signing, answered };
    signing.attempts.push(attempt);
    this.#attempts.set(name, attempt);
    for (const one of this.#waiting.take(name)) {
      if (one.kind === "request") this.request(one);
      else if (one.kind === "share") this.share(one);
      else this.closing(one);
    }
  }

  #wait(name: string, waiting: Waiting): void {
    this.#waiting.add(name, waiting);
    const what = `but that request is not stored, or is stored more than ${this.#options.openInputs} inputs later`;
    for (;;) {
      const gone = this.#waiting.takeOverflow();
      if (gone.length === 0) return;
      this.#giveUp(gone, what);
    }
  }

  /** Reports messages whose requests did not appear. */
  #giveUp(gone: readonly Waiting[], what: string): void {
    const { report, onUnstored } = this.#options;
    for (const one of gone) {
      const lack = lackAt(one.message.time, "THSM_REQ");
      if (one.kind === "share")
        report(shareFacts("AUDIT_SHARE_WITHOUT_REQUEST", one, what), requestOf(one));
      else if (one.kind === "closing") {
        const { message, body } = one;
        if (body.type === "failure") onUnstored({ message, body });
        else report(closingFacts("AUDIT_RESULT_WITHOUT_REQUEST", one, what), lack);
      } else if (!this.#attempts.has(nameOf(one.body))) {
        const first = `is a further attempt of request ${one.body.of}, ${what}`;
        report(requestFacts("AUDIT_REQUEST_WRONG_ATTEMPT", one, first), lack);
        this.#begin(one);
      }
    }
  }

  #queue(signing: Signing): void {
    if (signing.queued || this.#isKept(signing) || !this.#isComplete(signing)) return;
    signing.queued = true;
    this.#completeQueue.push(signing);
    this.#queuedInputs += inputsOf(signing);
    while (this.#queuedInputs > this.#options.heldInputs) {
      const oldest = this.#completeQueue.shift();
      if (oldest === undefined) return;
      this.#queuedInputs -= inputsOf(oldest);
      oldest.queued = false;
      // A further attempt may have made it incomplete again.
      if (!oldest.settled && this.#isComplete(oldest)) this.#settle(oldest);
    }
  }

  #isComplete(signing: Signing): boolean {
    const key = this.#keyOf(signing);
    return key !== undefined && isComplete(signing, key);
  }

  #keyOf({ request }: Signing): AuditedKey | undefined {
    return this.#options.keys.get(request.key, request.epoch, request.dealing);
  }

  #settle(signing: Signing): void {
    signing.settled = true;
    this.#heldInputs -= inputsOf(signing);
    const key = this.#keyOf(signing);
    const parties = key?.record.dealing.parties;
    for (const { name, body, hash, answered } of signing.attempts) {
      this.#attempts.delete(name);
      if (name !== nameOf(body)) continue;
      const pending = body.parties.filter((party) => !answered.has(parties?.[party - 1] ?? ""));
      this.#settled.add(body, hash, signing.closing !== undefined, pending);
    }
    this.#options.onSettled(signing);
  }
}

/** The entry that an answer names. A node that was behind refuses old requests, but gives no shares for them. */
function requestOf({ message, body: { reqSeq, shares } }: Read<ShareMessage>): Lack {
  return { ...lackAt(shares && message.time, "THSM_REQ"), after: reqSeq - 1, before: reqSeq + 1 };
}

/** The key under which messages wait for a specific entry of THSM_REQ. */
function positionName(seq: number): string {
  return `entry ${seq}`;
}

/** Includes the client, because request ids are public and another client can reuse one. */
function nameOf({ client, rid }: RequestName): string {
  return `${client}.${rid}`;
}

function duplicateNameOf(named: RequestName, hash: string): string {
  return `${nameOf(named)} ${hash}`;
}

function inputsOf({ request }: Signing): number {
  return request.inputs.length;
}

/** How a closing event differs from its request, if it does. */
function wrongTerms(
  request: SignRequest,
  body: SigningResult | SigningFailure,
): string | undefined {
  if (request.attempt !== 1) return "but it names a later attempt instead of the first";
  if (body.session !== request.session) {
    return "but in a different session than the request";
  }
  const epoch = body.type === "result" ? body.epoch : request.epoch;
  if (body.key !== request.key || epoch !== request.epoch) {
    return "but with a different key or epoch than the request";
  }
  if (body.type === "result" && body.signatures.length !== request.inputs.length) {
    return `with ${body.signatures.length} signatures for ${request.inputs.length} inputs`;
  }
  return undefined;
}
