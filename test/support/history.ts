/** @module A cluster's history as its auditor reads it, and a second cluster that is made to tell it. */
import { cp, readFile, writeFile } from "node:fs/promises";
import { join, relative } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "chai";
import { reservePort } from "./ports.js";
import { eventually } from "./eventually.js";
import { auditorConfigOf, startNats } from "../../src/admin/dev/cluster.js";
import { parseCheckpoint } from "../../src/streams/checkpoint/checkpoint.js";
import { parseNote } from "../../src/streams/checkpoint/note.js";
import { openHistory, witnessedCheckpoint, type OpenHistory } from "../../src/audit.js";
import type { VerifyOptions } from "../../src/audit/checks/verify.js";
import { readCluster } from "../../src/identity/cluster.js";
import { silentLogger } from "../../src/base/log.js";
import { connectNats } from "../../src/streams/connection/connection.js";
import { assembleMessage, type StoredMessage } from "../../src/streams/wire/envelope.js";
import { Publisher } from "../../src/streams/access/publish.js";
import { StreamReader } from "../../src/streams/access/read.js";
import { auditedSource, type Audited } from "../audit/audited.js";
import type { TestCluster } from "./dev-cluster.js";
import { settled } from "./settled.js";
import { keptStreams } from "../../src/streams/wire/subjects.js";

const agent = "agent-nats";

/** Exports instead of, or before, what the streams hold. */
type Exports = Pick<Parameters<typeof openHistory>[0], "exportDir" | "with">;

/** What the auditor of a cluster's directory reads, for as long as `use` takes. */
export async function withHistory<T>(
  { dir }: Pick<TestCluster, "dir">,
  use: (history: OpenHistory) => Promise<T>,
  exports: Exports = {},
): Promise<T> {
  const history = await openHistory({ configFile: auditorConfigOf(dir), ...exports });
  try {
    return await use(history);
  } finally {
    await history.close();
  }
}

/** What `thsm audit verify` finds, for tests of which the command is not the point: it takes a second to start. */
export async function auditOf(
  cluster: Pick<TestCluster, "dir">,
  options: VerifyOptions = {},
  exports: Exports = {},
): Promise<Audited> {
  if (exports.exportDir === undefined) await settled(cluster.dir, auditorConfigOf(cluster.dir));
  return await withHistory(
    cluster,
    (history) => auditedSource(history.source, history.cluster, options),
    exports,
  );
}

/** Leaves out the note of each archive's newest receipt, which a healthy cluster has too. */
export function withoutReceipts<T extends { readonly code: string }>(findings: readonly T[]): T[] {
  return findings.filter(({ code }) => code !== "AUDIT_ARCHIVED");
}

/** Waits until all nodes have signed a checkpoint of every request that is stored now, and returns it. */
export async function fullCheckpoint(place: Pick<TestCluster, "dir">): Promise<string> {
  const { last } = (await withHistory(place, ({ source }) => source.bounds())).THSM_REQ;
  const newest = async (): Promise<string | undefined> => {
    const note = await withHistory(place, ({ source, cluster }) =>
      witnessedCheckpoint(source, cluster, cluster.parties.length).catch(() => undefined),
    );
    if (note !== undefined && parseCheckpoint(parseNote(note).text).size >= last) return note;
    // Each look logs in and reads the stream again, and nodes sign at most once a second.
    return await sleep(200, undefined);
  };
  return await eventually(`a checkpoint of ${last} requests`, newest, 120_000);
}

/** Every stored message, in order of streams and of storage. */
export function readHistory(cluster: TestCluster): Promise<StoredMessage[]> {
  return withHistory(cluster, async ({ source }) => {
    const messages: StoredMessage[] = [];
    for (const stream of keptStreams) {
      for await (const entry of source.entries(stream)) {
        // What is no message has no sender either: nothing to look at here.
        if ("message" in entry) messages.push(entry.message);
      }
    }
    return messages;
  });
}

/** A message's body, for tests to look at; nothing when it is no JSON. */
export function bodyOf({ payload }: { readonly payload: Uint8Array }): Record<string, unknown> {
  try {
    return JSON.parse(Buffer.from(payload).toString("utf8")) as Record<string, unknown>;
  } catch {
    return {};
  }
}

/** A cluster's directory with the same members and an empty nats-server, which is left running. Returns the directory. */
async function twin(cluster: TestCluster, name: string): Promise<string> {
  const dir = cluster.path(name);
  // Running nodes rename files in their data directories, which would break the copy.
  const left = /^(nats\/store|run|log|nodes\/[^/]+\/data)$|\.sock$/;
  await cp(cluster.dir, dir, {
    recursive: true,
    filter: (from) => !left.test(relative(cluster.dir, from)),
  });
  const [oldUrl = ""] = (await readCluster(join(dir, "provisioner/cluster.toml"))).servers;
  const oldPort = new URL(oldUrl).port;
  const port = await reservePort();
  const parts = ["provisioner", "auditor", "client"].map((part) => `${part}/cluster.toml`);
  for (const file of ["nats/server.conf", ...parts]) {
    const text = await readFile(join(dir, file), "utf8");
    const moved = text.replaceAll(`:${oldPort}`, `:${port}`).replaceAll(cluster.dir, dir);
    await writeFile(join(dir, file), moved);
  }
  await startNats(
    dir,
    await readCluster(join(dir, "provisioner/cluster.toml")),
    cluster.scratch(name),
  );
  return dir;
}

/** A twin whose streams are given these messages by their senders' logins. */
export async function republish(
  cluster: TestCluster,
  name: string,
  messages: readonly StoredMessage[],
): Promise<string> {
  const dir = await twin(cluster, name);
  // The archive would show that the copies were stored at other times.
  const config = auditorConfigOf(dir);
  await writeFile(config, (await readFile(config, "utf8")).replace(/^archive = .*$/m, ""));
  const { servers, members } = await readCluster(join(dir, "provisioner/cluster.toml"));
  const publishers = new Map<string, { publisher: Publisher; close: () => Promise<void> }>();
  try {
    for (const message of messages) {
      const author = authorOf(message);
      let open = publishers.get(author);
      if (open === undefined) {
        const { role } = members.find((one) => one.name === author) ?? { role: "node" };
        const folder = role === "client" ? "client" : join("nodes", author);
        const loginFile =
          author === agent ? join(dir, "nats/agent.nk") : join(dir, folder, "login.nk");
        const options = { servers, name: author, loginFile, log: silentLogger, timeoutMs: 30_000 };
        const connection = await connectNats(options);
        const publisher = new Publisher(connection, new StreamReader(connection), author);
        open = { publisher, close: () => connection.close() };
        publishers.set(author, open);
      }
      const { stream, subject, payload, signature, seq } = message;
      const copy = assembleMessage(stream, subject, payload, signature);
      expect((await open.publisher.publish(copy)).seq).to.equal(seq);
    }
  } finally {
    for (const { publisher, close } of publishers.values()) {
      publisher.close();
      await close();
    }
  }
  return dir;
}

/** Who may publish it: the subject's member, or the key event's. */
function authorOf(message: StoredMessage): string {
  const [, , kind = "", first = "", second = ""] = message.subject.split(".");
  if (kind === "req" || kind === "share") return first;
  if (kind === "audit") return second;
  if (first === "receipt") return agent;
  const text = Buffer.from(message.payload).toString("utf8");
  return /"node":"([^"]+)"/.exec(text)?.[1] ?? /"client":"([^"]+)"/.exec(text)?.[1] ?? "";
}
