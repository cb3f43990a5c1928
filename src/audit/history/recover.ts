/**
 * @module Rebuilds THSM_KEY from the nodes' key logs or from exports. It only appends, and plans each run from what the
 * stream holds, so it may be killed and repeated at any instant.
 */
import { setTimeout as delay } from "node:timers/promises";
import { HsmError, reasonOf } from "../../base/errors.js";
import { previewRevival } from "../../keys/destruction.js";
import { oneHistory } from "../../keys/histories.js";
import type { Omission } from "../../keys/omission.js";
import { describeState, planRecovery } from "../../keys/recovery.js";
import { openMember, type OpenMember } from "../../streams/members/member.js";
import { readAck } from "../../streams/access/acks.js";
import type { StoredMessage } from "../../streams/wire/envelope.js";
import { signatureHeaders } from "../../streams/connection/headers.js";
import { listenForHeartbeats } from "../../streams/channels/heartbeats.js";
import { maxKeyMessageBytes } from "../../streams/wire/keys.js";
import { StreamReader } from "../../streams/access/read.js";
import { allKeys, parseSubject, streamNames } from "../../streams/wire/subjects.js";
import { omissionWarnings, readSources, type ReadSource } from "./key-sources.js";

export interface RecoverOptions {
  /** Key logs of nodes, and directories of exports. */
  readonly sources: readonly string[];
  /** Each is an operator.toml or a client.toml. The first publishes whatever is not an object of one of the others. */
  readonly logins: readonly [string, ...string[]];
  /** Leaves out the flood of a retired client. */
  readonly omit?: Omission;
  /** Publishes nothing. */
  readonly isDryRun?: boolean;
  readonly onProgress?: (done: number, total: number) => void;
}

export interface RecoveredKeys {
  readonly sources: readonly { readonly name: string; readonly messages: number }[];
  /** How many messages the stream lacked, and how many of these were published. */
  readonly missing: number;
  readonly published: number;
  /** The keys that are active or can be revived. */
  readonly keys: readonly {
    readonly keyId: string;
    readonly label: string;
    readonly fate: string;
  }[];
  readonly warnings: readonly string[];
}

/** A node sends a heartbeat every second. */
const listenMs = 1500;
const publishMs = 15_000;
const repeat = "Keep all nodes and clients stopped, and repeat this command";

/** @throws HsmError `ERR_INVALID_ARGUMENT`, `ERR_CONFLICT`, `ERR_BROKER`, `ERR_BROKER_UNREACHABLE` */
export async function recoverKeys(options: RecoverOptions): Promise<RecoveredKeys> {
  const [login, ...more] = options.logins;
  const first = await openMember(login);
  const members = [first];
  try {
    for (const file of more) members.push(await openMember(file));
    const reader = members.find(({ role }) => role !== "operator" && role !== "client");
    if (reader !== undefined) {
      const text = `${reader.role} ${reader.name} cannot recover keys: specify an operator.toml or a client.toml`;
      throw new HsmError("ERR_INVALID_ARGUMENT", text);
    }
    const sources = await readSources(options.sources, first.cluster, options.omit);
    return await recover(options, sources, first, members);
  } finally {
    await Promise.all(members.map(({ connection }) => connection.close()));
  }
}

