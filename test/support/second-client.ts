/** @module A second client and a token of its own, put into a development cluster that is down. */
import { mkdir, readdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { createUser } from "@nats-io/nkeys";
import { parse, stringify } from "smol-toml";
import { createIdentityFile } from "../../src/identity/identity-file.js";
import { writeSecretFile } from "../../src/identity/secret-file.js";
import type { TestCluster } from "./dev-cluster.js";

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
  let firstLogin = "";
  for (const folder of ["provisioner", "client", "auditor", "operator", ...nodes]) {
    const file = join(cluster.dir, folder, "cluster.toml");
    const text = parse(await readFile(file, "utf8")) as {
      client: { name: string; identity: string; login: string }[];
      token: { name: string; clients: string[] }[];
    };
    firstLogin = text.client[0]?.login ?? "";
    text.client.push({ name: "c2", identity: identity.text, login });
    const shared = text.token.find(({ name }) => name === token);
    if (shared === undefined) text.token.push({ name: token, clients: ["c2"] });
    else shared.clients.push("c2");
    await writeFile(file, stringify(text));
  }

  // The permissions of c1, word for word, for c2.
  const file = join(cluster.dir, "nats/server.conf");
  const text = await readFile(file, "utf8");
  const begin = text.indexOf("      # client c1\n");
  const end = text.indexOf("      # ", begin + 10);
  const block = text.slice(begin, end);
  if (begin < 0 || end < 0 || !block.includes(firstLogin)) throw new Error("no block of c1");
  const copy = block.replaceAll(firstLogin, login).replaceAll(/\bc1\b|(?<=_)c1\b/g, "c2");
  await writeFile(file, `${text.slice(0, end)}${copy}${text.slice(end)}`);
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
