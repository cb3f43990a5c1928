/** @module Lists the requests in the audit log that the saved versions of zones do not explain. */
import { nameEnd } from "../../dns/names.js";
import { HsmError } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { readAuditEvent } from "../../streams/wire/open.js";
import type { AuditScope } from "../checks/scope.js";
import { readLabels } from "../questions/key-records.js";
import type { Reliance } from "../checks/audit-items.js";
import { hidesGaps, relianceOf } from "../checks/earlier.js";
import { readIn, narrowed, type HistorySource } from "../history/sources.js";
import { idOfSigned, idsOf, requestsIn } from "./inputs.js";
import { PublishedZones, type UnverifiedRrsig } from "./published.js";
import { Rebuilder, type TimedRequest } from "./rebuild.js";

/** The unexplained inputs that one session has requested from one key. Times are those of NATS. */
interface UnexplainedGroup {
  readonly client: string;
  readonly session: string;
  /** As the client reported it. */
  readonly application?: string;
  readonly key: string;
  readonly label: string;
  readonly inputs: number;
  readonly first: string;
  readonly last: string;
  /** The first 100. */
  readonly requests: readonly { readonly time: string; readonly rid: string }[];
}

export interface UnexplainedReport {
  readonly version: 1;
  /** Distinct inputs. Each is published, discarded or unexplained. */
  readonly requested: number;
  readonly published: number;
  /** Signatures of published data that the saved versions lack. */
  readonly discarded: number;
  readonly unexplained: number;
  /** False if the search for discarded signatures has reached its limit. */
  readonly isSearchComplete: boolean;
  readonly groups: readonly UnexplainedGroup[];
  readonly zones: readonly {
    readonly zone: string;
    readonly versions: number;
    readonly longestValiditySeconds: number;
  }[];
  readonly rrsigs: PublishedZones["counts"];
  /** The first 100 of each reason. */
  readonly unverified: readonly UnverifiedRrsig[];
  /** Entries of THSM_REQ in the period that are missing or unreadable. */
  readonly missingEntries: number;
  /** Set if the archived entries outside the scope were not read. */
  readonly earlier?: Reliance;
}

interface UnexplainedOptions {
  readonly scope?: AuditScope;
  readonly onProgress?: (text: string) => void;
}

type Origin = Pick<UnexplainedGroup, "client" | "session" | "key">;

interface Request extends TimedRequest {
  readonly origin: Origin;
  readonly rid: string;
}

/** A `Map` has at most 2^24 entries. */
const maxInputs = 16_000_000;
const maxListed = 100;

/** @throws HsmError `ERR_INVALID_ARGUMENT` for a file that is not a signed zone, and any error from reading the log */
export async function findUnexplained(
  files: readonly string[],
  whole: HistorySource,
  cluster: Cluster,
  { scope = {}, onProgress = () => undefined }: UnexplainedOptions = {},
): Promise<UnexplainedReport> {
  const part = await narrowed(whole, scope);
  // Only the neighbours of a gap show whether it is in the period.
  const source = hidesGaps(part, (await whole.bounds()).THSM_REQ, "THSM_REQ") ? whole : part;
  const { left, missingEntries } = await readRequests(source, scope, onProgress);
  const requested = left.size;
  const rebuilder = new Rebuilder(left);
  const published = new PublishedZones((signed, zone) => {
    const id = idOfSigned(signed);
    const request = left.get(id);
    if (request !== undefined) rebuilder.learn(request, signed, zone, nameEnd(signed, 18) ?? 0);
    left.delete(id);
  });
  let records = 0;
  for (const file of files)
    await published.read(file, () => {
      if (records++ % 4096 === 0) onProgress(`verified ${published.counts.valid} RRSIGs`);
    });
  published.end();
  const isSearchComplete = await rebuilder.run(published.zones.values(), () =>
    onProgress(`searching for discarded signatures: ${left.size} left`),
  );
  onProgress("reading the names of keys and applications");
  return {
    version: 1,
    requested,
    published: requested - rebuilder.rebuilt - left.size,
    discarded: rebuilder.rebuilt,
    unexplained: left.size,
    isSearchComplete,
    groups: left.size === 0 ? [] : await groupsOf(left.values(), source, cluster),
    zones: [...published.zones.values()].map(({ name, times, longestValidity }) => ({
      zone: name,
      versions: times.length,
      longestValiditySeconds: longestValidity,
    })),
    rrsigs: published.counts,
    unverified: published.unverified,
    missingEntries,
    ...relianceOf(source),
  };
}

