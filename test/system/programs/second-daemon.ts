/** @module A PKCS#11 daemon for the client that `addSecondClient` has added. */
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { startDaemon } from "../../../src/admin/dev/cluster.js";
import type { TestCluster } from "../../support/dev-cluster.js";

/** Returns the path of the module's configuration. */
export async function startSecondDaemon(cluster: TestCluster, token: string): Promise<string> {
  const client = join(cluster.dir, "client2", "client.toml");
  const dir = cluster.path("daemon");
  const [socket, conf] = [join(dir, "pkcs11d.sock"), join(dir, "pkcs11.conf")];
  await mkdir(join(dir, "client"), { recursive: true });
  const settings = `version = 1\nclient = "${client}"\nsocket = "${socket}"\n`;
  await writeFile(join(dir, "client", "pkcs11d.toml"), settings);
  await writeFile(conf, `socket = ${socket}\ntoken = ${token}\n`);
  await startDaemon(dir, cluster.scratch("daemon"));
  return conf;
}
