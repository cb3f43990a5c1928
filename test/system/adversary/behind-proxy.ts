/** @module A real cluster whose nodes and clients all reach their nats-server through a proxy. */
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { readCluster } from "../../../src/identity/cluster.js";
import { NatsProxy } from "../../support/proxy.js";
import { TestCluster } from "../../support/dev-cluster.js";

export const nodeNames: readonly string[] = ["n1", "n2", "n3", "n4", "n5"];

export interface BehindProxy {
  readonly cluster: TestCluster;
  readonly proxy: NatsProxy;
  close(): Promise<void>;
}

/** Auditor, operator and provisioner keep the straight way: they see what is really stored. */
export async function startBehindProxy(
  prepare?: (cluster: TestCluster) => Promise<void>,
): Promise<BehindProxy> {
  let proxy: NatsProxy | undefined;
  const cluster = await TestCluster.start({
    daemon: false,
    async prepare(fresh) {
      const { servers } = await readCluster(join(fresh.dir, "provisioner/cluster.toml"));
      const [url = ""] = servers;
      proxy = await NatsProxy.start(url);
      for (const folder of ["client", ...nodeNames.map((name) => join("nodes", name))]) {
        const file = join(fresh.dir, folder, "cluster.toml");
        const text = await readFile(file, "utf8");
        await writeFile(file, text.replaceAll(`:${new URL(url).port}`, `:${proxy.port}`));
      }
      await prepare?.(fresh);
    },
  }).catch((error: unknown) => {
    proxy?.close();
    throw error;
  });
  const opened = proxy;
  if (opened === undefined) throw new Error("the cluster was not prepared");
  return {
    cluster,
    proxy: opened,
    async close() {
      // Without their broker, the nodes would wait five seconds before they stop.
      await cluster.close().finally(() => opened.close());
    },
  };
}
