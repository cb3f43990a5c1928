/** @module The checks of a Knot that runs as the test's own user. */
import type { DoctorRun } from "../../src/health/host/doctor-run.js";
import { exportSettings } from "../../src/health/host/token/knot-settings.js";
import { checkKnot } from "../../src/health/host/zones/knot-zones.js";
import type { WatchedZone } from "../../src/health/host/zones/zone-types.js";

export async function checkOwnKnot(
  run: DoctorRun,
  configFile: string,
  isRunning = false,
  saved: ReadonlyMap<string, WatchedZone> = new Map(),
): ReturnType<typeof checkKnot> {
  const exported = (await exportSettings(configFile, run))!;
  const found = { configFile, exported, isRunning, isInstalled: false };
  return await checkKnot({ found, saved, settings: {} }, run);
}
