/**
 * @module Which zones and servers the accounting knows, and when it forgets them. A compromised signer writes its own report,
 * so a report only ever adds to them. Its servers go when the roster retires it.
 */
import { absolute } from "../../dns/names.js";
import { isServerAddress } from "../../dns/query.js";
import { HsmError } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import type { KeyTable } from "../../keys/key-table.js";
import { zoneName } from "../../dns/setting-forms.js";
import { mostZones, type MachineReport } from "../../streams/channels/machine-report.js";
import { absenceMs, publicIdIn } from "./key-sets.js";
import { publicIdFor } from "./ksk-requests.js";
import type { KskState, ZoneState } from "./ksk-state.js";

/** Each server takes a socket in every round. */
const mostServers = 500;

export function newZone(sinceMs: number): ZoneState {
  return { sinceMs, silent: [], sets: [], keys: [] };
}

/** @throws HsmError `ERR_INVALID_MESSAGE` at a limit, because a flood of reports must not keep a real zone out unnoticed */
export function learnZones(
  { zones }: KskState,
  cluster: Cluster,
  reports: readonly MachineReport[],
  nowMs: number,
): void {
  const isRetired = (client: string): boolean => cluster.find("client", client)?.retired ?? true;
  // Another signer's report adds the shared servers again, before the next poll.
  for (const { servers = {} } of Object.values(zones))
    for (const [one, { client }] of Object.entries(servers))
      if (isRetired(client)) delete servers[one];
  const names = new Set(Object.keys(zones));
  const known = new Set(Object.values(zones).flatMap(({ servers = {} }) => Object.keys(servers)));
  for (const { name: client, addresses = [], zones: reported } of reports) {
    if (isRetired(client)) continue;
    for (const { zone, cause, keys, servers } of reported) {
      if (cause === "removed" || !zoneName.test(zone)) continue;
      const name = absolute(zone, ".");
      const others = servers.flatMap(({ kind, address }) => (kind === "secondary" ? address : []));
      const all = [...addresses, ...others].filter(isServerAddress);
      for (const one of all) known.add(one);
      if (names.add(name).size > mostZones || known.size > mostServers)
        throw new HsmError("ERR_INVALID_MESSAGE", `${client} reports too many zones or servers`);
      // A zone without keys counts too: the active signer may withhold them from the standby, and omit the zone.
      const state = (zones[name] ??= newZone(nowMs));
      if (keys.some((key) => key.isPublished)) state.publishedMs ??= nowMs;
      const own = (state.servers ??= {});
      for (const one of all) (own[one] ??= { client }).isSigner ||= addresses.includes(one);
    }
  }
}

/**
 * Ends the zones whose removal is confirmed, and forgets the keys that neither a zone nor the cluster has any more. A signer
 * controls what its secondaries serve, and the parent may keep a DS record, so a KSK is watched until it is erased.
 */
export function forget(
  { zones, uses, named = [] }: KskState,
  table: Pick<KeyTable, "select">,
  nowMs: number,
): void {
  // A destroyed key can be brought back until the nodes have erased it.
  const live = table.select(({ state, awaits }) => state !== "destroyed" || awaits.length > 0);
  const kept = new Set([...named, ...Iterator.from(live).map(publicIdFor)]);
  for (const [name, zone] of Object.entries(zones)) {
    const hasEnded = zone.isDenied && nowMs - (zone.seenMs ?? 0) >= absenceMs;
    zone.keys = zone.keys.filter((key) => {
      const publicId = publicIdIn(key) ?? "";
      const own = uses[publicId];
      // A zone that returns gets its former keys.
      const isNeeded = key.isKsk
        ? kept.has(publicId) || own?.list.length || own?.dropped
        : kept.has(publicId) && !key.isWithdrawn;
      const isGone = (hasEnded || key.isWithdrawn) && key.origin !== undefined && !isNeeded;
      if (!isGone) kept.add(publicId);
      return !isGone;
    });
    if (hasEnded && zone.keys.length === 0) delete zones[name];
  }
  for (const publicId of Object.keys(uses)) if (!kept.has(publicId)) delete uses[publicId];
}
