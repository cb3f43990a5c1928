/**
 * @module The state of the streams for `thsm status`. Operators and auditors ask NATS. A client may not, so it tries the
 * subjects that it uses, and relies on the nodes for the rest.
 */
import { setTimeout as delay } from "node:timers/promises";
import {
  jetstreamManager,
  JetStreamApiCodes,
  JetStreamApiError,
  type StreamInfo,
} from "@nats-io/jetstream";
import { PermissionViolationError, RequestError, type MsgHdrs } from "nats";
import type { OpenMember } from "../../members/member.js";
import { evicts } from "../../streams/eviction.js";
import { enlargeKeys, type Fault, streamOf } from "../../streams/faults.js";
import { probeHeaders } from "../../streams/probe.js";
import { StreamReader } from "../../streams/read.js";
import { lastsMs } from "../../streams/stream-usage.js";
import { nodeConsumer } from "../../streams/settings.js";
import { keptStreams, sharesTo, streamNames, type KeptStream } from "../../streams/subjects.js";
import { dayMs } from "../../util/durations.js";
import { keysLastMs } from "./key-forecast.js";
import type { StreamCopies } from "./health.js";
import type { StatusFinding } from "../findings.js";
import { withoutPlaceholder } from "./server-names.js";
import type { StreamStatus } from "./types.js";
import { keepsUp } from "../../streams/replicas.js";

const answerMs = 3000;
/** A client asks several times, because a stream may be electing its leader, or a frozen server may get the question. */
const attemptsMs = [300, 600, 900, 1500];
const retryMs = 400;
const flushMs = 1000;
const nodeSubscriptions = 9;
const nanosInMs = 1_000_000;
/** Enough to order disks. */
const keysWarningMs = 90 * dayMs;

export interface StreamView {
  readonly stream: string;
  /** Absent for a client, and when nobody answers for the stream. */
  readonly info?: StreamInfo;
  /** Only for THSM_KEY: the time until it reaches its reserve. */
  readonly lastsMs?: number | undefined;
  readonly isLed: boolean;
  readonly isMissing: boolean;
}

export interface StreamsSeen {
  readonly views: readonly StreamView[];
  /** What NATS does not permit the asking client, although signing needs it. */
  readonly denied: readonly string[];
}

/** `isEveryServerUp`: otherwise a client cannot tell a missing stream from one that has too few servers. */
export async function lookAtStreams(
  member: OpenMember,
  isEveryServerUp: boolean,
): Promise<StreamsSeen> {
  if (member.role === "client") return await tryStreams(member, isEveryServerUp);
  const manager = await jetstreamManager(member.connection, { checkAPI: false, timeout: answerMs });
  const views = await Promise.all(
    Object.values(streamNames).map(async (stream): Promise<StreamView> => {
      try {
        const view = {
          stream,
          info: await manager.streams.info(stream),
          isLed: true,
          isMissing: false,
        };
        if (stream !== streamNames.keys) return view;
        const forecast = keysLastMs(new StreamReader(member.connection), view.info, Date.now());
        return { ...view, lastsMs: await forecast.catch(() => undefined) };
      } catch (error) {
        const isMissing =
          error instanceof JetStreamApiError && error.code === JetStreamApiCodes.StreamNotFound;
        return { stream, isLed: false, isMissing };
      }
    }),
  );
  return { views, denied: [] };
}

type ProbeOutcome = "answered" | "denied" | "unanswered";

async function tryStreams(member: OpenMember, isEveryServerUp: boolean): Promise<StreamsSeen> {
  const { connection, name } = member;
  const denied: string[] = [];
  const answers = connection.subscribe(sharesTo(name, "probe"), {
    callback: (error) => {
      if (error !== null) denied.push(`subscribe to thsm.v1.share.*.${name}.>`);
    },
  });
  const subjects: Record<KeptStream, string> = {
    THSM_KEY: "thsm.v1.key.probe",
    THSM_REQ: `thsm.v1.req.${name}.probe`,
    THSM_SHARE: `thsm.v1.share.*.${name}.probe`,
    THSM_AUDIT: `thsm.v1.audit.client.${name}.probe`,
  };
  const headers = probeHeaders(connection);
  const written: readonly KeptStream[] = [streamNames.requests, streamNames.audit];
  const tried = await Promise.all(
    keptStreams.map(async (stream) => {
      const subject = subjects[stream];
      const [read, published] = await Promise.all([
        ask(member, `$JS.API.DIRECT.GET.${stream}.${subject}`),
        headers !== undefined && written.includes(stream)
          ? ask(member, subject, headers)
          : undefined,
      ]);
      if (published === "denied") denied.push(`publish to ${subject.replace(/probe$/, ">")}`);
      // Any replica answers a read, but only the leader answers a publication.
      const outcome = published === undefined || published === "denied" ? read : published;
      return { stream, read, isLed: outcome !== "unanswered" };
    }),
  );
  if (!answers.isClosed()) answers.unsubscribe();
  const isConclusive = isEveryServerUp && tried.some(({ read }) => read === "answered");
  const views = tried.map(({ stream, read, isLed }): StreamView => {
    return { stream, isLed, isMissing: isConclusive && !isLed && read === "unanswered" };
  });
  return { views, denied };
}

