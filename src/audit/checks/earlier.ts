/** @module What a narrow question takes from the audit of an archive, instead of reading every archived entry. */
import type { KeptStream } from "../../streams/wire/subjects.js";
import type { HistoryBounds, HistorySource } from "../history/sources.js";
import type { Reliance } from "./audit-items.js";
import type { FindingFacts } from "./findings.js";

export function relianceOf({ earlier }: HistorySource): { earlier?: Reliance } {
  return earlier ? { earlier: { time: earlier.time, segment: earlier.segment } } : {};
}

export function formatReliance({ time, segment }: Reliance): string {
  return `Verified the archived entries that this question needs, and all entries after segment ${segment}. The rest was not read: its findings are those of the audit of ${time}.`;
}

/** Whether an audit that ended at these bounds has judged the entry that shows a finding. */
export function isSettledIn(
  audited: { readonly bounds: HistoryBounds } | undefined,
  { stream, seq: [seq = Infinity] }: FindingFacts,
): boolean {
  return stream !== "THSM_DEAL" && seq <= (audited?.bounds[stream].settled ?? -1);
}

/** Whether the entries that a narrowed source leaves out may include missing or invalid ones. */
export function hidesGaps(
  { earlier }: HistorySource,
  bounds: Pick<HistoryBounds[KeptStream], "first">,
  stream: KeptStream,
): boolean {
  const isGap = (one: FindingFacts): boolean =>
    one.gap !== undefined || (one.stream === stream && (one.client ?? one.node) === undefined);
  return earlier !== undefined && (bounds.first > 1 || earlier.findings.some(isGap));
}
