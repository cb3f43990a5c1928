/** @module Adds many clients to a running cluster, as docs/members.md describes, and generates many keys. */
import { fork } from "node:child_process";
import { once } from "node:events";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import type { HsmClient, KeyInfo } from "../../src/client/index.js";
import { createMember } from "../../src/deployment/member-files.js";
import { renderPart } from "../../src/deployment/public-part.js";
import type { TestCluster } from "../../test/support/dev-cluster.js";
import { changeCluster } from "../../src/cli/no-roster/index.js";

const atOnce = 4;

/** Returns their client.toml. Nodes have to be started again before they know them. */
export async function addClients(
  { dir, processes }: TestCluster,
  count: number,
  token: "dns" | "other" = "dns",
): Promise<string[]> {
  const names = Array.from({ length: count }, (_, i) => `host${i + 1}`);
  const files: string[] = [];
  for (const name of names) {
    const part = await createMember({ dir: join(dir, name), role: "client", name, tls: false });
    const file = join(dir, name, `${name}.public.toml`);
    await writeFile(file, renderPart(part));
    files.push(file);
  }
  const clients = token === "dns" ? ["c1", ...names] : names;
  await changeCluster(files, { dir, token: [{ name: token, clients }], retire: [] });
  const nats = await processes.find("nats");
  if (nats === undefined) throw new Error("NATS does not run");
  process.kill(nats, "SIGHUP");
  return names.map((name) => join(dir, name, "client.toml"));
}

/** Resolves when each of these clients has signed. They go on, in a process of their own, until the result is called. */
export async function signBeside(
  cluster: TestCluster,
  files: readonly string[],
): Promise<() => Promise<void>> {
  const child = cluster.adopt(fork(fileURLToPath(new URL("others.js", import.meta.url)), files));
  const ended = once(child, "exit");
  await Promise.race([once(child, "message"), ended]);
  return async () => {
    if (!child.kill("SIGKILL")) throw new Error("the other clients have ended by themselves");
    await ended;
  };
}

/** `onProgress` hears from time to time how many there are. */
export async function makeKeys(
  client: HsmClient,
  count: number,
  onProgress: (done: number) => void,
): Promise<KeyInfo[]> {
  const keys: KeyInfo[] = [];
  let begun = 0;
  const work = async (): Promise<void> => {
    while (begun < count) {
      const label = `zone${++begun}`;
      keys.push(await client.generateKey({ token: "dns", label, modulusBits: 1024 }));
      if (keys.length % 50 === 0) onProgress(keys.length);
    }
  };
  await Promise.all(Array.from({ length: atOnce }, work));
  return keys;
}
