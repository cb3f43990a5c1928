/**
 * @module Which zones and servers the accounting knows, and when it forgets them. A compromised signer writes its own report,
 * so a report only ever adds to them.
 */
import { absolute } from "../../dns/names.js";
import { isServerAddress } from "../../dns/query.js";
import { HsmError } from "../../errors.js";
import type { KeyTable } from "../../keys/key-table.js";
import { zoneName } from "../../members/setting-forms.js";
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
  reports: readonly MachineReport[],
  nowMs: number,
): void {
  const names = new Set(Object.keys(zones));
  const known = new Set(Object.values(zones).flatMap(({ servers = {} }) => Object.keys(servers)));
  for (const { name: signer, addresses = [], zones: reported } of reports) {
    for (const { zone, cause, keys, servers } of reported) {
      // No server has a zone that its signer has yet to sign.
      if (cause === "removed" || !zoneName.test(zone) || !keys.some((key) => key.isPublished))
        continue;
      const name = absolute(zone, ".");
      const others = servers.flatMap(({ kind, address }) => (kind === "secondary" ? address : []));
      const all = [...addresses, ...others].filter(isServerAddress);
      for (const one of all) known.add(one);
      if (names.add(name).size > mostZones || known.size > mostServers)
        throw new HsmError("ERR_INVALID_MESSAGE", `${signer} reports too many zones or servers`);
      const own = ((zones[name] ??= { ...newZone(nowMs), isUnlisted: true }).servers ??= {});
      for (const one of all) own[one] ||= addresses.includes(one);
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
      const isNeeded = key.isKsk && (kept.has(publicId) || own?.list.length || own?.dropped);
      const isGone = (hasEnded || key.isWithdrawn) && key.origin !== undefined && !isNeeded;
      if (!isGone) kept.add(publicId);
      return !isGone;
    });
    if (hasEnded && zone.keys.length === 0) delete zones[name];
  }
  for (const publicId of Object.keys(uses)) if (!kept.has(publicId)) delete uses[publicId];
}
