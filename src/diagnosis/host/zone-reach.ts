/**
 * @module Whether a zone still answers at each of this host's addresses. An access list or a lost listener can shut out
 * every other host while the loopback address works. A hidden primary does that on purpose, so only a change counts.
 */
import { networkInterfaces } from "node:os";
import {
  answersUdp,
  askServer,
  queryTypes,
  rcodes,
  type Question,
  type Server,
} from "../../dns/query.js";

/** No interface has this loopback address, so BIND's list `localhost` lacks it. */
const stranger = "127.0.0.2";
/** In place of a source. A firewall may drop only UDP, which resolvers try first. */
const udp = "udp";
export const mostPaths = 24;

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
): Promise<Map<string, boolean | undefined>[]> {
  const [[host = "", port = "53"], own] = [server.split("@"), ownAddresses()];
  const usual = own.includes(host)
    ? [host, ...own].flatMap((one) => [one, udp].map((source) => `${source} ${one}@${port}`))
    : [];
  const strange = host.includes(".") ? [`${stranger} ${host}@${port}`] : [];
  const paths = [...new Set([...known, ...strange, ...usual])]
    .map((name) => ({ name, source: name.split(" ")[0], address: name.split(" ")[1] ?? "" }))
    .filter(({ address }) => own.includes(address.split("@")[0] ?? ""))
    .slice(0, mostPaths);
  const questions = zones.map((name) => ({ name, type: queryTypes.soa }));
  const results = await Promise.all(paths.map((path) => tryPath(path, questions)));
  return zones.map((_, i) => new Map(paths.map(({ name }, at) => [name, results[at]?.[i]])));
}

/** Undefined stands for a zone that was not queried in time. */
async function tryPath(
  path: Server,
  questions: readonly Question[],
): Promise<(boolean | undefined)[]> {
  if (path.source === udp) {
    const isOpen = questions[0] && (await answersUdp(path.address, questions[0]));
    return questions.map(() => isOpen);
  }
  return (await askServer(path, questions)).map(
    (reply) =>
      reply && reply !== "silent" && reply.isAuthoritative && reply.rcode === rcodes.noError,
  );
}
