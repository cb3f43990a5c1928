/**
 * Checks the streams and consumers that a member is permitted to query, and the NATS server's clock.
 *
 * @module
 */
import {
  JetStreamApiCodes,
  JetStreamApiError,
  jetstreamManager,
  type JetStreamManager,
  type StreamInfo,
} from "@nats-io/jetstream";
import type { NatsConnection } from "nats";
import { reasonOf } from "../../errors.js";
import { evicts } from "../../streams/eviction.js";
import { streamFaultsOf } from "../../streams/faults.js";
import { lastsMs } from "../../streams/stream-usage.js";
import { nodeConsumers, sizedStreams, sizeFlagsLike } from "../../streams/settings.js";
import { keptStreams, streamNames } from "../../streams/subjects.js";
import { dayMs } from "../../util/durations.js";
import { roughly } from "./directories.js";
import type { DoctorRun } from "./doctor-run.js";
import { editAndRestart, responseTimeoutMs, type Login } from "./servers.js";

export const maxClockSkewMs = 1000;
export const provision = "thsm provision --dir ./cluster";
const permitChanges = "after docs/storage.md, “Allow stream changes temporarily”";
const putBack =
  "mount or put back the original store on the NATS servers, and restart them. Do not create the streams again, which makes matters worse. Only if the store is lost, follow docs/recovery.md";
const findStore =
  "thsm doctor    # on each NATS server, to find the store that must be mounted or put back";
const republishing =
  "the streams still republish, so one malformed message can crash a NATS server: upgrade and start all nodes and agents, with nats-server 2.10 or later. The agents then remove that setting (docs/upgrade.md)";
const fullWarningMs = 14 * dayMs;
const alarmFraction = 0.8;

export async function checkStreams(
  run: DoctorRun,
  login: Login,
  connection: NatsConnection,
): Promise<void> {
  const { role } = login;
  // A client may not query streams. It gets the same information from the nodes' reports.
  if (role === "client") return;
  run.recordCheck(`the streams, the consumers and the clock, as ${login.name}`);
  const manager = await jetstreamManager(connection, {
    checkAPI: false,
    timeout: responseTimeoutMs,
  });
  const names: readonly string[] = role === "node" ? keptStreams : Object.values(streamNames);
  const infos = new Map<string, StreamInfo>();
  const missing: string[] = [];
  await Promise.all(
    names.map(async (stream) => {
      const startMs = Date.now();
      try {
        const info = await manager.streams.info(stream);
        infos.set(stream, info);
        checkClock(run, Reflect.get(info, "ts"), startMs, Date.now());
      } catch (error) {
        if (isApiError(error, JetStreamApiCodes.StreamNotFound)) missing.push(stream);
        else reportQueryFailure(run, stream, error);
      }
    }),
  );
  if (missing.length > 0) reportMissing(run, missing.toSorted(), infos);
  for (const name of names) {
    const info = infos.get(name);
    if (info !== undefined) checkStream(run, info, login.cluster.servers.length);
  }
  if (missing.length > 0 || !infos.has(streamNames.requests)) return;
  const nodes = role === "node" ? [login.name] : login.cluster.parties.map(({ name }) => name);
  await Promise.all(nodes.map((node) => checkConsumers(run, manager, node)));
  if (role === "node") return;
  await checkAccount(run, manager).catch((error: unknown) =>
    reportQueryFailure(run, "the account", error),
  );
}

function isApiError(error: unknown, code: number): boolean {
  return error instanceof JetStreamApiError && error.code === code;
}

/** A stream that does not answer is not missing, and must not be created again. */
function reportQueryFailure(run: DoctorRun, what: string, error: unknown): void {
  const reason = reasonOf(error);
  // The permission check already reports this.
  if (/permission/i.test(reason)) return;
  if (/not enabled/i.test(reason)) {
    const text = `NATS answers, but JetStream is not enabled for the account THSM (${reason}): restore the generated server.conf on the servers`;
    run.report("JETSTREAM_OFF", text, `${editAndRestart}    # on each NATS server`, "account");
  } else reportNoLeader(run, `${what}: ${reason}`);
}

