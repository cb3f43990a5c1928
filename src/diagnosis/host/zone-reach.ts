/**
 * @module Whether a zone still answers at each of this host's addresses. An access list or a lost listener can shut out
 * every other host while the loopback address works. A hidden primary does that on purpose, so only a change counts.
 */
import { networkInterfaces } from "node:os";
import { askServer, queryTypes, rcodes } from "../../dns/query.js";

/** No interface has this loopback address, so BIND's list `localhost` lacks it. */
const stranger = "127.0.0.2";
export const mostPaths = 12;

/** Without link-local addresses. A sandbox may hide them all. */
function ownAddresses(): string[] {
  try {
    const all = Object.values(networkInterfaces()).flatMap((ones) => ones ?? []);
    return all.flatMap(({ address, scopeid }) => (scopeid ? [] : address)).toSorted();
  } catch {
    return [];
  }
}

/**
 * For each zone, whether it answers on each path, which is `SOURCE ADDRESS@PORT`. `known` are the paths on which zones
 * have answered. One whose address has left this host, perhaps for a standby, is not tried.
 */
export async function tryPaths(
  server: string,
  zones: readonly string[],
  known: readonly string[],
): Promise<Map<string, boolean>[]> {
  const [[host = "", port = "53"], own] = [server.split("@"), ownAddresses()];
  const usual = own.includes(host) ? [host, ...own].map((one) => `${one} ${one}@${port}`) : [];
  const strange = host.includes(".") ? [`${stranger} ${host}@${port}`] : [];
  const paths = [...new Set([...known, ...strange, ...usual])]
    .map((name) => ({ name, source: name.split(" ")[0], address: name.split(" ")[1] ?? "" }))
    .filter(({ address }) => own.includes(address.split("@")[0] ?? ""))
    .slice(0, mostPaths);
  const questions = zones.map((name) => ({ name, type: queryTypes.soa }));
  const replies = await Promise.all(paths.map((path) => askServer(path, questions)));
  return zones.map((_, i) => {
    const results = paths.flatMap(({ name }, at): [string, boolean][] => {
      const reply = replies[at]?.[i];
      if (reply === undefined) return [];
      return [
        [name, reply !== "silent" && reply.isAuthoritative && reply.rcode === rcodes.noError],
      ];
    });
    return new Map(results);
  });
}
