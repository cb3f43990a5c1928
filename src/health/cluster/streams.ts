/**
 * @module Asks NATS about the streams. A client may not, so it tries the subjects that it uses, and relies on the nodes for the
 * rest.
 */
import { setTimeout as delay } from "node:timers/promises";
import { JetStreamApiCodes, JetStreamApiError, type JetStreamManager } from "@nats-io/jetstream";
import { PermissionViolationError, RequestError, type MsgHdrs, type NatsConnection } from "nats";
import { openManager } from "../../streams/access/manager.js";
import { probeHeaders } from "../../streams/access/probe.js";
import { StreamReader } from "../../streams/access/read.js";
import { isStandalone, missingResponderCheck } from "../../streams/access/refusals.js";
import { inboxPrefixOf } from "../../streams/connection/connection.js";
import { nodeConsumer } from "../../streams/layout/settings.js";
import { sharesTo, streamNames } from "../../streams/wire/subjects.js";
import { waitAtMost } from "../../base/util/waiting.js";
import { keysLastMs } from "./key-forecast.js";
import type { ConsumerView, StreamView, View } from "./view.js";

const answerMs = 3000;
/** A client asks several times, because a stream may be electing its leader, or a frozen server may get the question. */
const attemptsMs = [300, 600, 900, 1500];
const retryMs = 400;
const flushMs = 1000;
const nodeSubscriptions = 9;

export interface Asker extends Pick<View, "name" | "role" | "cluster"> {
  readonly connection: NatsConnection;
}

/**
 * `isEveryServerUp`: otherwise a client cannot tell a missing stream from one that has too few servers. `nodes` are those
 * whose consumers are wanted.
 */
export async function lookAtStreams(
  asker: Asker,
  isEveryServerUp: boolean,
  nodes: readonly string[] = [],
): Promise<Partial<View>> {
  const { role, connection } = asker;
  if (role === "client") return await tryStreams(asker, isEveryServerUp);
  const manager = await openManager(connection, answerMs);
  const [account, ...streams] = await Promise.all([
    role === "node" || role === "server" ? undefined : lookAtAccount(manager),
    ...Object.values(streamNames).map((stream) => lookAtStream(connection, manager, stream)),
  ]);
  const mayAnswer = streams.every(({ state }) => state === "led" || state === "hidden");
  const consumers = (mayAnswer ? nodes : []).map((node) => lookAtConsumer(manager, node));
  return { streams, account, consumers: await Promise.all(consumers) };
}

async function lookAtStream(
  connection: NatsConnection,
  manager: JetStreamManager,
  stream: string,
): Promise<StreamView> {
  try {
    const askedMs = Date.now();
    const info = await manager.streams.info(stream);
    const theirsMs = Date.parse(String(Reflect.get(info, "ts")));
    const clockMs = Math.max(0, theirsMs - Date.now()) + Math.min(0, theirsMs - askedMs);
    const lastsMs =
      stream === streamNames.keys
        ? await keysLastMs(new StreamReader(connection), info, askedMs).catch(() => undefined)
        : undefined;
    return { stream, state: "led", info, clockMs, lastsMs };
  } catch (error) {
    if (isDenied(error)) return { stream, state: "hidden" };
    const isMissing = isApiError(error, JetStreamApiCodes.StreamNotFound);
    return { stream, state: isMissing ? "missing" : "leaderless" };
  }
}

async function lookAtAccount(manager: JetStreamManager): Promise<View["account"]> {
  try {
    return await manager.getAccountInfo();
  } catch (error) {
    const isDisabled = isApiError(error, JetStreamApiCodes.JetStreamNotEnabledForAccount);
    return isDisabled ? "disabled" : "unanswered";
  }
}

async function lookAtConsumer(manager: JetStreamManager, node: string): Promise<ConsumerView> {
  try {
    return { node, info: await manager.consumers.info(streamNames.deals, nodeConsumer(node)) };
  } catch (error) {
    const isAbsent = isApiError(error, JetStreamApiCodes.ConsumerNotFound);
    return { node, info: isAbsent ? "absent" : "unanswered" };
  }
}