async function ask(
  { connection }: OpenMember,
  subject: string,
  headers?: MsgHdrs,
): Promise<ProbeOutcome> {
  for (const timeout of attemptsMs) {
    try {
      await connection.request(subject, "", { timeout, ...(headers && { headers }) });
      return "answered";
    } catch (error) {
      if (!(error instanceof RequestError)) continue;
      if (error.cause instanceof PermissionViolationError) return "denied";
      await delay(retryMs);
    }
  }
  return "unanswered";
}

export function copiesOf(view: StreamView, faults: readonly Fault[]): StreamCopies {
  const { stream, info, isLed } = view;
  const has = (code: Fault["code"]): boolean =>
    faults.some((one) => one.code === code && one.stops === "signing" && streamOf(one) === stream);
  return {
    stream,
    isMissing: view.isMissing || (!isLed && has("stream-missing")),
    isLed,
    leader: info?.cluster?.leader,
    replicas: (info?.cluster?.replicas ?? []).map((replica) => ({
      name: replica.name,
      // Signing does not write to THSM_KEY, and a few missing entries may be all that it has.
      current: replica.current || (stream !== streamNames.keys && keepsUp(replica)),
      offline: replica.offline,
      silentMs: replica.active / nanosInMs,
    })),
    isFull: has("stream-full"),
    isMisconfigured: has("stream-misconfigured"),
  };
}

/** `isEveryServerUp`: a server that does not even greet has its own warning. */
export function findingsOfStreams(
  { views, denied }: StreamsSeen,
  faults: readonly Fault[],
  isEveryServerUp: boolean,
): StatusFinding[] {
  return [
    ...denied.map((what): StatusFinding => {
      const text = `NATS does not permit this client to ${what}: run thsm doctor on the NATS servers, to restore its permissions in server.conf`;
      return { code: "permission-denied", text };
    }),
    // At 0, the nodes report the reserve.
    ...views.flatMap(({ lastsMs: leftMs = 0 }): StatusFinding[] => {
      const text = `THSM_KEY will refuse new keys in about ${Math.ceil(leftMs / dayMs)} days: ${enlargeKeys}`;
      return leftMs > 0 && leftMs < keysWarningMs ? [{ code: "stream-filling", text }] : [];
    }),
    ...faults
      .filter(
        ({ code }) => code !== "stream-missing" && (code !== "server-away" || isEveryServerUp),
      )
      .map(({ code, text }) => ({ code, text: withoutPlaceholder(text) })),
  ];
}

/** `forecastMs` replaces the estimate from the average growth. */
export function statusOf(
  { config, state, cluster }: StreamInfo,
  forecastMs?: number,
): StreamStatus {
  const away = cluster?.replicas?.flatMap(({ name, offline }) => (offline ? [name] : [])) ?? [];
  const { messages, bytes, first_ts: since } = state;
  const { name: stream, max_bytes: maxBytes } = config;
  const mode = evicts(config) ? { evicts: true } : {};
  const lasts = forecastMs ?? lastsMs({ stream, bytes, maxBytes, since, ...mode }, Date.now());
  const lasting = lasts === undefined ? {} : { lastsMs: lasts };
  return { stream, messages, bytes, maxBytes, ...mode, ...lasting, away };
}

/** Undefined if the node has no consumer, or NATS does not answer. */
export async function lagOf({ connection }: OpenMember, node: string): Promise<number | undefined> {
  const manager = await jetstreamManager(connection, { checkAPI: false, timeout: answerMs });
  try {
    const info = await manager.consumers.info(streamNames.requests, nodeConsumer(node));
    return info.num_pending + info.num_ack_pending;
  } catch {
    return undefined;
  }
}

/** The consumer of a retired node looks like a node that falls ever further behind. */
export async function notesOnRetiredConsumers(member: OpenMember): Promise<string[]> {
  // With a roster, the agents remove such consumers.
  if (member.role === "client" || member.cluster.roster !== undefined) return [];
  const retired = member.cluster.nodes.filter((one) => one.retired).map(({ name }) => name);
  const lags = await Promise.all(retired.map((node) => lagOf(member, node)));
  const consumers = retired.filter((_, i) => lags[i] !== undefined).map(nodeConsumer);
  if (consumers.length === 0) return [];
  return [
    `retired nodes still have consumers on THSM_REQ (${consumers.join(", ")}): their backlog grows but takes no space, so exclude them from your monitoring`,
  ];
}

/**
 * Whether NATS limits a connection to fewer subscriptions than a node needs. Such a node still sends heartbeats,
 * but misses requests or round messages.
 */
export async function areSubscriptionsLimited({ connection, name }: OpenMember): Promise<boolean> {
  if (connection.isClosed()) return false;
  let isLimited = false;
  void (async () => {
    for await (const status of connection.status())
      isLimited ||= status.type === "error" && /maximum subscriptions/i.test(status.error.message);
  })();
  const probes = Array.from({ length: nodeSubscriptions }, (_, i) =>
    connection.subscribe(`_INBOX_${name}.probe.${i}`, { callback: () => undefined }),
  );
  for (const one of probes) one.unsubscribe();
  // The server answers in order, and the second flush lets the loop above see the last refusal.
  const flushed = connection.flush().then(() => connection.flush());
  const timer = new AbortController();
  const late = delay(flushMs, undefined, { signal: timer.signal });
  await Promise.race([flushed, late]).catch(() => undefined);
  timer.abort();
  return isLimited;
}
