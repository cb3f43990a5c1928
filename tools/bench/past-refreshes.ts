/**
 * @module Gives a key of a 2-of-3 development cluster a long history, much faster than real refreshes would. It signs,
 * journals and publishes every event of each refresh, and moves the shares to the last dealing. Only the arithmetic is
 * left out: all these dealings have the same public values and shares.
 */
import { appendFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { readCluster, type Cluster } from "../../src/identity/cluster.js";
import { readIdentityFile } from "../../src/identity/identity-file.js";
import { silentLogger as log } from "../../src/log.js";
import { KeyStore } from "../../src/node/vault/key-store.js";
import { Journal } from "../../src/node/storage/journal.js";
import { connectNats } from "../../src/streams/connection/connection.js";
import { signMessage, type SignedMessage } from "../../src/streams/wire/envelope.js";
import { StreamReader } from "../../src/streams/access/read.js";
import { keySubject, streamNames } from "../../src/streams/wire/subjects.js";
import type { TestCluster } from "../../test/support/dev-cluster.js";
import { messageHeaders } from "../../src/streams/connection/headers.js";

const names = ["n1", "n2", "n3"];
const anyKey = `${"B".repeat(42)}A`;
const anyId = "A".repeat(22);

/** The key must be new, and the nodes stopped. */
export async function addRefreshes(dev: TestCluster, key: string, count: number): Promise<void> {
  const folder = join(dev.dir, "client");
  const cluster = await readCluster(join(folder, "cluster.toml"));
  const { servers } = cluster;
  const loginFile = join(folder, "login.nk");
  const connection = await connectNats({ servers, name: "c1", loginFile, log });
  const { key: identity } = await (
    await readIdentityFile(join(folder, "identity.json"))
  ).open(dev.pin);
  const nodes = await Promise.all(names.map((name) => openNode(dev.dir, cluster, name)));
  const [stream, subject] = [streamNames.keys, keySubject(key)];
  const first = await new StreamReader(connection).nextEntry(stream, subject);
  if (first === undefined || "junk" in first) throw new Error(`key ${key} was never proposed`);
  const record = JSON.parse(Buffer.from(first.message.payload).toString()) as object;

  const queued: Promise<SignedMessage>[] = [];
  const head = () => ({ version: 1, key, time: new Date().toISOString() });
  const asClient = (body: object): string => {
    const message = signMessage(identity, stream, subject, { ...body, ...head(), client: "c1" });
    queued.push(Promise.resolve(message));
    return message.hash;
  };
  const asNodes = (body: { type: string; [field: string]: unknown }, some = nodes): void => {
    for (const [index, { name: node, journal }] of some.entries()) {
      const party = body.type.startsWith("refreshed") ? index + 1 : undefined;
      const event = { ...body, ...head(), node, party };
      const written = journal.append(stream, subject, event);
      queued.push(written.then(({ message }) => message));
    }
  };

  const dealings = [first.message.hash];
  for (let epoch = 1; epoch <= count; epoch++) {
    const [base, expires] = [dealings.at(-1), new Date(Date.now() + 60_000).toISOString()];
    const refresh = asClient({
      type: "refresh-proposed",
      proposal: base,
      dealers: [1, 2],
      expires,
    });
    asNodes({ type: "refresh-ready", proposal: refresh, sealingKey: anyKey });
    asNodes({ type: "refresh-dealt", proposal: refresh, commitments: [anyKey] }, nodes.slice(0, 2));
    const proposal = asClient({
      ...record,
      type: "refreshed",
      refresh,
      epoch,
      minimum: 3,
      expires,
    });
    asNodes({ type: "refreshed-accepted", proposal });
    asClient({ type: "refreshed-activated", proposal, session: anyId, rid: anyId });
    asNodes({ type: "refreshed-confirmed", proposal });
    asNodes({ type: "refreshed-erased", proposal: base });
    dealings.push(proposal);
    if (epoch % 20 > 0 && epoch < count) continue;
    // The server stores a connection's messages in order.
    const stored = (await Promise.all(queued.splice(0))).map((message) =>
      connection.request(subject, message.payload, {
        headers: messageHeaders(message),
        timeout: 60_000,
      }),
    );
    await Promise.all(stored);
  }
  await connection.close();

  for (const [index, { dataDir, journal }] of nodes.entries()) {
    await writeFile(join(dataDir, "published"), String(journal.last?.n));
    await journal.close();
    await appendFile(join(dataDir, "active"), `\n${dealings.join("\n")}`);
    const store = await KeyStore.open(dataDir);
    const bindingOf = (epoch: number) => ({
      key,
      epoch,
      party: index + 1,
      proposal: dealings[epoch] ?? "",
    });
    await store.save(bindingOf(count), await store.load(bindingOf(0)));
    await store.erase(bindingOf(0));
  }
}

async function openNode(dir: string, cluster: Cluster, name: string) {
  const key = (await readIdentityFile(join(dir, "nodes", name, "identity.json"))).openUnprotected();
  const dataDir = join(dir, "nodes", name, "data");
  const directory = join(dataDir, "journal");
  // A failed write also rejects the `append` that caused it.
  const journal = await Journal.open({ directory, key, cluster, log, onFailure() {} });
  return { name, dataDir, journal };
}
