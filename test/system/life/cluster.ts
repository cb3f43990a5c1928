/** @module The cluster that the manual recommends, with default settings, and the failures that it tolerates. */
import { rename } from "node:fs/promises";
import { jetstreamManager } from "@nats-io/jetstream";
import { readCluster } from "../../../src/identity/cluster.js";
import { silentLogger } from "../../../src/base/log.js";
import { connectNats } from "../../../src/streams/connection/connection.js";
import { createCustodians } from "../../support/custodians.js";
import { eventually } from "../../support/eventually.js";
import { hosts, type Machines } from "../../support/joined-cluster.js";

export async function install(machines: Machines): Promise<void> {
  const custodians = await createCustodians(machines.root, ["anna", "bert"]);
  await machines.install(hosts, ["--custodians", ...custodians]);
  await machines.startArchiving();
}

export async function loseTwoNodes(machines: Machines): Promise<void> {
  await Promise.all(["n1", "n4"].map((name) => machines.crash(name)));
}

/** Two nodes, the NATS server that leads `THSM_KEY`, the auditor and the workstation. */
export async function loseAllSpares(machines: Machines): Promise<void> {
  const leader = await keyStreamLeader(machines);
  await Promise.all([
    loseTwoNodes(machines),
    machines.crash(leader),
    machines.crash("aud"),
    // The workstation runs no service, so only its files can be absent.
    rename(machines.at("admin"), machines.at("admin-off")),
  ]);
}

async function keyStreamLeader(machines: Machines): Promise<string> {
  const at = (file: string): string => machines.at("aud", file);
  const connection = await connectNats({
    servers: (await readCluster(at("cluster.toml"))).servers,
    name: "aud",
    loginFile: at("login.nk"),
    tls: { caFile: at("ca.pem"), certFile: at("cert.pem"), keyFile: at("key.pem") },
    log: silentLogger,
    timeoutMs: 30_000,
  });
  const { streams } = await jetstreamManager(connection, { checkAPI: false, timeout: 30_000 });
  return await eventually(
    "a leader of THSM_KEY",
    async () => (await streams.info("THSM_KEY")).cluster?.leader,
  ).finally(() => connection.close());
}
