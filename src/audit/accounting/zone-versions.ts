/** @module Reads the versions of a zone from a zone file, a transfer by dig or kdig, or the output of `kjournalprint`. */
import type { ZoneRecord } from "../../dns/master-file.js";
import { readZone } from "../questions/zone-file.js";

/** `whole` starts a version that lists all its records, and `change` one that continues the previous version. */
export type ZoneStep =
  | "whole"
  | "change"
  | { readonly record: ZoneRecord; readonly isRemoved: boolean };

/** @throws as `readZone` */
export async function* zoneSteps(file: string): AsyncGenerator<ZoneStep> {
  const marks: ZoneStep[] = [];
  let [form, isRemoved, count] = ["zone" as "zone" | "ixfr" | "journal", false, 0];
  let opening: ZoneRecord | undefined;
  const onComment = (line: string): void => {
    const isWhole = line.startsWith(";; Zone-in-journal");
    if (isWhole || line.startsWith(";; Changes between zone versions")) {
      form = "journal";
      marks.push(isWhole ? "whole" : "change");
    } else if (/^;; (Added|Removed)\b/.test(line)) isRemoved = line.startsWith(";; Removed");
    else if (/^(; <<>> DiG|;; [AI]XFR for )/.test(line))
      [form, isRemoved, count] = ["zone", false, 0];
  };
  for await (const record of readZone(file, onComment)) {
    yield* marks.splice(0);
    if (record.type === "TSIG" || record.type === "ANY") continue;
    count++;
    if (form !== "journal" && count === 1) {
      opening = record;
      continue;
    }
    // An incremental transfer starts with two SOA records (RFC 1995 §4). Each later one switches between removal and addition.
    if (count === 2 && opening?.type === "SOA" && record.type === "SOA") form = "ixfr";
    else if (opening !== undefined) yield* ["whole", { record: opening, isRemoved: false }];
    opening = undefined;
    if (form === "ixfr" && record.type === "SOA") {
      isRemoved = !isRemoved;
      if (isRemoved) yield "change";
    }
    yield { record, isRemoved };
  }
}
