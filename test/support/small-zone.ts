/** @module The example zone without its 80 plain hosts, which need 180 signatures and add no kind of record. */
import { writeFile } from "node:fs/promises";
import { fileURLToPath } from "node:url";
import { zone, type KnotOptions } from "./knot.js";
import { succeed } from "./run.js";

const script = fileURLToPath(new URL("../../../examples/zone.sh", import.meta.url));

export async function writeSmallZone(file: string, delegations: number): Promise<void> {
  const { stdout } = await succeed("sh", [script, zone, String(delegations)]);
  await writeFile(file, stdout.toString("utf8").replaceAll(/^host\d+ .*\n/gm, ""));
}

/** Knot's options for that zone, with 1024-bit keys. */
export function smallZone(delegations: number): KnotOptions {
  const writeZone = (file: string): Promise<void> => writeSmallZone(file, delegations);
  return { kskSize: 1024, zskSize: 1024, delegations, writeZone };
}
