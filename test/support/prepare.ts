/** @module Changes to a cluster's files, for the `prepare` option of `TestCluster`. */
import { appendFile, readFile, readdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { TestCluster } from "./dev-cluster.js";

export async function checkpointEverySecond({ dir }: TestCluster): Promise<void> {
  for (const node of await readdir(join(dir, "nodes"))) {
    const file = join(dir, "nodes", node, "node.toml");
    await writeFile(file, `checkpointSeconds = 1\n${await readFile(file, "utf8")}`);
  }
}

export function lockAfterLogout({ dir }: TestCluster): Promise<void> {
  return appendFile(join(dir, "client/pkcs11d.toml"), "stayUnlocked = false\n");
}

/** Adds a user with all permissions to the account THSM. The cluster must run without its agent. */
export async function addUnrestrictedUser({ dir }: TestCluster, nkey: string): Promise<void> {
  const file = join(dir, "nats/server.conf");
  const text = await readFile(file, "utf8");
  await writeFile(file, text.replace("      # provisioner\n", `      { nkey: "${nkey}" }\n$&`));
}
