/** @module Queries this host's DNS server for its zones, on the path where each answers best. */
import { Observer } from "../../../dns/observer.js";
import { rcodes } from "../../../dns/query.js";
import { fetchZones, type Answers } from "../../../dns/samples.js";
import { groupKeys } from "../../../base/util/key-groups.js";
import { ownAddresses } from "./listeners.js";
import { mostPaths, reaches, serverAt, tryPaths, udp, type Reach } from "./zone-reach.js";
import type { Signer, WatchedZone } from "./zone-types.js";

export interface LocalAnswers extends Answers {
  /** All paths on which the zone has ever answered. */
  readonly paths: readonly string[];
  /** One of them has closed. */
  readonly isShut: boolean;
  readonly server: string | undefined;
}

const totalMs = 25_000;
/** A server can have any number of other parties' zones. Only this many try each path. */
const mostForeign = 20;

/** The zones have the same signer. `named` is the `server` of zones.toml. */
export async function queryLocally(
  zones: readonly WatchedZone[],
  signer: Signer | undefined,
  named: string | undefined,
): Promise<LocalAnswers[]> {
  const probed = [
    ...zones.filter((one) => one.isOurs),
    ...zones.filter((one) => !one.isOurs).slice(0, mostForeign),
  ];
  const found = await tryPaths(
    listenersFor(zones, signer, named),
    probed.map(({ zone }) => zone),
    zones.flatMap(({ paths = [] }) => paths),
  );
  const reachOf = new Map(probed.map((zone, i) => [zone, found[i]]));
  const usual = bestOf(found.flatMap((one) => Array.from(one)));
  const pathOf = (zone: WatchedZone): string => {
    const [path = "", reach = "no-answer"] = bestOf([...(reachOf.get(zone) ?? [])]) ?? usual ?? [];
    // Knot's control socket stands in only for paths that have never been open. A Knot that has stopped listening must fail.
    const isClosed =
      (reach === "no-answer" || reach === "refused") && (zone.paths ?? []).length === 0;
    return isClosed && signer?.read !== undefined ? "" : path;
  };
  const answers = new Map<WatchedZone, Answers & Pick<LocalAnswers, "server">>();
  const asking = groupKeys(zones, (zone) => named ?? pathOf(zone)).map(async ([path, group]) => {
    const server = named === undefined ? serverAt(path) : { address: named, mayBeRemote: true };
    const wanted = group.map(({ zone, isOurs, suspect }) => ({ zone, isSampled: isOurs, suspect }));
    const all = await (path === ""
      ? readInstead(group, signer)
      : fetchZones(new Observer([server.address], totalMs, server), wanted));
    for (const [i, zone] of group.entries())
      answers.set(zone, { apex: [], ...all[i], server: server.address || undefined });
  });
  await Promise.all(asking);
  return zones.map((zone): LocalAnswers => {
    const tried = [...(reachOf.get(zone) ?? [])];
    // Release 0.5.0, which saved no `cached`, also remembered the paths to an unsigned view.
    const paths = (zone.paths ?? []).filter(
      (path) => zone.cached !== undefined || reachOf.get(zone)?.get(path) !== "unsigned",
    );
    const isSigned = zone.isOurs && bestOf(tried)?.[1] === "signed";
    const open = tried.flatMap(([path, reach]) => (isSigned && reach === "signed" ? path : []));
    return Object.assign({ apex: [], server: undefined }, answers.get(zone), {
      paths: [...new Set([...paths, ...open])].slice(-2 * mostPaths),
      isShut: tried.some(
        ([path, reach]) =>
          paths.includes(path) && reach !== "signed" && (isSigned || reach !== "unsigned"),
      ),
    });
  });
}

/** Without the signer's sockets, only an answer for the zone shows that an address was right. */
function listenersFor(
  zones: readonly WatchedZone[],
  signer: Signer | undefined,
  named: string | undefined,
): readonly string[] {
  const [host = "127.0.0.1", port = "53"] = named?.split("@") ?? [];
  const own = ownAddresses().map((one) => `${one}@${port}`);
  if (named !== undefined)
    return own.includes(`${host}@${port}`) ? [`${host}@${port}`, ...own] : [];
  if (signer?.listeners !== undefined) return signer.listeners;
  const earlier = [...new Set(zones.flatMap(({ server }) => server ?? []))];
  const isKnown =
    zones.every(({ isOurs, server }) => !isOurs || server !== undefined) && earlier.length > 0;
  return isKnown || signer?.read !== undefined ? earlier : [...earlier, `${host}@${port}`, ...own];
}

function bestOf(tried: readonly [path: string, reach: Reach][]): [string, Reach] | undefined {
  return reaches
    .map((wanted) => tried.find(([path, reach]) => reach === wanted && !path.startsWith(udp)))
    .findLast((one) => one !== undefined);
}

/** The replies that a signer without an address would give. */
async function readInstead(
  zones: readonly WatchedZone[],
  signer: Signer | undefined,
): Promise<Answers[]> {
  const all = await signer?.read?.();
  if (!Array.isArray(all)) return zones.map(() => ({ apex: [all, all] }));
  const byZone = Map.groupBy(all, ({ owner }) => owner);
  return zones.map(({ zone }) => {
    const records = byZone.get(zone) ?? [];
    const rcode =
      records.length === 0 && signer?.zones.has(zone) ? rcodes.servfail : rcodes.noError;
    const reply = { rcode, isAuthoritative: true, records };
    return { apex: [reply, reply] };
  });
}
