/** @module Finds the unbroken runs of each node's hash chain in an archive, which a receipt confirms to the nodes. */
import type { Cluster } from "../../identity/cluster.js";
import { verifyMessage, type SignedMessage } from "../../streams/wire/envelope.js";
import { chainRunsOf, type Archived, type ChainRun } from "../../streams/wire/receipt-event.js";
import { parseJson } from "../../base/validation/validate.js";
import { readIn, type HistorySource } from "../history/sources.js";
import type { Archive } from "./archive.js";

/** The streams end at slightly different times, so the newest runs are short until the next segment joins them. */
const runsPerNode = 8;

/** The field `chains` of the receipt for the segment `written`. A damaged archive confirms nothing. */
export async function chainsFor(
  { source, segments }: Archive,
  written: HistorySource,
  cluster: Cluster,
): Promise<string[] | undefined> {
  const damage = (await source.damage?.()) ?? [];
  if (damage.some(({ code }) => code === "AUDIT_ARCHIVE_DAMAGED")) return undefined;
  const chains = segments.at(-1)?.receipt.chains ?? (await chainsIn(source, cluster));
  return await chainsIn(written, cluster, { chains });
}

/** The runs of `before`, extended with the messages of `source`. */
export async function chainsIn(
  source: Pick<HistorySource, "entries">,
  cluster: Cluster,
  before: Pick<Archived, "chains"> = {},
): Promise<string[]> {
  const known = chainRunsOf(before);
  const found = new Map(cluster.parties.map(({ name }): [string, ChainRun[]] => [name, []]));
  for (const stream of ["THSM_SHARE", "THSM_AUDIT", "THSM_KEY"] as const) {
    for await (const entry of source.entries(stream)) {
      const link = readIn(entry, (message) => linkOf(cluster, message));
      // A repeated message must not start a run that overlaps a known one.
      if (link && !known.some((run) => contains(run, link))) add(found.get(link.node) ?? [], link);
    }
  }
  return [...found].flatMap(([node, runs]) => {
    const joined: ChainRun[] = [];
    const all = [...known.filter((run) => run.node === node), ...runs];
    for (const run of all.toSorted((a, b) => a.first - b.first || b.last - a.last))
      add(joined, run);
    return joined
      .slice(-runsPerNode)
      .map(({ first, last, prev, hash }) => `${node} ${first} ${last} ${prev} ${hash}`);
  });
}

function add(runs: ChainRun[], next: ChainRun): void {
  const run = runs.at(-1);
  if (run?.hash === next.prev && run.last + 1 === next.first)
    runs[runs.length - 1] = { ...run, last: next.last, hash: next.hash };
  else if (run === undefined || !contains(run, next)) runs.push(next);
}

function contains(run: ChainRun, { node, first, last }: ChainRun): boolean {
  return run.node === node && run.first <= first && last <= run.last;
}

/** A malformed link would make the whole receipt invalid. @throws HsmError */
function linkOf(cluster: Cluster, message: SignedMessage): ChainRun | undefined {
  const { n, prev } = Object(parseJson(message.payload));
  if (!Number.isInteger(n) || n < 1 || n >= 1e15) return undefined;
  if (typeof prev !== "string" || !/^[0-9a-f]{64}$/.test(prev)) return undefined;
  return {
    node: verifyMessage(cluster, message).name,
    first: n,
    last: n,
    prev,
    hash: message.hash,
  };
}
