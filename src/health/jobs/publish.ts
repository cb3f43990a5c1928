/** @module Signs a machine's report, and passes it to the agents. */
import type { PeerView } from "../../knot/failover.js";
import type { MachineReport } from "../../streams/channels/machine-report.js";
import { signReport } from "../../streams/channels/signed-report.js";
import { StreamReader } from "../../streams/access/read.js";
import { publishReport, reportSubjects } from "../../streams/channels/report-relay.js";
import { fetchReports, latencyOf } from "../cluster/observe.js";
import { viewPeer } from "../cluster/peers.js";
import { View } from "../cluster/view.js";
import { connectViewer, readMachine } from "../cluster/viewer.js";
import { KeyNames } from "../key-names.js";
import { join } from "node:path";

const connectMs = 3000;

/**
 * Also saves the names of keys that the name servers have reported. For a standby, it returns its view of the other signer.
 * @throws HsmError `ERR_BROKER_UNREACHABLE`
 */
export async function publishOwnReport({
  configFile,
  report,
}: {
  readonly configFile: string;
  readonly report: MachineReport;
}): Promise<PeerView | undefined> {
  const machine = await readMachine(configFile);
  await using viewer = await connectViewer(machine, machine.servers, connectMs, true);
  const { connection, cluster, name, role, login, tls, dir } = viewer;
  const isStandby = report.zones.some((zone) => zone.role === "standby");
  const relayed = await fetchReports(viewer, isStandby ? machine.servers.length : 1);
  const reader = new StreamReader(connection);
  const answers = (role === "client" ? cluster.parties : []).map(async ({ name: node }) => {
    const ms = await latencyOf(viewer, reader, node);
    return ms === undefined || ms < 0 ? [] : [{ node, ms }];
  });
  const latencies = (await Promise.all(answers)).flat();
  Object.assign(report, { latencies });
  // Only the server's own certificate names its host.
  const files = tls && { ...tls, certFile: join(dir, "tls", "server.crt") };
  publishReport(
    connection,
    reportSubjects(name).report,
    await signReport(report, { ...login, tls: files }),
  );
  await connection.flush();
  await KeyNames.of([report, ...relayed.reports]).update(dir);
  return viewPeer(report, new View(cluster, relayed));
}