export function reportNoLeader(run: DoctorRun, detail: string): void {
  const text = `NATS answers, but JetStream has no leader (${detail}): most servers must run, have free disk space, and reach each other on port 6222`;
  run.report("JETSTREAM_OFF", text, "thsm doctor    # on each NATS server", "leader");
}

/** The command gives a lost stream a capacity in proportion to the others, never the small default. */
export function reportMissing(
  run: DoctorRun,
  missing: readonly string[],
  infos: ReadonlyMap<string, StreamInfo> = new Map(),
): void {
  const lost = sizedStreams.filter((kind) => missing.includes(streamNames[kind]));
  const sizes = sizedStreams.map((kind) => [kind, infos.get(streamNames[kind])?.config.max_bytes]);
  const flags =
    infos.size > 0
      ? sizeFlagsLike(Object.fromEntries(sizes), lost)
      : lost.map((kind) => `--${kind} SIZE`).join(" ");
  const start = `missing streams: ${missing.join(", ")}`;
  const create = `${provision} ${flags}`.trim();
  if (missing.includes(streamNames.keys)) {
    const text = `${start}. If the cluster has had keys, ${putBack}. ${run.hasRoster ? "A new cluster gets its streams once all NATS servers have joined" : `Only for a new cluster, run ${create}`}`;
    run.report("STREAM_MISSING", text, findStore, "streams");
    return;
  }
  const text = `${start}. If a store with them still exists, put it back. Otherwise create them on the admin workstation with the capacity that they had or need (docs/storage.md, “Stream capacity”). If they existed before, the audit log has lost their entries: see docs/recovery.md`;
  run.report("STREAM_MISSING", text, create, "streams");
}

/**
 * Returns whether a node refuses to sign because a stream that it knew is missing. That is one finding for all nodes,
 * and it overrides the advice to create the streams.
 */
export function findLostStore(run: DoctorRun, node: string, reason: string): boolean {
  const [lost] = /THSM_\w+ no longer exists/.exec(reason) ?? [];
  if (lost === undefined || !run.has("STREAM_MISSING", "streams")) return false;
  const text = `Node ${node} refuses to sign because ${lost}, so NATS does not run on the store that it had before: ${putBack}`;
  run.amend("STREAM_MISSING", "streams", (found) => {
    const [missing] = /^missing streams: [^.]*\. /.exec(found.text) ?? [""];
    return { text: missing + text, command: findStore };
  });
  return true;
}

/** Returns a hint to append to a node's reason for refusing to sign, if a wrong NATS store would explain it. */
export function storeHint(reason: string): string {
  // Nodes of 0.2.0 report a truncation with "ends at".
  return /THSM_\w+ (was replaced|was truncated|ends at|has changed since|delivered two)/.test(
    reason,
  )
    ? `; if NATS was started on an empty, older or foreign store, ${putBack}`
    : "";
}

export function reportAltered(run: DoctorRun, stream: string, text: string): void {
  const command = `nats stream edit ${Object.values<string>(streamNames).includes(stream) ? stream : "STREAM"} --interactive    # as the provisioner, ${permitChanges}`;
  run.report("STREAM_ALTERED", text, command, stream);
}

export function reportFull(run: DoctorRun, stream: string, text: string): void {
  const kind = sizedStreams.find((one) => streamNames[one] === stream);
  const grow = `${provision} --grow --${kind ?? "requests"} SIZE`;
  // A rotation keeps all of THSM_KEY.
  const command =
    kind === "keys"
      ? run.hasRoster
        ? "thsm agent set --key-storage SIZE    # on each NATS server"
        : `${grow}    # on the admin workstation`
      : `thsm audit rotate /archive/$(date +%F)    # as the auditor; or on the admin workstation: ${grow}`;
  run.report(
    "STREAM_FILLS",
    run.hasRoster ? text : `${text}; do the following ${permitChanges}`,
    command,
    stream,
  );
}

