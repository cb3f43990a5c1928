/** @module Keeps `thsm key destroy` from stopping a zone. */
import type { HsmClient } from "../../client/index.js";
import { fetchReports } from "../../diagnosis/cluster/observe.js";
import { connectViewer, readMachine } from "../../diagnosis/cluster/viewer.js";
import { KeyNames } from "../../diagnosis/key-names.js";
import { HsmError } from "../../errors.js";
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
  if (key === undefined || cluster.roster === undefined) return;
  const viewer = await connectViewer(machine, servers, connectMs, true);
  const { outcome, reports } = await fetchReports(viewer, servers.length).finally(() =>
    viewer.connection.close(),
  );
  const isCurrent = outcome === "answered";
  const names = isCurrent ? KeyNames.of(reports) : await KeyNames.read(dir);
  const use = names.get(toHex(key.id), (name) => client.clientsOf(key.token).includes(name));
  if (use === undefined && (isCurrent || !cluster.isProduction)) return;
  const need = use ? `the signer on ${use.by} needs it as ${use.name}` : "a signer may need it";
  const advice = isCurrent
    ? "Remove it from the signer, and wait two minutes for the next report"
    : "No agent answers with the signers' reports: run thsm doctor on the NATS servers";
  throw new HsmError(
    "ERR_CONFLICT",
    `key ${keyId} was not destroyed, because ${need}. ${advice}. To destroy it anyway, add --force`,
  );
}
