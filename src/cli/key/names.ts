/** @module The zone, role and key tag of a client's keys. */
import { dirname } from "node:path";
import type { KeyInfo } from "../../client/index.js";
import { KeyNames } from "../../diagnosis/key-names.js";
import { configFile, type GlobalOptions } from "../context.js";

export type Namer = (key: KeyInfo) => string | undefined;

export async function namerOf(options: GlobalOptions): Promise<Namer> {
  const names = await KeyNames.read(dirname(configFile(options)));
  return ({ id, policy, guard }) =>
    names.nameOf(Buffer.from(id).toString("hex"), policy.zone, guard?.statement);
}