function checkStream(run: DoctorRun, info: StreamInfo, servers: number): void {
  const { name, max_bytes: maxBytes, max_msgs: maxMessages, num_replicas: replicas } = info.config;
  const { bytes, first_ts: since } = info.state;
  const fault = streamFaultsOf(info, run.hasRoster).find(
    ({ code }) => code === "stream-misconfigured",
  );
  if (fault !== undefined) reportAltered(run, name, fault.text);
  if (run.hasRoster && info.config.republish !== undefined) run.note(republishing);
  if (maxMessages > 0) {
    const text = `${name} has max_msgs ${maxMessages}, so it refuses or erases messages beyond that number: set max_msgs to -1`;
    reportAltered(run, name, text);
  }
  if (servers >= 3 && replicas < 3) {
    const text = `${name} has only ${replicas} of 3 replicas, so one NATS server's failure stops it: set num_replicas to 3`;
    reportAltered(run, name, text);
  }
  const left = lastsMs({ stream: name, bytes, maxBytes, since }, Date.now()) ?? Infinity;
  if (maxBytes <= 0 || name === streamNames.deals || evicts(info.config)) return;
  if (bytes < alarmFraction * maxBytes && left > fullWarningMs) return;
  const days = left === Infinity ? "" : ` and will be full in ${Math.floor(left / dayMs)} days`;
  reportFull(run, name, `${name} is ${Math.floor((100 * bytes) / maxBytes)} % full${days}`);
}

async function checkConsumers(
  run: DoctorRun,
  manager: JetStreamManager,
  node: string,
): Promise<void> {
  for (const [stream, wanted] of nodeConsumers(node)) {
    const name = wanted.durable_name ?? "";
    const what = `the consumer ${name} of ${stream}`;
    try {
      const { config, paused } = await manager.consumers.info(stream, name);
      const fields = ["filter_subject", "ack_policy", "deliver_policy", "headers_only"] as const;
      const wrong = fields.filter((field) => (config[field] || "") !== (wanted[field] ?? ""));
      const states = wrong.map((field) => `has ${field} ${config[field]}`);
      if (paused === true) states.push("is paused");
      if (states.length === 0) continue;
      const text = `${what} ${states.join(" and ")}, so node ${node} misses messages (docs/troubleshooting.md, “Recreate a node's consumer”)`;
      run.report(
        "CONSUMER_WRONG",
        text,
        `nats consumer rm ${stream} ${name} && ${provision}    # on the admin workstation, while the node is stopped`,
      );
    } catch (error) {
      if (isApiError(error, JetStreamApiCodes.StreamNotFound)) reportMissing(run, [stream]);
      else if (!isApiError(error, JetStreamApiCodes.ConsumerNotFound))
        reportQueryFailure(run, what, error);
      else
        reportNoConsumer(
          run,
          node,
          `${what} does not exist, so node ${node} cannot read that stream`,
        );
    }
  }
}

export function reportNoConsumer(run: DoctorRun, node: string, text: string): void {
  run.report("CONSUMER_WRONG", text, `${provision}    # on the admin workstation`, node);
}

/** An account's limit can be lowered below the streams' own, and then stops them first. */
async function checkAccount(run: DoctorRun, manager: JetStreamManager): Promise<void> {
  const { storage, limits } = await manager.getAccountInfo();
  if (limits.max_storage <= 0 || storage < alarmFraction * limits.max_storage) return;
  const text = `the streams take ${roughly(storage)} of the ${roughly(limits.max_storage)} that max_file of the account THSM allows: raise it ${run.hasRoster ? "on each server" : "in each server.conf"} (docs/storage.md, “Enlarge the streams”)`;
  run.report("STREAM_FILLS", text, `${editAndRestart}    # on each NATS server`);
}

/** nats-server reports its time since version 2.10. */
function checkClock(run: DoctorRun, serverTime: unknown, fromMs: number, toMs: number): void {
  const theirs = typeof serverTime === "string" ? Date.parse(serverTime) : NaN;
  const offMs = Math.max(fromMs - theirs, theirs - toMs);
  if (!(offMs > maxClockSkewMs)) return;
  const side = theirs < fromMs ? "ahead of" : "behind";
  const text = `this machine's clock is ${Math.round(offMs / 1000)} s ${side} the NATS server's; run this on the machine whose clock is wrong`;
  run.report("CLOCK_OFF", text, "timedatectl set-ntp true", "server");
}
