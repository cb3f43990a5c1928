/** @module Describes the entries that a rotation purged or a receipt covers, for findings and for `thsm audit tail`. */
import type { Rotated } from "../../streams/wire/audit-events.js";
import type { Archived } from "../../streams/wire/receipt-event.js";
import { rangeOf } from "../../streams/topics/receipts.js";
import { keptStreams } from "../../streams/wire/subjects.js";

/** For example "THSM_REQ up to entry 4 (exported up to 9)". */
export function describePurge({ letGo }: Pick<Rotated, "letGo">): string {
  return letGo
    .map((cut) => {
      const [stream, purged, exported] = cut.split(" ");
      return `${stream} up to entry ${purged} (exported up to ${exported})`;
    })
    .join(", ");
}

/** For example "segment 3: THSM_REQ up to entry 9, …". */
export function describeReceipt(receipt: Archived): string {
  const ends = keptStreams.map(
    (stream) => `${stream} up to entry ${rangeOf(receipt, stream).last}`,
  );
  const diverged = receipt.diverged ? ", after the store was replaced or rolled back" : "";
  return `segment ${receipt.segment}${diverged}: ${ends.join(", ")}`;
}
