/** @module Reads the Knot policy that a build's manual recommends. */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import type { Build } from "../faults/build.js";

/** Values by the name of the setting. */
export type Policy = Readonly<Record<string, string>>;

/** Without `id` and `keystore`, which name sections of the guide's configuration. */
export async function guidePolicyOf({ folder }: Build): Promise<Policy> {
  const file = join(folder, "docs/guides/knot.md");
  const [, section] = /^policy:\n((?: .*\n)+)/m.exec(await readFile(file, "utf8")) ?? [];
  if (section === undefined) throw new Error(`${file} has no policy`);
  const settings = section.matchAll(/^ {4}(?!keystore:)([\w-]+): (\S+)/gm);
  return Object.fromEntries(Array.from(settings, ([, name = "", value = ""]) => [name, value]));
}
