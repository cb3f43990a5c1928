/** @module Checks this host, and publishes a report for each member and server on it. */
import { writeFileDurably } from "../identity/secret-file.js";
import { peerViewFile } from "../knot/failover.js";
import type { MachineReport } from "../streams/channels/machine-report.js";
import { isLasting } from "./cluster/machines.js";
import { examine } from "./host/examine.js";
import { publishOwnReport } from "./jobs/publish.js";
import { runJob } from "./jobs/run-job.js";

export interface Publication {
  readonly report: MachineReport;
  /** Why it was not published. */
  readonly error?: unknown;
}

/** The host's findings go with the first resident that can log in. `mayBeOffline` announces that no report may follow. */
export async function reportHost(
  named: readonly string[],
  mayBeOffline: boolean,
): Promise<Publication[]> {
  const run = await examine(named, {}, "report");
  // A host that goes offline cannot withdraw a finding, so it keeps only those that a person must end.
  const warnings = run.warnings.filter(
    ({ warning }) => !mayBeOffline || isLasting({ code: warning }),
  );
  const publications: Publication[] = [];
  for (const resident of run.facts.speakers) {
    const isCarrier = publications.every((one) => "error" in one);
    const found = run.facts.reportOf(resident, isCarrier ? warnings : []);
    const report = Object.assign(found, mayBeOffline && { mayBeOffline, hasOnlyKeys: true });
    try {
      const peer = await runJob(
        resident.owner,
        publishOwnReport,
        { configFile: resident.configFile, report },
        run,
      );
      publications.push({ report });
      // Without the file, the standby does not take over, and status pages.
      if (peer)
        await writeFileDurably(peerViewFile, JSON.stringify(peer), 0o644).catch(() => undefined);
    } catch (error) {
      publications.push({ report, error });
    }
  }
  return publications;
}
