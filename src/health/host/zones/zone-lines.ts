/** @module The fields of a name server's report that describe its zones. */
import {
  addressForm,
  ReportedZone,
  type MachineReport,
  type ReportedKey,
} from "../../../streams/channels/machine-report.js";
import { isValid } from "../../../base/validation/validate.js";
import type { Zone } from "../../key-names.js";
import type { CheckedZone, WatchedZone } from "./zone-types.js";

const seconds = (ms = 0): number => Math.max(0, Math.floor(ms / 1000));

export function plainZone(zone: string): string {
  return zone.slice(0, 254).replaceAll(/[^\w./-]/g, "_");
}

export function zoneFieldsOf(
  all: readonly CheckedZone[],
  checked: ReadonlySet<string>,
): Pick<MachineReport, "zones" | "zonesTime" | "zoneCount" | "gap"> {
  // Status excuses every key that was destroyed after the oldest listing, and a removed zone is never listed again.
  const times = all.flatMap(({ watched }) =>
    watched.removedMs ? [] : (watched.listing?.listedMs ?? []),
  );
  // One odd zone must not make the whole report invalid.
  const zones = all.map((one) => zoneOf(one, checked)).filter((one) => isValid(ReportedZone, one));
  return {
    zones,
    zonesTime: new Date(times.reduce((a, b) => Math.min(a, b), Date.now())).toISOString(),
    zoneCount: all.length,
    ...(zones.length < all.length && { gap: "cut" }),
  };
}

/** The fields that most zones share are next to each other, which compresses best. */
function zoneOf(
  { watched, cause, expiresMs, renewMs, serial, states = [] }: CheckedZone,
  checked: ReadonlySet<string>,
): ReportedZone {
  const { role, rollovers, awaitsDs, view, remotes = [] } = watched;
  const { token, keys } = neededKeys(watched, checked);
  return {
    token,
    cause,
    role: watched.removedMs ? undefined : role,
    rolls: view?.rolls,
    rollovers,
    awaitsDs,
    servers: remotes.flatMap(({ kind, addresses: [address = ""] }, i) =>
      addressForm.test(address) ? { kind, address, state: states[i] ?? "unchecked" } : [],
    ),
    zone: plainZone(watched.zone),
    keys: withSeenKeys(keys, view),
    expires: seconds(expiresMs),
    margin: Math.max(0, seconds(expiresMs) - seconds(renewMs)),
    since: seconds(view?.sinceMs),
    serial,
  };
}

function withSeenKeys(needed: Zone["keys"], view: WatchedZone["view"]): ReportedKey[] {
  const { published = [], signers = [] } = view ?? {};
  const seen = [...new Set([...published, ...signers])].map((mark) => {
    const [algorithm = 0, tag = 0] = mark.split(".").map(Number);
    return { algorithm, isPublished: published.includes(mark), signs: signers.includes(mark), tag };
  });
  const named = needed.map(({ role, id, tag }) => {
    const at = seen.findIndex((one) => one.tag === tag);
    return Object.assign({ role }, at >= 0 && seen.splice(at, 1)[0], { id, tag });
  });
  return [...named, ...seen];
}

/** Knot also knows the keys that a zone will need. Of other signers, only those that sign are known to be needed. */
function neededKeys(
  { listing, keys, removedMs }: WatchedZone,
  checked: ReadonlySet<string>,
): Omit<Zone, "zone"> {
  // A removed zone's last listing may be older than its last DNSKEY RRset.
  if (removedMs) {
    const byId = new Map(
      [...(listing?.keys ?? []), ...ownKeysOf(keys)].map((key) => [key.id, key]),
    );
    return { token: undefined, keys: [...byId.values()] };
  }
  // What knot.conf has in place of a token's name may be a PIN.
  if (listing !== undefined)
    return { ...listing, token: checked.has(listing.token ?? "") ? listing.token : undefined };
  const token = keys.find((key) => key.signs && key.token !== undefined)?.token;
  const needed = keys.filter((key) => key.signs && key.token === token);
  return { token, keys: ownKeysOf(needed) };
}

function ownKeysOf(keys: WatchedZone["keys"]): Zone["keys"] {
  return keys.flatMap(({ id, role, tag }) => (id ? { id, role, tag } : []));
}
