/** @module Keeps `thsm key destroy` from stopping a zone. */
import type { HsmClient } from "../../client/index.js";
import { fetchReports } from "../../diagnosis/cluster/observe.js";
import { connectViewer, readMachine } from "../../diagnosis/cluster/viewer.js";
import { KeyNames } from "../../diagnosis/key-names.js";
import { HsmError } from "../../errors.js";
import type { MachineReport } from "../../streams/channels/machine-report.js";
import { toHex } from "../../util/encoding.js";

const connectMs = 10_000;

/**
 * An old report counts too, because a signer that is down needs its keys when it returns.
 * @throws HsmError `ERR_CONFLICT`
 */
export async function requireUnused(
  client: HsmClient,
  configFile: string,
  keyId: string,
): Promise<void> {
  const key = (await client.keyCatalog()).get(keyId);
  const machine = await readMachine(configFile);
  const { cluster, servers, dir } = machine;
  if (key === undefined) return;
  const viewer = await connectViewer(machine, servers, connectMs, true);
  const { isAnswered: isCurrent, reports } = await fetchReports(viewer, servers.length).finally(
    () => viewer.connection.close(),
  );
  const names = isCurrent ? KeyNames.of(reports) : await KeyNames.read(dir);
  const clients = client.clientsOf(key.token);
  const use = names.get(toHex(key.id), (name) => clients.includes(name));
  const unsure = cluster.isProduction
    ? unsureClients(clients, isCurrent ? reports : [], key.createdAt)
    : [];
  if (use === undefined && unsure.length === 0) return;
  const need = use
    ? `the signer on ${use.by} needs it as ${use.name}. Remove it from the signer`
    : `a signer may need it: ${unsure.join(", ")} has not reported all its zones since the key was made. Check thsm status`;
  const advice = isCurrent
    ? "and wait two minutes for the next report"
    : "and run thsm doctor on the NATS servers, because no agent answers";
  throw new HsmError(
    "ERR_CONFLICT",
    `key ${keyId} was not destroyed, because ${need}, ${advice}. To destroy it anyway, add --force`,
  );
}

/** The clients whose reports cannot show that a key of this age is unused. */
export function unsureClients(
  clients: readonly string[],
  reports: readonly MachineReport[],
  createdAt: string,
): string[] {
  const isWhole = ({
    zones = [],
    zoneCount,
    zonesTime = "",
    mayBeOffline,
  }: MachineReport): boolean =>
    zones.length === zoneCount && (zonesTime > createdAt || (mayBeOffline && zoneCount === 0));
  return clients.filter((name) => !reports.some((one) => one.name === name && isWhole(one)));
}
