/** @module The rules on streams, consumers and the account's limit. They need only what `lookAtStreams` sees. */
import { isRotated } from "../../../streams/layout/eviction.js";
import { consumerFaultsOf, enlargeKeys } from "../../../streams/layout/faults.js";
import { streamNames } from "../../../streams/wire/subjects.js";
import { formatBytes } from "../../../base/util/byte-sizes.js";
import { dayMs } from "../../../base/util/durations.js";
import { unchecked } from "../../findings.js";
import { countServers } from "../reserves.js";
import { describeStreams, findStreamFaults } from "../stream-status.js";
import type { View } from "../view.js";
import { listAnswering, type Findings, type Rule } from "./rule.js";

export const streamRules: readonly Rule[] = [
  checkPresence,
  checkFaults,
  checkUsage,
  checkAccount,
  checkConsumers,
];

/** A stream or the account counts as filling from here on. */
const alarmShare = 0.8;
const fullWarningMs = 14 * dayMs;
const keysWarningMs = 365 * dayMs;

function* checkPresence(view: View): Findings {
  const { missing, leaderless, spare = 0 } = countServers(view);
  const runOn = listAnswering(view);
  if (missing.length > 0) {
    const remedy = missing.includes(streamNames.keys)
      ? "If the cluster has signed before, mount or put back the store of the NATS servers; if the store is lost, run thsm cluster recover. For a new cluster, run thsm join on all NATS servers"
      : "Confirm this with an operator's thsm status, then run thsm cluster provision with the sizes that you chose at installation";
    const text = `missing streams: ${missing.join(", ")}. ${remedy} (docs/repair/recovery.md)`;
    yield { code: "stream-missing", text, streams: missing, runOn };
  }
  const doubt =
    view.role === "client" ? ". An operator's thsm status can tell whether it is missing" : "";
  const cause =
    spare < 0 && view.greetings.length > 0
      ? "too few NATS servers work"
      : `the NATS servers are cut off from each other, their disks are full, or an election is in progress${doubt}`;
  for (const stream of leaderless) {
    const text = `${stream} has no leader: ${cause}`;
    yield { code: "stream-leaderless", text, streams: [stream], runOn };
  }
  const hidden = view.streams.flatMap(({ stream, state }) => (state === "hidden" ? stream : []));
  const why = "NATS does not permit this login to ask. Run thsm doctor on the NATS servers";
  if (hidden.length > 0) yield unchecked(hidden.join(", "), why);
}

function* checkFaults(view: View): Findings {
  const archiving = view.cluster.roster?.archiving ?? [];
  for (const { code, text, stream = "" } of findStreamFaults(view)) {
    const found = { code, text, streams: [stream] };
    if (code === "stream-missing" || code === "server-away") continue;
    if (code !== "stream-full") yield found;
    else if (stream === streamNames.keys)
      yield { ...found, cause: "keys", runOn: listAnswering(view) };
    else if (isRotated(stream) && archiving.length > 0)
      yield { ...found, cause: "archived", runOn: archiving };
    else yield { ...found, runOn: listAnswering(view) };
  }
  for (const { stream, info } of view.streams) {
    const replicas = info?.config.num_replicas ?? 3;
    const text = `${stream} has only ${replicas} of 3 replicas, so one NATS server's failure stops it: set num_replicas to 3`;
    if (view.cluster.servers.length >= 3 && replicas < 3)
      yield { code: "stream-misconfigured", text, streams: [stream] };
  }
}

function* checkUsage(view: View): Findings {
  const code = "stream-filling";
  for (const { stream, bytes, maxBytes, evicts, lastsMs = Infinity } of describeStreams(view)) {
    if (evicts || maxBytes <= 0) continue;
    // Trimming makes room in an archived stream, and THSM_KEY has a forecast of its own.
    const isDue =
      lastsMs < fullWarningMs && isRotated(stream) && !view.cluster.roster?.archiving.length;
    let text = `${stream} is ${Math.floor((100 * bytes) / maxBytes)} % full`;
    if (isDue) text += `, and will be full in ${Math.floor(lastsMs / dayMs)} days`;
    if (stream === streamNames.keys)
      text += ": once a new key would take it above 90 %, a rollover will stop its zone";
    if (isDue || bytes >= alarmShare * maxBytes) yield { code, text, streams: [stream] };
  }
  for (const { stream, lastsMs = 0 } of view.streams) {
    const text = `${stream} will refuse new keys in about ${Math.ceil(lastsMs / dayMs)} days: ${enlargeKeys}`;
    // At 0, the nodes report the reserve.
    if (lastsMs > 0 && lastsMs < keysWarningMs) yield { code, text, streams: [stream] };
  }
}

/** An account's limit can be lowered below the streams' own, and then stops them first. */
function* checkAccount(view: View): Findings {
  const { account, streams } = view;
  if (account === "disabled") {
    const text =
      "NATS answers, but JetStream is not enabled for the account THSM: run thsm doctor on the NATS servers";
    yield { code: "server-stopped", cause: "account", text, runOn: listAnswering(view) };
  } else if (account === "unanswered") {
    // A stream that does not answer either has its own warning.
    if (streams.every(({ state }) => state === "led"))
      yield unchecked("the limits of the account THSM");
  } else if (account !== undefined) {
    const [bytes, maxBytes] = [account.storage, account.limits.max_storage];
    let capacity = 0;
    for (const { info } of streams)
      if (info) capacity += info.config.max_bytes * info.config.num_replicas;
    if (maxBytes <= 0 || maxBytes >= capacity || bytes < alarmShare * maxBytes) return;
    const text = `the streams take ${Math.floor((100 * bytes) / maxBytes)} % of the ${formatBytes(maxBytes)} that max_file of the account THSM allows: run thsm agent set --storage on each server`;
    yield { code: "stream-filling", cause: "account", text };
  }
}

function* checkConsumers({ consumers, nodeReports }: View): Findings {
  // A node's report covers its own consumer.
  for (const { node, info } of consumers.filter((one) => !nodeReports.has(one.node))) {
    if (info === "unanswered") yield unchecked(`the consumer of node ${node}`);
    else
      for (const { code, text } of consumerFaultsOf(node, info))
        yield { code, node, cause: "consumer", text: `node ${node}: ${text}` };
  }
}
