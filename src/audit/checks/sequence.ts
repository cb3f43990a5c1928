/**
 * @module Checks that a stream's sequence numbers have no gaps. Streams deny deletion. Entries that a rotation
 * purged are also reported, together with the export that has them.
 */
import type { Rotated } from "../../streams/wire/audit-events.js";
import type { Reporter } from "./findings.js";
import type { Gaps } from "./gaps.js";
import { without } from "./ranges.js";
import type { Trimming } from "./trimming.js";
import type { StreamBounds } from "../history/sources.js";
import type { KeptStream } from "../../streams/wire/subjects.js";

/** Omitted exports cause a few gaps, but a NATS administrator could cause millions. */
const maxGaps = 1000;

export class SequenceCheck {
  readonly #stream: KeptStream;
  readonly #last: number;
  readonly #report: Reporter;
  readonly #trimming: Trimming;
  readonly #evicted: Gaps;
  #next: number;
  /** The gaps. They are reported at the end, when all rotations are known. */
  readonly #gaps: [from: number, to: number][] = [];
  #rotated: { readonly exported: number; readonly event: Rotated } | undefined;

  constructor(
    stream: KeptStream,
    { last }: StreamBounds,
    report: Reporter,
    trimming: Trimming,
    evicted: Gaps,
    first: number,
  ) {
    this.#next = first;
    this.#evicted = evicted;
    this.#trimming = trimming;
    this.#stream = stream;
    this.#last = last;
    this.#report = report;
  }

  see(seq: number): void {
    if (seq > this.#next) {
      if (this.#gaps.length < maxGaps) this.#gaps.push([this.#next, seq - 1]);
      else this.#missing(this.#next, seq - 1);
    }
    if (seq < this.#next) {
      this.#report({
        code: "AUDIT_SEQUENCE_GAP",
        stream: this.#stream,
        seq: [seq],
        text: `${this.#stream} has a duplicate or out-of-order entry ${seq} after entry ${this.#next - 1}`,
      });
    }
    this.#next = Math.max(this.#next, seq + 1);
  }

  /** Records an operator's signed rotation. */
  rotated(event: Rotated): void {
    for (const one of event.letGo) {
      const [stream, , last] = one.split(" ");
      const exported = Number(last);
      if (stream !== this.#stream || exported < (this.#rotated?.exported ?? 0)) continue;
      this.#rotated = { exported, event };
    }
  }

  /** Whether the stream's first entries are missing, and whether receipts or a signed rotation cover all of them. */
  get beginning(): "there" | "trimmed" | "let-go" | "evicted" | "missing" {
    const [first] = this.#gaps;
    if (first?.[0] !== 1) return "there";
    if (first[1] <= this.#trimming.archived(this.#stream)) return "trimmed";
    if (without([first], this.#evicted.of(this.#stream)).length === 0) return "evicted";
    return (this.#rotated?.exported ?? 0) >= first[1] ? "let-go" : "missing";
  }

  finish(): void {
    for (const [from, to] of this.#gaps) {
      if (from === 1 && this.beginning === "trimmed") this.#trimmed(to);
      else
        this.#missing(from, to, this.#describeReceipts(from, to) ?? this.#describeExport(from, to));
    }
    if (this.#next <= this.#last) this.#missing(this.#next, this.#last);
  }

  #trimmed(to: number): void {
    const text = `${this.#stream}: entries 1 to ${to} were trimmed and are not verified; ${this.#trimming.auditors.join(", ")} signed receipts for them`;
    this.#report({ code: "AUDIT_TRIMMED", stream: this.#stream, seq: [1, to], text });
  }

  #describeReceipts(from: number, to: number): string | undefined {
    const archived = this.#trimming.archived(this.#stream);
    if (to <= archived) return ": receipts cover them; add a complete archive with --archive";
    if (from > 1 || archived === 0 || this.beginning === "let-go") return undefined;
    return `, but the receipts of the archiving auditors end at entry ${archived}`;
  }

  #describeExport(from: number, to: number): string | undefined {
    if (this.#rotated === undefined) return undefined;
    const { exported, event } = this.#rotated;
    const { operator, time, manifest } = event;
    const exports = `use --with to add all exports up to the one whose manifest.json has SHA-256 ${manifest}`;
    if (from === 1) {
      return exported < to
        ? `, but operator ${operator} had exported only up to entry ${exported} before the rotation at ${time}`
        : `: operator ${operator} purged them at ${time}; ${exports}`;
    }
    // An omitted export and a deletion leave the same kind of gap.
    return exported < to
      ? undefined
      : `: operator ${operator} recorded at ${time} that they were exported; ${exports}`;
  }

  #missing(from: number, to: number, why = ", although the stream does not allow deletion"): void {
    for (const [first, last] of without([[from, to]], this.#evicted.of(this.#stream))) {
      const which = first === last ? `entry ${first} is` : `entries ${first} to ${last} are`;
      this.#report({
        code: "AUDIT_SEQUENCE_GAP",
        stream: this.#stream,
        seq: first === last ? [first] : [first, last],
        text: `${this.#stream}: ${which} missing${why}`,
        basis: "missing",
      });
    }
  }
}
