/** @module The checks of a name server's zones, in order: ask the signers, query the zones, and remember them. */
import { getServers } from "node:dns";
import { absolute } from "../../../dns/names.js";
import { HsmError, reasonOf } from "../../../errors.js";
import { canBecome } from "../../../process/users.js";
import type { Knot } from "../token/applications.js";
import type { DoctorRun } from "../doctor-run.js";
import { edit } from "../fix-commands.js";
import { checkSkrs, checkSupply } from "./knot-supply.js";
import { askKnot } from "./knot-zones.js";
import { publicly } from "../public-text.js";
import type { Member } from "../roles/member.js";
import { readWatchedZones, saveWatchedZones, settingsFileOf, zoneSet } from "./watched-zones.js";
import type { ZoneSettings } from "./watched-zones.js";
import { unknownZonesIn } from "./zone-entries.js";
import type { Signer, WatchedZone } from "./zone-types.js";
import { watchZones } from "./zone-watch.js";

/** @throws HsmError `ERR_INVALID_ARGUMENT` if `forgotten` is not a watched zone */
export async function checkZones(
  run: DoctorRun,
  client: Member | undefined,
  settings: ZoneSettings,
  { knots, others }: { readonly knots: readonly Knot[]; readonly others: readonly Signer[] },
  forgotten: string | undefined,
): Promise<void> {
  const read = client && (await readWatchedZones(run, client));
  const saved = read ?? new Map<string, WatchedZone>();
  if (forgotten !== undefined) {
    const names = forgotten === "*" ? [...saved.keys()] : [absolute(forgotten, ".")];
    if (client === undefined || names.filter((name) => saved.delete(name)).length === 0) {
      const text = `this host has seen no zone ${forgotten}: run this command as root on the name server, with a name that thsm status shows`;
      throw new HsmError("ERR_INVALID_ARGUMENT", text);
    }
    await saveWatchedZones(client, [...saved.values()]);
    run.note(`forgot ${forgotten}; if its signer or zones.toml still has it, it is watched afresh`);
  }
  try {
    const signers: Signer[] = [];
    for (const knot of knots)
      if (canBecome(knot.user))
        signers.push(await askKnot(run, knot, saved, zoneSet(settings.insecure)));
    signers.push(...others);
    for (const { source, isComplete, fix = "" } of others) {
      const text = publicly`could not ask BIND for its zones: named-checkconf fails on ${source}`;
      // A BIND that has none of our zones may be this host's resolver.
      const matters = [...saved.values()].some((one) => one.isOurs && one.source === source);
      if (isComplete === false && matters) run.report("UNCHECKED", text, fix);
      else if (isComplete === false) run.note(text);
    }
    for (const { name } of client?.login?.cluster.tokens ?? []) run.facts.checked.add(name);
    if (client !== undefined) {
      const zones = new Map(settings.zones?.map((zone) => [absolute(zone, "."), {}]));
      signers.push({ source: settingsFileOf(client), isComplete: true, zones });
    }
    // Only a complete view shows that a name is wrong.
    if (
      client &&
      knots.every(({ user }) => canBecome(user)) &&
      signers.every((one) => one.isComplete !== false)
    ) {
      const file = settingsFileOf(client);
      const unknown = unknownZonesIn(settings, [saved, ...signers.map(({ zones }) => zones)]);
      if (unknown.length > 0)
        run.reportRisk(
          "SETTING_WRONG",
          `${file} names ${unknown.join(", ")}, but this host has no such zone`,
          edit(file),
        );
    }
    // The zones of a development cluster are not delegated.
    const resolver = client?.login?.cluster.isProduction ? getServers() : undefined;
    const zones = await watchZones(run, client, settings, signers, saved, resolver);
    if (client?.login?.cluster.mayDeal(client.login.name) === false) checkSupply(run, zones);
    checkSkrs(run, zones);
    // The doctor changes nothing, and another user's view is partial.
    if (client && read && run.isLight && canBecome(client.owner))
      await saveWatchedZones(client, zones);
  } catch (error) {
    const text = publicly`could not check the zones, or remember them: ${reasonOf(error)}`;
    run.reportAs("zone-check-fails", "UNCHECKED", text, "thsm doctor --verbose    # as root");
  }
}
