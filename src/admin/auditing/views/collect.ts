/**
 * Runs an audit and collects the data for a report. Memory use does not grow with the number of requests.
 *
 * @module
 */
import {
  consumeAudit,
  narrowed,
  replayHistory,
  Statistics,
  Transcripts,
  type Finding,
  type FindingCode,
  type HistorySource,
  type VerifyOptions,
} from "../../../audit/index.js";
import type { Cluster } from "../../../identity/cluster.js";
import { isInScope } from "../../../audit/checks/scope.js";
import { KeyNames } from "../../../health/key-names.js";
import { wasActivated } from "../../../keys/dealing.js";
import { toleratedCompromises } from "../../../keys/group-key.js";
import { dealingsOf, type KeyRecord } from "../../../keys/key-record.js";
import type { Report } from "./report.js";

export interface CollectOptions extends Pick<
  VerifyOptions,
  "recombine" | "scope" | "threads" | "onProgress"
> {
  /** The scope flags as the user typed them. */
  readonly asked?: readonly string[];
  readonly caveats?: readonly string[];
  readonly names?: KeyNames;
}

/** The limit on listed findings, per severity. */
const maxListed = 300;
/** Per statement. One run of the largest ceremony makes 384. */
const maxRrsigs = 1000;

const proofs: readonly FindingCode[] = [
  "AUDIT_WRONG_SHARE",
  "AUDIT_NODE_CULPRIT",
  "AUDIT_CHAIN_FORK",
];

export async function collectReport(
  source: HistorySource,
  cluster: Cluster,
  { asked = [], caveats = [], names = new KeyNames(), ...options }: CollectOptions = {},
): Promise<Report> {
  const nodes = cluster.nodes.map(({ name }) => name);
  const statistics = new Statistics(nodes, options.scope);
  const findings: Finding[] = [];
  const transcripts = new Transcripts(cluster, maxRrsigs);
  const { operations } = transcripts;
  // Collected from all findings, because the proof against a node may come after the last listed one.
  const culprits = new Set<string>();
  const suspects = new Set<string>();
  const named = new Set<string>();
  const listed = { finding: 0, note: 0, acknowledged: 0 };
  const codes = {
    finding: new Set<string>(),
    note: new Set<string>(),
    acknowledged: new Set<string>(),
  };
  const run = replayHistory(await narrowed(source, options.scope ?? {}, true), cluster, {
    ...options,
    events: true,
    signings: true,
  });
  const summary = await consumeAudit(run, (item) => {
    transcripts.add(item);
    if (item.type === "finding") {
      const { acknowledged, node, severity } = item.finding;
      const { code } = acknowledged ?? item.finding;
      const kind = acknowledged ? "acknowledged" : severity;
      codes[kind].add(code);
      if (listed[kind]++ < maxListed) findings.push(item.finding);
      if (node !== undefined && proofs.includes(code)) culprits.add(node);
      if (node !== undefined && code === "AUDIT_SUSPECT_SHARE") suspects.add(node);
      if (node !== undefined && severity === "finding") named.add(node);
    } else statistics.add(item);
  });
  const isWanted = (key: string | undefined): boolean =>
    key !== undefined && isInScope(options.scope, { key });
  const records = (): Iterable<KeyRecord> =>
    Iterator.from(operations.records()).filter(({ keyId }) => isWanted(keyId));
  return {
    cluster: cluster.name,
    madeAt: new Date(),
    scope: asked,
    caveats,
    titles: names.titlesOf(records(), cluster),
    fewestNodes: fewestNodesOf(records()),
    isRecombined: options.recombine ?? true,
    summary,
    statistics,
    findings,
    codes,
    operations: operations
      .list()
      .filter(({ key, formerKey }) => isWanted(key) || isWanted(formerKey)),
    transcripts: transcripts.list().filter(({ statement }) => isWanted(statement.keyId)),
    exposures: Object.fromEntries(
      Object.entries(operations.exposures()).filter(([key]) => isWanted(key)),
    ),
    nodes: {
      culprits,
      suspects,
      named,
      retired: new Set(nodes.filter((node) => !cluster.parties.some(({ name }) => name === node))),
    },
  };
}

/** Earlier dealings count too, because their shares may have been copied. */
function fewestNodesOf(records: Iterable<KeyRecord>): number | undefined {
  let fewest: number | undefined;
  for (const record of records)
    for (const { state, proposal } of dealingsOf(record))
      if (wasActivated(state))
        fewest = Math.min(fewest ?? Infinity, toleratedCompromises(proposal) + 1);
  return fewest;
}
