/** @module Parses the times that flags specify. */
import { HsmError } from "../errors.js";

const months = "Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec".split(" ");
const isoForm =
  /^(\d{4})-?(\d\d)-?(\d\d)(?:[T ]?(\d\d):?(\d\d)(?::?(\d\d(?:\.\d+)?))?(?: ?([+-]\d\d):?(\d\d)?)?)? ?(?:Z|UTC|GMT)?$/i;

/**
 * Takes ISO 8601, an RRSIG's digits, and the dates of mail and of `date -u`. `Date.parse` alone would guess at
 * 01/02/2027, and read 30 February as a day in March. All output is in UTC, so a time without an offset is UTC too.
 */
export function timeOf(text: string): number {
  const spaced = text.trim().replaceAll(/\s+/g, " ");
  const numeric = spaced
    .replace(/^(?:Mon|Tue|Wed|Thu|Fri|Sat|Sun),? /, "")
    .replace(/^([A-Z]\w\w) (\d\d?) (.+) (\d{4})$/, "$2 $1 $4 $3")
    .replace(/^(\d\d?) (\w{3}) (\d{4})/, (_, date: string, month: string, year: string) =>
      [year, `${months.indexOf(month) + 1}`.padStart(2, "0"), date.padStart(2, "0")].join("-"),
    );
  const [, year, month, date, hour = "00", minute = "00", second = "00", offset, rest = "00"] =
    isoForm.exec(numeric) ?? [];
  const dayText = `${year}-${month}-${date}`;
  const ms = Date.parse(`${dayText}T${hour}:${minute}:${second}${offset ?? "+00"}:${rest}`);
  if (!Number.isNaN(ms) && new Date(dayText).toJSON()?.startsWith(dayText)) return ms;
  // A month's name and a time zone leave nothing to guess. The day must exist, and the year must be stated.
  const [, first, last] = /^(?:\D+ (\d\d?),? |(?:\w+,? )?(\d\d?) [A-Z])/.exec(spaced) ?? [];
  const [written = ""] =
    /\b(?:UTC?|GMT|[ECMP][SD]T)\b(?:[+-]\d{4})?| [+-]\d{4}\b/.exec(spaced) ?? [];
  const asUtc = new Date(spaced.replace(written, " UTC"));
  const hasYear = spaced.split(/[ ,]/).includes(`${asUtc.getUTCFullYear()}`);
  if (written !== "" && hasYear && asUtc.getUTCDate() === Number(first ?? last))
    return Date.parse(spaced);
  throw new HsmError(
    "ERR_INVALID_ARGUMENT",
    `${JSON.stringify(text)} is not a valid time: use a date that exists, in the form 2027-03-01 or 2027-03-01T12:00 for UTC, or 2027-03-01T13:00+01:00`,
  );
}
