/** @module A second client and a token of its own, put into a development cluster that has never run. */
import { mkdir, readdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { createUser } from "@nats-io/nkeys";
import { parse, stringify } from "smol-toml";
import { createIdentityFile } from "../../src/identity/identity-file.js";
import { writeSecretFile } from "../../src/identity/secret-file.js";
import type { TestCluster } from "./dev-cluster.js";
import { installAgent } from "../../src/deployment/agent-files.js";
import { readAgentConfig } from "../../src/deployment/agent-config.js";

/** Returns the folder with `identity.json` (no PIN by default) and `login.nk` of client c2. With "dns" it shares the first one's token. */
export async function addSecondClient(
  cluster: TestCluster,
  token: "other" | "dns" = "other",
  pin?: string,
): Promise<string> {
  const at = join(cluster.dir, "client2");
  await mkdir(at, { mode: 0o700 });
  const identity = await createIdentityFile(join(at, "identity.json"), "c2", pin);
  const pair = createUser();
  await writeSecretFile(join(at, "login.nk"), pair.getSeed());
  const login = pair.getPublicKey();

  const nodes = (await readdir(join(cluster.dir, "nodes"))).map((name) => `nodes/${name}`);
  for (const folder of [
    "provisioner",
    "client",
    "auditor",
    "operator",
    "workstation",
    "nats",
    ...nodes,
  ]) {
    const file = join(cluster.dir, folder, "cluster.toml");
    const text = parse(await readFile(file, "utf8")) as {
      client: { name: string; identity: string; login: string }[];
      token: { name: string; clients: string[] }[];
    };
    text.client.push({ name: "c2", identity: identity.text, login });
    const shared = text.token.find(({ name }) => name === token);
    if (shared === undefined) text.token.push({ name: token, clients: ["c2"] });
    else shared.clients.push("c2");
    await writeFile(file, stringify(text));
  }

  // Roster 1 now has c2, so the agent's configuration does.
  const nats = join(cluster.dir, "nats");
  await installAgent(
    nats,
    Object.assign(await readAgentConfig(join(nats, "agent.toml")), { isNew: false }),
  );
  return at;
}

/** `client.toml` in the folder of client c2. */
export async function writeSecondConfig(cluster: TestCluster, at: string): Promise<void> {
  const client = await readFile(join(cluster.dir, "client/client.toml"), "utf8");
  const own = client
    .replace(/^name = .*$/m, 'name = "c2"')
    .replace(/^cluster = .*$/m, 'cluster = "../client/cluster.toml"')
    .replace(/^identityFile = .*$/m, 'identityFile = "identity.json"')
    .replace(/^loginFile = .*$/m, 'loginFile = "login.nk"');
  await writeFile(join(at, "client.toml"), own);
}
