/** @module What the reports and the daemons' pulses show of the other one of two signers. Pure. */
import type { PeerView } from "../../knot/failover.js";
import type { MachineReport, ReportedZone } from "../../streams/channels/machine-report.js";
import { ageOf, isCurrent } from "./machines.js";
import { oncePerView, type View } from "./view.js";

const isPaired = ({ role }: Pick<ReportedZone, "role">): boolean =>
  role === "active" || role === "standby";

function otherClients({ name }: MachineReport, { cluster }: View): string[] {
  return cluster.tokensOf(name).flatMap(({ clients }) => clients.filter((one) => one !== name));
}

/** The other clients of its tokens that sign some of its zones, with only those zones. */
function findPeers(own: MachineReport, view: View): Map<MachineReport, ReportedZone[]> {
  const names = new Set(own.zones.filter(isPaired).map(({ zone }) => zone));
  const clients = otherClients(own, view);
  const peers = new Map<MachineReport, ReportedZone[]>();
  for (const report of view.reports.filter(({ name }) => clients.includes(name))) {
    const zones = report.zones.filter((one) => isPaired(one) && names.has(one.zone));
    if (zones.length > 0) peers.set(report, zones);
  }
  return peers;
}

function callsBroken({ findings }: MachineReport, zones: readonly ReportedZone[]): boolean {
  return (
    findings.some(({ code }) => code === "daemon-away") ||
    zones.every(({ cause }) => cause === "no-answer" || cause === "servfail")
  );
}

/** If several clients claim the zones of `own`, all must have failed. */
export function viewPeer(own: MachineReport, view: View): PeerView | undefined {
  const peers = [...findPeers(own, view)];
  // A signer can die before it has reported its first takeover. Any other client may then be that signer.
  const names = peers.length > 0 ? peers.map(([{ name }]) => name) : otherClients(own, view);
  if (names.length === 0 || !own.zones.some(isPaired)) return undefined;
  // If this host looks the same, the fault is a common one, and the signers would take turns.
  const isBroken =
    peers.length > 0 &&
    !callsBroken(own, own.zones.filter(isPaired)) &&
    peers.every(([report, zones]) => isCurrent(report, view) && callsBroken(report, zones));
  return {
    checkedMs: view.nowMs,
    silentMs: Math.min(...names.map((name) => view.silences.get(name) ?? 0)),
    brokenMs: isBroken ? Math.min(...peers.map(([report]) => ageOf(report, view))) : undefined,
  };
}

/** The signers whose failure needs nobody at once, each with the signer that is active in its place, or is about to take over. */
export const findStandIns: (view: View) => Map<string, string> = oncePerView((view) => {
  const ready = view.reports.filter(
    (report) =>
      isCurrent(report, view) && report.findings.some(({ code }) => code === "signer-down"),
  );
  return new Map(
    ready.flatMap((one) =>
      Array.from(findPeers(one, view).keys(), ({ name }) => [name, one.name] as const),
    ),
  );
});
