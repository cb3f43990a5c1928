/** @module Reads the versions of zones from zone files, transfers by dig or kdig, and the output of `kjournalprint`, in any sequence. */
import type { ZoneRecord } from "../../dns/master-file.js";
import { readZone } from "../questions/zone-file.js";

/** `whole` starts a version that lists all its records, and `change` one that continues the previous version. */
type ZoneStep = "whole" | "change" | { readonly record: ZoneRecord; readonly isRemoved: boolean };

/** Files may be concatenated without any comment between them, so a further SOA record also starts a version. @throws as `readZone` */
export async function* zoneSteps(file: string): AsyncGenerator<ZoneStep> {
  const marks: ZoneStep[] = [];
  let [form, isRemoved, hasSoa] = ["none" as "none" | "zone" | "ixfr" | "journal", false, false];
  /** The SOA record that has started the present zone file or transfer. */
  let opening: ZoneRecord | undefined;
  /** The next record shows whether this SOA record starts a zone or an incremental transfer, or ends a transfer. */
  let held: ZoneRecord | undefined;
  const onComment = (line: string): void => {
    const isWhole = line.startsWith(";; Zone-in-journal");
    if (isWhole || line.startsWith(";; Changes between zone versions")) {
      [form, held] = ["journal", undefined];
      marks.push(isWhole ? "whole" : "change");
    } else if (/^;; (Added|Removed)\b/.test(line))
      [isRemoved, hasSoa] = [line.startsWith(";; Removed"), false];
    else if (/^(; <<>> DiG|;; [AI]XFR for )/.test(line))
      [form, held, opening] = ["none", undefined, undefined];
  };
  for await (const record of readZone(file, onComment)) {
    yield* marks.splice(0);
    if (record.type === "TSIG" || record.type === "ANY") continue;
    const isSoa = record.type === "SOA";
    const isClosing = isSoa && isSameSoa(record, opening);
    // An incremental transfer starts with two SOA records (RFC 1995 §4). Each later one switches between removal and addition.
    if (isSoa && held === opening && record.owner === held?.owner && !isClosing)
      [form, held, isRemoved] = ["ixfr", undefined, false];
    if (isSoa && form === "ixfr" && (isRemoved || !isClosing)) {
      isRemoved = !isRemoved;
      if (isRemoved) yield "change";
    } else if (isSoa && (form === "none" || hasSoa)) {
      [form, held, opening] = ["none", record, isClosing ? undefined : record];
      continue;
    } else if (form === "none") {
      yield "whole";
      if (held !== undefined) yield { record: held, isRemoved: false };
      [form, isRemoved, hasSoa, held] = ["zone", false, held !== undefined, undefined];
    }
    // A sorted transfer has both of its SOA records in the middle.
    if (form !== "zone") hasSoa ||= isSoa;
    yield { record, isRemoved };
  }
}

export function isSameSoa(one: ZoneRecord | undefined, other: ZoneRecord | undefined): boolean {
  return one?.owner === other?.owner && one?.data.join() === other?.data.join();
}