function isDenied(error: unknown): boolean {
  return error instanceof Error && error.cause instanceof PermissionViolationError;
}

function isApiError(error: unknown, code: number): boolean {
  return error instanceof JetStreamApiError && error.code === code;
}

type ProbeOutcome = "answered" | "denied" | "no-responder" | "silence";

async function tryStreams(asker: Asker, isEveryServerUp: boolean): Promise<Partial<View>> {
  const { connection, name } = asker;
  const denied: string[] = [];
  const answers = connection.subscribe(sharesTo(name, "probe"), {
    callback: (error) => {
      if (error !== null) denied.push(`subscribe to thsm.v1.share.*.${name}.>`);
    },
  });
  const headers = probeHeaders(connection);
  const tryStream = async (stream: string, prefix: string, isWritten: boolean) => {
    const [read, published] = await Promise.all([
      ask(asker, `$JS.API.DIRECT.GET.${stream}.${prefix}.probe`),
      headers && isWritten ? ask(asker, `${prefix}.probe`, headers) : undefined,
    ]);
    if (published === "denied") denied.push(`publish to ${prefix}.>`);
    // Any replica answers a read, but only the leader answers a publication.
    const outcome = published === undefined || published === "denied" ? read : published;
    return { stream, read, isLed: outcome === "answered" || outcome === "denied" };
  };
  const tried = await Promise.all([
    tryStream(streamNames.keys, "thsm.v1.key", false),
    tryStream(streamNames.requests, `thsm.v1.req.${name}`, true),
    tryStream(streamNames.shares, `thsm.v1.share.*.${name}`, false),
    tryStream(streamNames.audit, `thsm.v1.audit.client.${name}`, true),
  ]);
  if (!answers.isClosed()) answers.unsubscribe();
  const isConclusive =
    isStandalone(connection) || (isEveryServerUp && tried.some(({ read }) => read === "answered"));
  const streams = tried.map(({ stream, read, isLed }): StreamView => {
    if (isLed) return { stream, state: "led" };
    return { stream, state: isConclusive && read === "no-responder" ? "missing" : "leaderless" };
  });
  return { streams, denied };
}

async function ask(
  { connection }: Asker,
  subject: string,
  headers?: MsgHdrs,
): Promise<ProbeOutcome> {
  let outcome: ProbeOutcome = "silence";
  const lacksResponder = missingResponderCheck(connection);
  for (const timeout of attemptsMs) {
    try {
      await connection.request(subject, "", { timeout, ...(headers && { headers }) });
      return "answered";
    } catch (error) {
      if (!(error instanceof RequestError)) {
        if (headers === undefined && lacksResponder()) outcome = "no-responder";
        continue;
      }
      if (isDenied(error)) return "denied";
      if (error.isNoResponders()) outcome = "no-responder";
      await delay(retryMs);
    }
  }
  return outcome;
}

/**
 * Whether NATS limits a connection to fewer subscriptions than a node needs. Such a node still sends heartbeats,
 * but misses requests or round messages.
 */
export async function areSubscriptionsLimited({ connection }: Asker): Promise<boolean> {
  if (connection.isClosed()) return false;
  let isLimited = false;
  void (async () => {
    for await (const status of connection.status())
      isLimited ||= status.type === "error" && /maximum subscriptions/i.test(status.error.message);
  })();
  const probes = Array.from({ length: nodeSubscriptions }, (_, i) =>
    connection.subscribe(`${inboxPrefixOf(connection)}.probe.${i}`, { callback: () => undefined }),
  );
  for (const one of probes) one.unsubscribe();
  // The server answers in order, and the second flush lets the loop above see the last refusal.
  const flushed = connection.flush().then(() => connection.flush());
  await waitAtMost(flushMs, flushed).catch(() => undefined);
  return isLimited;
}
