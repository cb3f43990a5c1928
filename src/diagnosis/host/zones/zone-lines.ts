/** @module The fields of a name server's report that describe its zones. */
import {
  zoneForm,
  zoneStateForm,
  type MachineReport,
} from "../../../streams/channels/machine-report.js";
import { formatZone, type Zone } from "../../key-names.js";
import { formatViews, type ZoneView } from "../../zone-views.js";
import type { CheckedZone, WatchedZone } from "./zone-types.js";

const seconds = (ms = 0): number => Math.max(0, Math.floor(ms / 1000));

export function plainZone(zone: string): string {
  return zone.slice(0, 254).replaceAll(/[^\w./-]/g, "_");
}

export function zoneFieldsOf(
  zones: readonly CheckedZone[],
  checked: ReadonlySet<string>,
): Pick<
  MachineReport,
  "zones" | "zonesTime" | "zoneStates" | "zoneCount" | "zoneViews" | "zoneServers"
> {
  const states = zones.map(
    ({ watched: { zone }, cause = "ok", expiresMs, renewMs }) =>
      `${plainZone(zone)} ${cause} ${seconds(expiresMs)} ${seconds(renewMs)}`,
  );
  const views = zones.filter((_, i) => zoneStateForm.test(states[i] ?? "")).map(viewOf);
  const times = zones.map(({ watched }) => watched.listing?.listedMs ?? Infinity);
  return {
    zones: zones
      .map(({ watched }) => formatZone(keysOf(watched, checked)))
      .filter((one) => zoneForm.test(one)),
    zonesTime: new Date(times.reduce((a, b) => Math.min(a, b), Date.now())).toISOString(),
    zoneStates: states.filter((one) => zoneStateForm.test(one)),
    zoneCount: zones.length,
    ...(views.length > 0 && formatViews(views)),
  };
}

function viewOf({
  watched: { role, view, remotes = [] },
  serial,
  states = [],
}: CheckedZone): ZoneView {
  const servers = remotes.map(({ kind, addresses: [address = ""] }, i) => ({
    kind,
    address,
    state: states[i] ?? "unchecked",
  }));
  return { published: [], signers: [], sinceMs: 0, ...view, role, serial, servers };
}

/** Knot also knows the keys that a zone will need. Of other signers, only those that sign are known to be needed. */
function keysOf({ zone, listing, keys }: WatchedZone, checked: ReadonlySet<string>): Zone {
  // What knot.conf has in place of a token's name may be a PIN.
  if (listing !== undefined)
    return {
      zone,
      ...listing,
      token: checked.has(listing.token ?? "") ? listing.token : undefined,
    };
  const token = keys.find((key) => key.signs && key.token !== undefined)?.token;
  const needed = keys.filter((key) => key.signs && key.token === token);
  return {
    zone,
    token,
    keys: needed.flatMap(({ id, role, tag }) => (id ? { id, role, tag } : [])),
  };
}
