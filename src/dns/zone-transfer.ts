/** @module Notices a zone transfer that broke off, from the comments that dig and kdig write among its records. */
import { HsmError } from "../base/errors.js";

const header = /^(?:; <<>> DiG .*[ =][ai]xfr\b|;; [AI]XFR for )/i;
const failure =
  /^;;? (?:Transfer failed|communications error|connection timed out|no servers could be reached|ERROR:|WARNING: (?:response timeout|can't))/i;

/** A complete transfer ends with a second SOA record (RFC 5936, section 2.2). */
export class TransferWatch {
  #needsClosingSoa = false;
  #hasFailed = false;
  #records = 0;
  #isClosed = false;

  /** @throws HsmError as `end`, if the line begins another transfer */
  seeLine(line: string): void {
    if (!line.startsWith(";")) return;
    if (failure.test(line)) this.#hasFailed = true;
    if (!header.test(line.slice(0, 2000))) return;
    this.end();
    this.#needsClosingSoa = !line.includes("+onesoa");
    this.#records = 0;
    this.#isClosed = false;
  }

  seeRecord(type: string): void {
    // Each message of a signed transfer ends with a TSIG record, whose class ANY is parsed as its type.
    if (type === "TSIG" || type === "ANY") return;
    // Before the first record, dig may report an address that it could not reach.
    if (this.#records === 0) this.#hasFailed = false;
    this.#isClosed = type === "SOA" && this.#records > 0;
    this.#records++;
  }

  /** @throws HsmError `ERR_INVALID_ARGUMENT` */
  end(): void {
    if (!this.#hasFailed && (this.#isClosed || !this.#needsClosingSoa)) return;
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      "it holds a zone transfer that failed or broke off: transfer the zone again",
    );
  }
}
