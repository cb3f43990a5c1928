/**
 * @module How a zone answers at each address of its DNS server. An access list or a lost listener can shut out every
 * other host while the loopback address works. A hidden primary does that on purpose, so only a change counts.
 */
import { serialOf } from "../../../dns/apex.js";
import { readApex } from "../../../dns/observer.js";
import { answersUdp, askServer, queryTypes } from "../../../dns/query.js";
import type { Answer, Question, Server } from "../../../dns/query.js";
import { isLoopback } from "../../../identity/names.js";
import { ownAddresses } from "./listeners.js";

/** The better answers come last. */
export const reaches = ["no-answer", "refused", "servfail", "unsigned", "signed"] as const;
export type Reach = (typeof reaches)[number];

/** No interface has this loopback address, so BIND's list `localhost` lacks it. */
const stranger = "127.0.0.2";
/** In place of a source. A firewall may drop only UDP, which resolvers try first. */
export const udp = "udp";
export const mostPaths = 24;
const totalMs = 15_000;

/** A path is `SOURCE ADDRESS@PORT`. */
export function serverAt(path: string): Server {
  const [source, address = ""] = path.split(" ");
  return { source, address };
}

/**
 * For each zone, its answer on each path that was tried in time. `known` are the paths on which zones have answered. One
 * whose address has left this host, perhaps for a standby, is not tried.
 */
export async function tryPaths(
  listeners: readonly string[],
  zones: readonly string[],
  known: readonly string[],
): Promise<Map<string, Reach>[]> {
  const own = ownAddresses();
  const usual = listeners.flatMap((one) => [hostOf(one), udp].map((source) => `${source} ${one}`));
  const strange = listeners
    .filter((one) => one.includes("."))
    .slice(0, 1)
    .map((one) => `${stranger} ${one}`);
  const paths = [...new Set([...known, ...usual, ...strange])]
    .filter((path) => {
      const host = hostOf(serverAt(path).address);
      return isLoopback(host) || own.includes(host);
    })
    .slice(0, mostPaths);
  const questions = zones.map((name) => ({ name, type: queryTypes.soa }));
  const all = zones.map(() => new Map<string, Reach>());
  const results = await Promise.all(paths.map((path) => tryPath(serverAt(path), questions)));
  for (const [at, path] of paths.entries())
    for (const [i, reach] of results[at]?.entries() ?? [])
      if (reach !== undefined) all[i]?.set(path, reach);
  return all;
}

function hostOf(address: string): string {
  return address.split("@")[0] ?? "";
}

async function tryPath(
  path: Server,
  questions: readonly Question[],
): Promise<(Reach | undefined)[]> {
  if (path.source === udp) {
    const isOpen = questions[0] && (await answersUdp(path.address, questions[0]));
    return questions.map(() => (isOpen === true ? "signed" : "no-answer"));
  }
  const answers = await askServer(path, questions, { totalMs });
  return questions.map(({ name }, i) => reachOf(name, answers[i]));
}

function reachOf(zone: string, answer: Answer): Reach | undefined {
  const records = readApex(zone, answer);
  if (records === "unchecked") return undefined;
  if (typeof records === "string") return records;
  if (serialOf(zone, records) === undefined) return "refused";
  return records.some(({ type }) => type === "RRSIG") ? "signed" : "unsigned";
}
