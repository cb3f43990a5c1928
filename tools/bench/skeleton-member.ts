/**
 * @module A node or the client of the skeleton. They have the messages, envelope signatures and synced writes of a lone
 * P-256 signature, and nothing else: no validation, policy, permissions, bookkeeping or ECDSA.
 * The arguments are the folder, the server's address and the node's party. The client has no party.
 */
import { hash, randomUUID } from "node:crypto";
import { constants } from "node:fs";
import { open, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { jetstreamManager, AckPolicy } from "@nats-io/jetstream";
import { connect } from "nats";
import { IdentityKey, seedLength } from "../../src/identity/identity-key.js";
import { middleOf } from "./measure.js";
import type { Pace } from "./sign-load.js";

/** The other nodes receive each request, and ignore it. */
const asked = [0, 1, 2];
/** About the sizes of the product's messages. */
const bytes = { request: 500, round: 350, answer: 700, result: 600 };
const signatureBytes = 64;
const journalEntries = 1000;
/** As the product's client, it stores its results in bursts. */
const resultBurstMs = 100;
const startMs = 60_000;

process.on("disconnect", () => process.exit());
const [dir = "", server = "", party] = process.argv.slice(2);
/** All members share it, which changes no cost. */
const key = new IdentityKey(Buffer.alloc(seedLength, 1));
const connection = await retry("a connection", () =>
  connect({ servers: server, tls: { caFile: join(dir, "ca.pem") } }),
);
const acknowledgements = `ack.${randomUUID()}`;
subscribe(acknowledgements, () => undefined);
await (party === undefined ? startClient() : startNode(Number(party)));
await connection.flush();
process.send?.("ready");

async function startNode(own: number): Promise<void> {
  const file = join(dir, `journal-${own}`);
  const entryBytes = signatureBytes + bytes.answer;
  // A write then changes no metadata.
  await writeFile(file, Buffer.alloc(journalEntries * entryBytes, " "), { flush: true });
  const journal = await open(file, constants.O_WRONLY | constants.O_DSYNC);
  // It needs the request, and a message from each other node that is asked.
  const isComplete = counter(asked.length);
  const answer = async (id: number): Promise<void> => {
    if (!isComplete(id)) return;
    const envelope = seal(id, bytes.answer);
    await journal.write(envelope, 0, entryBytes, (id % journalEntries) * entryBytes);
    store(`share.${own}`, envelope);
  };
  subscribe("pushed", (request) => {
    if (!asked.includes(own)) return;
    const id = idOf(request);
    const envelope = seal(id, bytes.round);
    for (const other of asked) if (other !== own) connection.publish(`round.${other}`, envelope);
    void answer(id);
  });
  subscribe(`round.${own}`, (envelope) => void answer(idOf(envelope)));
}

/** Its parent sends a number of seconds, and receives the `Pace` of that turn. */
async function startClient(): Promise<void> {
  await createStreams();
  const isComplete = counter(asked.length);
  const results: Uint8Array[] = [];
  const storeResults = (): void => results.splice(0).forEach((one) => store("audit.c", one));
  let lastId = 0;
  let onAnswered: (() => void) | undefined;
  subscribe("share.*", (envelope) => {
    if (isComplete(idOf(envelope))) onAnswered?.();
  });
  const sign = async (): Promise<void> => {
    store("req.c", seal(++lastId, bytes.request));
    await new Promise<void>((resolve) => (onAnswered = resolve));
    if (results.push(seal(lastId, bytes.result)) === 1) setTimeout(storeResults, resultBurstMs);
  };
  const takeTurn = async (seconds: number): Promise<void> => {
    const latencies: number[] = [];
    const beganMs = performance.now();
    while (performance.now() - beganMs < 1000 * seconds) {
      const askedMs = performance.now();
      await sign();
      latencies.push(performance.now() - askedMs);
    }
    const elapsedMs = performance.now() - beganMs;
    const pace: Pace = { signatures: latencies.length, elapsedMs, medianMs: middleOf(latencies) };
    process.send?.(pace);
  };
  process.on("message", (seconds: number) => void takeTurn(seconds));
}

async function createStreams(): Promise<void> {
  const { streams, consumers } = await retry("JetStream", () => jetstreamManager(connection));
  for (const name of ["req", "share", "audit"])
    await retry(`the stream ${name}`, () =>
      streams.add({ name, subjects: [`${name}.>`], num_replicas: 3 }),
    );
  const consumer = {
    durable_name: "nodes",
    deliver_subject: "pushed",
    ack_policy: AckPolicy.None,
    mem_storage: true,
  };
  await retry("the consumer", () => consumers.add("req", consumer));
}

/** The servers need some seconds to listen, and to elect their leaders. */
async function retry<T>(what: string, attempt: () => Promise<T>): Promise<T> {
  for (const deadline = Date.now() + startMs; ; await sleep(250)) {
    try {
      return await attempt();
    } catch (cause) {
      if (Date.now() > deadline) throw new Error(`the skeleton lacks ${what}`, { cause });
    }
  }
}

/** The returned function is true when it gets an id for the last of `count` times. */
function counter(count: number): (id: number) => boolean {
  const seen = new Map<number, number>();
  return (id) => {
    const times = (seen.get(id) ?? 0) + 1;
    if (times < count) seen.set(id, times);
    else seen.delete(id);
    return times === count;
  };
}

function subscribe(subject: string, take: (data: Uint8Array) => void): void {
  connection.subscribe(subject, { callback: (_error, { data }) => take(data) });
}

function store(subject: string, envelope: Uint8Array): void {
  connection.publish(subject, envelope, { reply: acknowledgements });
}

function seal(id: number, length: number): Uint8Array {
  const body = Buffer.from(JSON.stringify({ id }).padEnd(length));
  return Buffer.concat([key.sign(hash("sha256", body, "buffer")), body]);
}

/** @throws if the signature is invalid */
function idOf(envelope: Uint8Array): number {
  const body = Buffer.from(envelope.subarray(signatureBytes));
  if (!key.publicKey.verify(hash("sha256", body, "buffer"), envelope.subarray(0, signatureBytes)))
    throw new Error("an envelope has an invalid signature");
  return (JSON.parse(body.toString()) as { id: number }).id;
}
