/** @module The client's part of the checks of a name server's zones: what it remembers, and the queries. */
import { getServers } from "node:dns";
import { absolute } from "../../../dns/names.js";
import { HsmError } from "../../../base/errors.js";
import type { DoctorRun } from "../doctor-run.js";
import { edit } from "../fix-commands.js";
import type { Client } from "../roles/client.js";
import { checkSkrs, checkSupply } from "./knot-supply.js";
import {
  changeWatchedZones,
  readWatchedZones,
  readZoneSettings,
  settingsFileOf,
  ZoneSettings,
} from "./watched-zones.js";
import { unknownZonesIn } from "./zone-entries.js";
import type { Signer, WatchedZone } from "./zone-types.js";
import { watchZones } from "./zone-watch.js";

export interface Watch {
  readonly client: Client | undefined;
  readonly settings: ZoneSettings;
  readonly saved: ReadonlyMap<string, WatchedZone>;
}

/** @throws HsmError `ERR_INVALID_ARGUMENT` if `forgotten` is not a watched zone */
export async function readWatch(
  {
    client,
    forgotten,
  }: { readonly client: Client | undefined; readonly forgotten?: string | undefined },
  run: DoctorRun,
): Promise<Watch> {
  const settings = (client && (await readZoneSettings(run, client))) ?? new ZoneSettings();
  const saved = (client && (await readWatchedZones(run, client))) ?? new Map<string, WatchedZone>();
  if (forgotten !== undefined) {
    const names = forgotten === "*" ? [...saved.keys()] : [absolute(forgotten, ".")];
    if (client === undefined || names.filter((name) => saved.delete(name)).length === 0) {
      const text = `this host has seen no zone ${forgotten}: run this command as root on the name server, with a name that thsm status shows`;
      throw new HsmError("ERR_INVALID_ARGUMENT", text);
    }
    await changeWatchedZones(run, client, (present) =>
      [...present.values()].filter(({ zone }) => !names.includes(zone)),
    );
    run.note(`forgot ${forgotten}; if its signer or zones.toml still has it, it is watched afresh`);
  }
  return { client, settings, saved };
}

export async function checkZones(
  { client, settings, saved, asked }: Watch & { readonly asked: readonly Signer[] },
  run: DoctorRun,
): Promise<void> {
  const signers = [...asked];
  if (client !== undefined) {
    for (const token of client.cluster?.tokens ?? []) run.facts.checked.add(token);
    const source = settingsFileOf(client);
    signers.push({
      source,
      isComplete: true,
      zones: new Map(settings.zones?.map((zone) => [absolute(zone, "."), {}])),
    });
    const unknown = unknownZonesIn(settings, [saved, ...signers.map(({ zones }) => zones)]);
    // Only a complete view shows that a name is wrong.
    if (unknown.length > 0 && signers.every((one) => one.isComplete))
      run.reportRisk(
        "SETTING_WRONG",
        `${source} names ${unknown.join(", ")}, but this host has no such zone`,
        edit(source),
      );
  }
  // The zones of a development cluster are not delegated.
  const resolver = client?.cluster?.isProduction ? getServers() : undefined;
  const zones = await watchZones(run, client, settings, signers, saved, resolver);
  const signed = zones.filter(({ removedMs }) => !removedMs);
  if (client?.cluster?.mayDeal === false) checkSupply(run, signed);
  checkSkrs(run, signed);
  // The doctor changes nothing.
  if (!client || !run.isLight || zones.length + saved.size === 0) return;
  // A zone that was forgotten during this check must stay so.
  await changeWatchedZones(run, client, (present) =>
    zones.filter(({ zone }) => present.has(zone) || !saved.has(zone)),
  );
}
