/** @module The roles and times that `thsm ceremony plan` takes, and the KSKs that are held elsewhere. */
import type { KeyFile } from "../../ceremony/key-file.js";
import type { Role } from "../../ceremony/plan.js";
import { statementTime } from "../../ceremony/statement-text.js";
import { statementAlgorithms } from "../../ceremony/statement.js";
import { dnskeyIn, type Dnskey } from "../../dns/dnskey.js";
import { keyRdataOf, zoneKeyOf, zoneRecords, type ZoneRecord } from "../../dns/master-file.js";
import { HsmError } from "../../errors.js";
import { decodeText, readSmallFile } from "../../util/small-file.js";
import { timeOf } from "../time.js";
import { withFileName } from "./directory.js";
import { day } from "./format.js";

/** In seconds, with the spellings of Knot and BIND. As there, a month has 30 days and a year 365. */
const units: ReadonlyMap<string, number> = new Map(
  Object.entries({
    s: 1,
    m: 60,
    mi: 60,
    h: 3600,
    d: day,
    D: day,
    w: 7 * day,
    mo: 30 * day,
    M: 30 * day,
    y: 365 * day,
    Y: 365 * day,
  }),
);

export function parseRole(text: string, start: number): Role<string> {
  const [, key = text, first = "", last = ""] = /^(.+)@(.*)\.\.(.*)$/.exec(text) ?? [];
  const from = first === "" ? -Infinity : parseTime(first, start);
  const until = last === "" ? Infinity : parseTime(last, start);
  if (from < until) return { key, from, until };
  throw refusal(`the period of ${text} is empty: write KEY@FROM..UNTIL`);
}

/** BIND counts `dnssec-ksr -e` from when it ran. The same text would mean another time here, unless the KSR begins then. */
export function parseUntil(text: string, { format, blocks, generated = NaN }: KeyFile): number {
  const start = blocks[0]?.time ?? 0;
  const until = parseTime(text, start);
  if (format === "knot" || !text.startsWith("+") || Math.abs(start - generated) < day) return until;
  throw refusal(
    `this KSR begins at ${statementTime(start)}, but dnssec-ksr counts -e from when it ran: give --until as a date, such as 2027-03-01`,
  );
}

/** Counts from the KSR and not from the clock, so that a repeated command gives the same plan. */
function parseTime(text: string, start: number): number {
  const [, count, unit = ""] = /^\+(\d{1,9})(\D+)$/.exec(text) ?? [];
  const seconds = units.get(unit);
  if (seconds !== undefined) return start + Number(count) * seconds;
  const date = text
    .replace(/^(\d{4})(\d\d)(\d\d)(\d\d)(\d\d)(\d\d)$/, "$1-$2-$3T$4:$5:$6")
    .replace(/^(\d{4})(\d\d)(\d\d)$/, "$1-$2-$3");
  // JavaScript would guess at other forms, and read 30 February as a day in March.
  const [dayText = ""] = /^\d{4}-\d\d-\d\d/.exec(date) ?? [];
  if (new Date(dayText).toJSON()?.startsWith(dayText)) return Math.floor(timeOf(date) / 1000);
  throw refusal(
    `${JSON.stringify(text)} is not a time: use the form 2027-03-01, 2027-03-01T12:00 or +30d`,
  );
}

/** Reads a file with one DNSKEY record, as from dnssec-keygen, keymgr or dig. @throws HsmError `ERR_INVALID_ARGUMENT` */
export async function readForeignKsk(path: string, zone: string): Promise<Dnskey> {
  return await withFileName(path, async () => {
    const records: ZoneRecord[] = [];
    for await (const record of zoneRecords(decodeText(await readSmallFile(path)).split("\n")))
      if (record.type === "DNSKEY") records.push(record);
    const [record] = records;
    if (record === undefined || records.length > 1)
      throw refusal(`expected one DNSKEY record, found ${records.length}`);
    if (record.owner !== zone) throw refusal(`the key is for ${record.owner}, not for ${zone}`);
    // Throws if the key has lost a line.
    zoneKeyOf(record);
    const key = dnskeyIn(keyRdataOf(record));
    if (key.flags !== 257 || keyRdataOf(record)[2] !== 3)
      throw refusal("expected a KSK, with the flags 257 and the protocol 3");
    if (statementAlgorithms.includes(key.algorithm)) return key;
    throw refusal(`the key's algorithm must be one of ${statementAlgorithms.join(", ")}`);
  });
}

function refusal(reason: string): HsmError {
  return new HsmError("ERR_INVALID_ARGUMENT", reason);
}