async function recover(
  { isDryRun = false, omit, onProgress }: RecoverOptions,
  sources: readonly ReadSource[],
  first: OpenMember,
  members: readonly OpenMember[],
): Promise<RecoveredKeys> {
  const { cluster } = first;
  const { last, stored } = await readStream(first);
  const plan = planRecovery(
    cluster,
    sources.map(({ name, messages }) => ({ name, messages: oneHistory(cluster, messages) })),
    stored,
  );
  const append = isDryRun ? [] : plan.append;
  if (append.some(({ subject }) => parseSubject(subject).kind === "key"))
    await requireStoppedNodes(first);
  /** Object → the client whose login is needed for its next event. */
  const waiting = new Map<string, string>();
  let published = 0;
  for (const message of append) {
    const subject = parseSubject(message.subject);
    const { object = "", client = "" } = subject.kind === "object" ? subject : {};
    if (waiting.has(object)) continue;
    const member = members.find(({ name }) => name === client) ?? first;
    if (await publishAt(member, message, last + published + 1)) {
      published++;
      onProgress?.(published, append.length);
    } else if (object === "") {
      throw new HsmError(
        "ERR_BROKER",
        `server.conf does not allow ${member.name} to publish on thsm.v1.key.*: use --as with a client.toml`,
      );
    } else {
      waiting.set(object, client);
    }
  }
  const warnings = [
    ...(omit === undefined ? [] : omissionWarnings(sources, omit)),
    ...plan.warnings,
    ...[...new Set(waiting.values())].map(
      (client) =>
        `certificates or data objects of client ${client} are still missing: repeat this command with --as and its client.toml`,
    ),
  ];
  if (sources.length < cluster.parties.length) {
    warnings.push(
      `only ${sources.length} of ${cluster.parties.length} key logs were given: a later refresh, destruction or thsm key keep may be missing`,
    );
  }
  return {
    sources: sources.map(({ name, messages }) => ({ name, messages: messages.length })),
    missing: plan.append.length,
    published,
    keys: plan.keys
      .filter(
        (one) =>
          one.state === "active" ||
          (one.state === "destroyed" && previewRevival(one) !== undefined),
      )
      .map((one) => ({ keyId: one.keyId, label: one.label, fate: describeState(one) })),
    warnings,
  };
}

async function readStream({
  connection,
}: OpenMember): Promise<{ last: number; stored: StoredMessage[] }> {
  const reader = new StreamReader(connection);
  const last = await reader.lastSeq(streamNames.keys, allKeys).catch((cause: unknown) => {
    const text = `cannot read THSM_KEY: ${reasonOf(cause)}; on an empty store, run thsm cluster provision first`;
    throw new HsmError("ERR_BROKER_UNREACHABLE", text, { cause });
  });
  const stored: StoredMessage[] = [];
  let entries = 0;
  for await (const entry of reader.replay(streamNames.keys, 1, last)) {
    if (entry.seq !== ++entries) {
      const text = `THSM_KEY has lost message ${entries}, and nodes do not accept a stream with gaps: move the store of every NATS server aside, run thsm cluster provision, and repeat this command`;
      throw new HsmError("ERR_CONFLICT", text);
    }
    if ("message" in entry) stored.push(entry.message);
  }
  return { last, stored };
}

/** A running node would act on the half of the history that it has seen, and reject dealings that look overdue. */
async function requireStoppedNodes({ cluster, connection }: OpenMember): Promise<void> {
  const running = new Set<string>();
  const subscription = listenForHeartbeats(cluster, connection, ({ node }) => running.add(node));
  await connection.flush();
  await delay(listenMs);
  subscription.unsubscribe();
  if (running.size === 0) return;
  const text = `nodes are running: ${[...running].toSorted().join(", ")}. Nothing was published. Stop all nodes and clients, and repeat this command`;
  throw new HsmError("ERR_CONFLICT", text);
}

/** Returns false if the login may not publish on the message's subject. */
async function publishAt(
  { connection }: OpenMember,
  message: StoredMessage,
  seq: number,
): Promise<boolean> {
  // Without Nats-Msg-Id: the stream must take an event again that a node has published too early.
  const signed = signatureHeaders(message.signature, maxKeyMessageBytes - message.payload.length);
  let ack;
  try {
    const limits = { headers: signed, timeout: publishMs };
    ack = readAck(await connection.request(message.subject, message.payload, limits));
  } catch (cause) {
    if (/permission/i.test(reasonOf(cause))) return false;
    const text = `no acknowledgement from THSM_KEY: ${reasonOf(cause)}. ${repeat}`;
    throw new HsmError("ERR_BROKER_UNREACHABLE", text, { cause });
  }
  if (ack === undefined || "refusal" in ack) {
    const code = ack?.refusal === "full" ? "ERR_STREAM_FULL" : "ERR_BROKER";
    throw new HsmError(
      code,
      `THSM_KEY refused a message: ${ack?.reason ?? "no reason given"}. ${repeat}`,
    );
  }
  if (ack.seq === seq) return true;
  throw new HsmError(
    "ERR_CONFLICT",
    `another member published on THSM_KEY during the recovery. ${repeat}`,
  );
}