async function readRequests(
  source: HistorySource,
  { sinceMs = -Infinity, untilMs = Infinity, key, session }: AuditScope,
  onProgress: (text: string) => void,
): Promise<{ left: Map<string, Request>; missingEntries: number }> {
  const { last } = (await source.bounds()).THSM_REQ;
  const [left, origins] = [new Map<string, Request>(), new Map<string, Origin>()];
  let [position, timeMs, missingEntries] = [
    source.earlier?.bounds.THSM_REQ.settled ?? 0,
    -Infinity,
    0,
  ];
  for await (const entry of source.entries("THSM_REQ")) {
    const requests = requestsIn(entry);
    if (requests === undefined || !("message" in entry)) continue;
    const beforeMs = timeMs;
    timeMs = Date.parse(entry.message.time);
    if (timeMs >= sinceMs && beforeMs <= untilMs)
      missingEntries += Math.max(0, entry.seq - position - 1);
    position = Math.max(position, entry.seq);
    if (position % 256 === 0) onProgress(`read ${position} of ${last} requests`);
    if (timeMs < sinceMs || timeMs > untilMs) continue;
    for (const body of requests) {
      if (body.key !== (key ?? body.key) || body.session !== (session ?? body.session)) continue;
      const own = { client: body.client, session: body.session, key: body.key };
      const origin = origins.getOrInsert(Object.values(own).join(" "), own);
      const request = { origin, key: origin.key, rid: body.rid, time: Math.floor(timeMs / 1000) };
      for (const id of idsOf(body)) left.getOrInsert(id, request);
    }
    if (left.size > maxInputs) {
      const text = `the period has more than ${maxInputs} signatures: split it with --since and --until`;
      throw new HsmError("ERR_INVALID_ARGUMENT", text);
    }
  }
  return {
    left,
    missingEntries: missingEntries + (timeMs <= untilMs ? Math.max(0, last - position) : 0),
  };
}

async function groupsOf(
  left: Iterable<Request>,
  source: HistorySource,
  cluster: Cluster,
): Promise<UnexplainedGroup[]> {
  const [labels, applications] = [await readLabels(source, cluster), await applicationsIn(source)];
  const timeOf = ({ time }: Request): string =>
    new Date(1000 * time).toISOString().replace(".000", "");
  return [...Map.groupBy(left, ({ origin }) => origin)].map(
    ([origin, inputs]): UnexplainedGroup => {
      const requests = [...new Set(inputs)].map((one) => ({ time: timeOf(one), rid: one.rid }));
      const application = applications.get(`${origin.client} ${origin.session}`);
      return {
        ...origin,
        ...(application && { application }),
        label: labels.get(origin.key)?.label ?? "",
        inputs: inputs.length,
        first: requests[0]?.time ?? "",
        last: requests.at(-1)?.time ?? "",
        requests: requests.slice(0, maxListed),
      };
    },
  );
}

async function applicationsIn(source: HistorySource): Promise<Map<string, string>> {
  const applications = new Map<string, string>();
  for await (const entry of source.entries("THSM_AUDIT")) {
    // Nearly all entries are results, which need no parsing.
    if (!("message" in entry) || !Buffer.from(entry.message.payload).includes("session-opened"))
      continue;
    const event = readIn(entry, readAuditEvent);
    if (event?.type === "session-opened")
      applications.set(`${event.client} ${event.session}`, event.application);
  }
  return applications;
}
