/**
 * @module Collects an audit's output: it defers findings that may be premature, applies the scope, and counts
 * by code.
 */
import { Acknowledged, findingId } from "./acknowledged.js";
import { isSettledIn } from "./earlier.js";
import type { AuditItem, AuditSummary } from "./audit-items.js";
import {
  isAbsence,
  severities,
  mayBeDueToRotation,
  toFinding,
  type FindingCode,
  type FindingFacts,
  type Lack,
} from "./findings.js";
import { isInScope, type AuditScope } from "./scope.js";
import type { Admitted } from "./admit.js";
import { Recent } from "./recent.js";
import type { SequenceCheck } from "./sequence.js";
import type { EarlierAudit, HistoryBounds, HistorySource } from "../history/sources.js";
import type { KeptStream } from "../../streams/wire/subjects.js";
import type { Trimming } from "./trimming.js";
import type { Gaps } from "./gaps.js";

/** More messages than this are never in flight at once. */
const maxDeferred = 10_000;

/** Whether any stream lacks its first entries, and whether an operator or the auditors signed for all of them. */
export type Beginning = SequenceCheck["beginning"];

export class AuditOutput {
  readonly #bounds: HistoryBounds;
  readonly #scope: AuditScope | undefined;
  readonly #acknowledged: Acknowledged;
  readonly #byCode = new Map<FindingCode, number>();
  readonly #totals = { finding: 0, note: 0 };
  readonly #recent: Recent;
  /** Findings whose missing message may have been in flight, according to the server. */
  #unsettled: FindingFacts[] = [];
  /** Findings whose missing message may have been purged by a rotation. */
  #maybePurged: FindingFacts[] = [];
  #items: AuditItem[] = [];
  #reports = 0;
  #inFlight = 0;
  #outOfScope = 0;
  #notJudged = 0;
  readonly #beginning: () => Beginning;
  readonly #trimming: Trimming;
  readonly #gaps: Gaps;
  readonly #earlier: EarlierAudit | undefined;
  /** The findings of that audit which this one has not made again, by id. */
  readonly #inherited: Map<string, FindingFacts>;

  constructor(
    { earlier, acknowledgements, isLive }: HistorySource,
    bounds: HistoryBounds,
    scope: AuditScope | undefined,
    trimming: Trimming,
    gaps: Gaps,
    beginning: () => Beginning,
  ) {
    this.#earlier = earlier;
    this.#inherited = new Map(earlier?.findings.map((one) => [findingId(one), one]));
    this.#acknowledged = new Acknowledged(acknowledgements);
    this.#recent = new Recent(isLive === true ? Date.now() : undefined);
    this.#bounds = bounds;
    this.#scope = scope;
    this.#trimming = trimming;
    this.#gaps = gaps;
    this.#beginning = beginning;
  }

  /** The number of reports, including deferred and out-of-scope ones. */
  get reports(): number {
    return this.#reports;
  }

  readonly report = (facts: FindingFacts, lack?: Lack): void => {
    const needsOthers = lack ? lack.streams.length > 0 : mayBeDueToRotation(facts.code);
    // The earlier audit has read the entries that this one leaves out, so its verdict stands.
    // A daily audit has none on a session's opening, which a narrow question always reads.
    const isJudged =
      facts.code === "AUDIT_SESSION_NOT_OPENED"
        ? this.#earlier?.findings.some(({ text }) => text === facts.text)
        : needsOthers && severities[facts.code] === "finding" && isSettledIn(this.#earlier, facts);
    if (isJudged === true) return;
    if (lack !== undefined && this.#gaps.explains(lack)) {
      this.#notJudged++;
      return;
    }
    const { code, stream, seq } = facts;
    this.#reports++;
    const bounds = stream === "THSM_DEAL" ? undefined : this.#bounds[stream];
    if (!isAbsence(code) || (seq[0] ?? 0) <= (bounds?.settled ?? 0)) {
      this.#emitUnlessPurged(facts);
      return;
    }
    this.#unsettled.push(facts);
    if (this.#unsettled.length > maxDeferred) this.#flushUnsettled(() => true);
  };

  /** Call this with every verified message. */
  see(stream: KeptStream, admitted: Admitted): void {
    this.#recent.see(stream, admitted);
  }

  /** After the last report. */
  finish(): void {
    this.#flushUnsettled(
      ({ stream, seq }) => stream === "THSM_DEAL" || (seq[0] ?? 0) <= this.#recent.settled(stream),
    );
    // The gap itself is reported, with the export that it needs. An audit with that export runs these checks.
    // Once the gap is acknowledged, skipping them would hide later findings.
    if (this.#beginning() === "let-go" && this.#totals.finding > 0)
      this.#notJudged += this.#maybePurged.length;
    else for (const facts of this.#maybePurged) this.#emit(facts);
    this.#maybePurged = [];
    for (const facts of this.#inherited.values()) this.#emit(facts);
  }

  add(item: AuditItem): void {
    this.#items.push(item);
  }

  /** The items produced since the last call. */
  takeItems(): readonly AuditItem[] {
    const items = this.#items;
    if (items.length > 0) this.#items = [];
    return items;
  }

  summary(): Pick<
    AuditSummary,
    "inFlight" | "outOfScope" | "notJudged" | "findings" | "notes" | "byCode"
  > {
    return {
      inFlight: this.#inFlight,
      outOfScope: this.#outOfScope,
      notJudged: this.#notJudged,
      findings: this.#totals.finding,
      notes: this.#totals.note,
      byCode: Object.fromEntries(this.#byCode),
    };
  }

  #emit(facts: FindingFacts): void {
    if (this.#inherited.size > 0) this.#inherited.delete(findingId(facts));
    if (!isInScope(this.#scope, facts)) {
      this.#outOfScope++;
      return;
    }
    const finding = this.#acknowledged.apply(toFinding(facts));
    this.#byCode.set(finding.code, (this.#byCode.get(finding.code) ?? 0) + 1);
    this.#totals[finding.severity]++;
    this.add({ type: "finding", finding });
  }

  /**
   * Defers a finding about a missing message if a stream lacks its first entries, because a rotation may
   * explain it.
   */
  #emitUnlessPurged(facts: FindingFacts): void {
    if (this.#beginning() === "trimmed" && this.#isDueToTrimming(facts)) {
      this.#notJudged++;
      return;
    }
    const isToWait = this.#maybePurged.length < maxDeferred && this.#beginning() !== "there";
    if (isToWait && mayBeDueToRotation(facts.code)) this.#maybePurged.push(facts);
    else this.#emit(facts);
  }

  /** An audit after trimming can be clean, so it skips less than one after a rotation, which always has a finding. */
  #isDueToTrimming({ code, stream, seq: [seq = 0] }: FindingFacts): boolean {
    if (code === "AUDIT_CHECKPOINT_WRONG_ROOT" || stream === "THSM_DEAL") return false;
    if (!mayBeDueToRotation(code) && code !== "AUDIT_REQUEST_WITHOUT_RESULT") return false;
    // Sessions and keys outlive the retention period. Only a previous audit shows which keys are new.
    const outliving =
      this.#trimming.archived("THSM_KEY") > 0 ? /^AUDIT_SESSION_/ : /^AUDIT_(SESSION|KEY)_/;
    return seq <= this.#trimming.archived(stream) || outliving.test(code);
  }

  #flushUnsettled(isSettled: (facts: FindingFacts) => boolean): void {
    const all = this.#unsettled;
    this.#unsettled = [];
    for (const facts of all) {
      if (isSettled(facts)) this.#emitUnlessPurged(facts);
      else this.#inFlight++;
    }
  }
}
