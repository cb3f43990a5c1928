/** @module The zone, role and key tag of a client's keys. */
import { dirname } from "node:path";
import type { KeyInfo } from "../../client/index.js";
import { KeyNames } from "../../diagnosis/key-names.js";
import { configFile, type GlobalOptions, clusterFileOf } from "../context.js";
import { readCluster } from "../../identity/cluster.js";

export type Namer = (key: KeyInfo) => string | undefined;

export async function namerOf(options: GlobalOptions): Promise<Namer> {
  const names = await KeyNames.read(dirname(configFile(options)));
  const cluster = await readCluster(await clusterFileOf(options));
  return ({ id, token, policy: { zone }, guard }) =>
    names.nameOf({
      id: Buffer.from(id).toString("hex"),
      zone,
      guard: guard?.statement,
      isUser: (client) => cluster.mayUse(client, token),
    });
}
