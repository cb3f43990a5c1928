/** @module Runs one test with each installed name server, side by side. */
import type { Block } from "../../../src/keys/ceremony/key-file.js";
import { readKeyFile } from "../../../src/admin/ceremony/files.js";
import { runsAll } from "../../support/slow.js";
import {
  isInstalled,
  type Algorithm,
  type Program,
  type Section,
  type Site,
  type Zone,
} from "./site.js";

export const programs: Program[] = (
  ["Knot", "BIND", ...(runsAll ? ["Knot 3.4"] : [])] as Program[]
).filter(isInstalled);
export const firstPlan: Section = ["ceremony", "Plan the first quarter"];
export const nextPlan: Section = ["ceremony", "Plan the next quarter"];

export async function withEachProgram(
  site: Site,
  algorithm: Algorithm,
  changes: Record<string, string>,
  test: (zone: Zone) => Promise<void>,
): Promise<void> {
  const runs = programs.map(async (program) => {
    const zone = await site.startZone(program, algorithm, changes);
    try {
      await test(zone);
    } catch (cause) {
      throw new Error(
        `${String(cause)}\n${program} logged: ${zone.server.said.replaceAll(/^.*dns_zone_findkeys.*\n/gm, "").slice(-4000)}`,
        {
          cause,
        },
      );
    } finally {
      await zone.server.stop();
    }
  });
  const failures = (await Promise.allSettled(runs)).filter((one) => one.status === "rejected");
  if (failures.length > 0) throw new Error(failures.map(({ reason }) => String(reason)).join("\n"));
}

export async function bundlesOf(zone: Zone, quarter: number): Promise<readonly Block[]> {
  return (await readKeyFile(zone.path(`q${quarter}.skr`), "SignedKeyResponse")).blocks;
}
