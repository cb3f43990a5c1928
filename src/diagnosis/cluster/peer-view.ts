/** @module What the reports and the daemons' pulses show of the other one of two signers. Pure. */
import type { PeerView } from "../../knot/failover.js";
import type { MachineReport } from "../../streams/channels/machine-report.js";
import { ageOf, isCurrent } from "./machines.js";
import type { View } from "./view.js";

/** Undefined unless `own` is a standby's report. If several clients claim its zones, all must have failed. */
export function viewPeer(own: MachineReport, view: View): PeerView | undefined {
  const zones = new Set(own.zones.flatMap(({ zone, role }) => (role === "standby" ? zone : [])));
  const clients = view.cluster.tokensOf(own.name).flatMap((token) => token.clients);
  const shared = (report: MachineReport): MachineReport["zones"] =>
    report.zones.filter(
      ({ zone, role }) => zones.has(zone) && (role === "active" || role === "standby"),
    );
  const peers = view.reports.filter(
    (one) => one.name !== own.name && clients.includes(one.name) && shared(one).length > 0,
  );
  if (peers.length === 0) return undefined;
  const isBroken = (report: MachineReport): boolean =>
    isCurrent(report, view) &&
    (report.findings.some(({ code }) => code === "daemon-away") ||
      shared(report).every(({ cause }) => cause === "no-answer" || cause === "servfail"));
  return {
    checkedMs: view.nowMs,
    silentMs: Math.min(...peers.map(({ name }) => view.silences.get(name) ?? 0)),
    brokenMs: peers.every(isBroken) ? Math.min(...peers.map((one) => ageOf(one, view))) : undefined,
  };
}
