/** @module Adds many clients to a running cluster, and generates many keys. */
import { fork } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { changeAtOnce } from "../../src/admin/dev/change.js";
import { folders } from "../../src/admin/dev/layout.js";
import type { HsmClient, KeyInfo } from "../../src/client/index.js";
import { readAgentState } from "../../src/deployment/agent-state.js";
import { createMember } from "../../src/deployment/member-files.js";
import type { TestCluster } from "../../test/support/dev-cluster.js";
import { eventually } from "../../test/support/eventually.js";

const atOnce = 4;
/** A proposal has a limited length. */
const perRoster = 50;

/** Returns their client.toml. Nodes have to be started again before they know them. */
export async function addClients(
  { dir }: TestCluster,
  count: number,
  token: "dns" | "other" = "dns",
): Promise<string[]> {
  const names = Array.from({ length: count }, (_, i) => `host${i + 1}`);
  for (let done = 0; done < count; done += perRoster) {
    const listed = names.slice(0, done + perRoster);
    const parts = await Promise.all(
      listed
        .slice(done)
        .map((name) => createMember({ dir: join(dir, name), role: "client", name, tls: false })),
    );
    const clients = token === "dns" ? ["c1", ...listed] : listed;
    const { roster } = await changeAtOnce(parts, {
      dir,
      token: [{ name: token, clients }],
      retire: [],
    });
    await eventually(`the agent to apply roster ${roster}`, async () =>
      (await readAgentState(join(dir, folders.nats)))?.roster.startsWith(`${roster} `),
    );
  }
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
