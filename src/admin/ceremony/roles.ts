/** @module The roles and times that `thsm ceremony plan` takes, and the KSKs that are held elsewhere. */
import { withFileName } from "../../identity/settings-file.js";
import type { KeyFile } from "../../keys/ceremony/key-file.js";
import type { KeyRole } from "../../keys/ceremony/plan.js";
import { statementTime } from "../../keys/ceremony/statement-text.js";
import { statementAlgorithms } from "../../keys/ceremony/statement.js";
import { dnskeyIn, type Dnskey } from "../../dns/dnskey.js";
import { decodeText, readSmallFile } from "../../base/util/small-file.js";
import { dnskeysIn } from "../../dns/dnskey-file.js";
import { timeOf } from "../../base/util/time.js";
import { refuse } from "../refuse.js";
import { typedSeconds } from "../typed-duration.js";
import { day } from "./views/format.js";

export function parseRole(text: string, start: number): KeyRole<string> {
  const [, key = text, first = "", last = ""] = /^(.+)@(.*)\.\.(.*)$/.exec(text) ?? [];
  const from = first === "" ? -Infinity : parseTime(first, start);
  const until = last === "" ? Infinity : parseTime(last, start);
  if (from < until) return { key, from, until };
  return refuse(`the period of ${text} is empty: write KEY@FROM..UNTIL`);
}

/** BIND counts `dnssec-ksr -e` from when it ran. That is too surprising if the KSR begins on another day. */
export function parseUntil(text: string, { format, blocks, generated = NaN }: KeyFile): number {
  const start = blocks[0]?.time ?? 0;
  if (format === "knot" || !text.trim().startsWith("+")) return parseTime(text, start);
  // `generated` is in the name server's local time, and a deadline that is too early is the safer error.
  if (Math.abs(start - generated) < day) return parseTime(text, Math.min(start, generated));
  return refuse(
    `this KSR begins at ${statementTime(start)}, but dnssec-ksr counts -e from when it ran: give --until as a date, such as 2027-03-01`,
  );
}

/** Counts from the KSR and not from the clock, so that a repeated command gives the same plan. */
function parseTime(text: string, start: number): number {
  const [, offset] = /^\s*\+(.*)$/.exec(text) ?? [];
  if (offset === undefined) return Math.floor(timeOf(text) / 1000);
  const seconds = typedSeconds(offset);
  if (seconds !== undefined) return start + seconds;
  return refuse(`${JSON.stringify(text)} is not a time: use a number with a unit, such as +30d`);
}

/** Reads a file with one KSK, and ignores its ZSKs. @throws HsmError `ERR_INVALID_ARGUMENT` */
export async function readForeignKsk(path: string, zone: string): Promise<Dnskey> {
  return await withFileName(path, async () => {
    const keys = await dnskeysIn(decodeText(await readSmallFile(path)), zone);
    const ksks = keys.filter(({ flags }) => flags !== 256);
    const [ksk] = ksks;
    if (ksk === undefined || ksks.length > 1)
      refuse(`expected one KSK, found ${ksks.length}: save each in a file of its own`);
    if (ksk.owner !== zone) refuse(`the key is for ${ksk.owner}, not for ${zone}`);
    if (ksk.flags !== 257 || ksk.data[2] !== 3)
      refuse("expected a KSK, with the flags 257 and the protocol 3");
    if (statementAlgorithms.includes(ksk.algorithm)) return dnskeyIn(ksk.data);
    return refuse(`the key's algorithm must be one of ${statementAlgorithms.join(", ")}`);
  });
}
