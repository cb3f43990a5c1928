/** @module A zone of a machine's report, for tests that set only some of its fields. */
import type { ReportedZone } from "../../src/streams/channels/machine-report.js";

export function reportedZone(fields: Partial<ReportedZone> = {}): ReportedZone {
  const usual = { zone: "a.", token: "dns", keys: [], servers: [] };
  return { ...usual, expires: 0, margin: 0, since: 0, ...fields };
}
