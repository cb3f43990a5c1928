/** @module Whatever bytes a login publishes, every reader gets past them, and all read them alike. */
import { writeFile } from "node:fs/promises";
import { expect } from "chai";
import * as fc from "fast-check";
import type { NatsConnection } from "nats";
import { connectScratch } from "../../src/audit/auditor.js";
import { recoverKeys } from "../../src/audit/history/recover.js";
import { onPushedRequest } from "../../src/streams/access/consume.js";
import { formatEntry } from "../../src/streams/files/entry-line.js";
import { signMessage } from "../../src/streams/wire/envelope.js";
import { StreamReader, type Entry } from "../../src/streams/access/read.js";
import { allKeys, subSharesTo, streamNames } from "../../src/streams/wire/subjects.js";
import { startCluster, type TestCluster } from "../support/cluster.js";
import { eventually } from "../support/eventually.js";
import { startNatsServer } from "../support/nats-server.js";
import { signatureOf } from "../../src/streams/connection/headers.js";
import { keyMessage, request } from "./messages.js";
import { rawHeaders } from "./raw-headers.js";

const badName = "NATS/1.0\r\nbad name: x\r\n\r\n";
const hashOf = (entry: Entry | undefined): string =>
  entry !== undefined && "message" in entry ? entry.message.hash : "junk";

describe("the handling of hostile NATS messages", () => {
  let cluster: TestCluster;
  let alice: NatsConnection;
  let n1: NatsConnection;
  let n2: NatsConnection;

  before(async () => {
    cluster = await startCluster({ nodes: ["n1", "n2"] });
    alice = await cluster.connect("alice");
    n1 = await cluster.connect("n1");
    n2 = await cluster.connect("n2");
  });
  after(() => cluster.stop());

  /** Returns the sequence number. */
  async function store(subject: string, payload: Uint8Array, block: string): Promise<number> {
    const options = { headers: rawHeaders(block), timeout: 20_000 };
    return (await alice.request(subject, payload, options)).json<{ seq: number }>().seq;
  }

  it("treats a stored message with a malformed header as junk, and continues reading", async () => {
    const { subject, payload, signature, hash } = keyMessage(cluster.key("alice"));
    const signed = `NATS/1.0\r\nThsm-Sig: ${signature}\r\n`;
    const first = await store(subject, payload, badName);
    await store(subject, payload, `${signed}name: a\nb\r\n\r\n`);
    const last = await store(subject, payload, `${signed}\r\n`);
    const entries: Entry[] = [];
    for await (const entry of new StreamReader(n1).replay(streamNames.keys, first, last)) {
      entries.push(entry);
    }
    expect(entries.map(({ seq }) => seq)).to.deep.equal([first, first + 1, last]);
    expect(entries.map(hashOf)).to.deep.equal(["junk", "junk", hash]);
  });

  it("lets a recovery republish a key event that is just below the maximum message size", async () => {
    const stream = streamNames.keys;
    const subject = `thsm.v1.key.object.alice.zones.${"1".repeat(32)}`;
    const body = { type: "later", more: "" };
    body.more = "x".repeat(65_410 - JSON.stringify(body).length);
    const signed = signMessage(cluster.key("alice"), stream, subject, body);
    const message = { ...signed, seq: 1, time: new Date().toISOString() };
    const log = `${cluster.dir}/long.ndjson`;
    await writeFile(log, formatEntry({ seq: 1, message }));
    await recoverKeys({ sources: [log], logins: [await cluster.clientConfig("alice")] });
    expect(hashOf(await new StreamReader(n1).lastEntry(stream, allKeys))).to.equal(signed.hash);
  });

  it("delivers the next message after a subscription's callback has thrown", async () => {
    const heard: string[] = [];
    const subscription = n1.subscribe(subSharesTo("n1"), {
      callback: (_, received) => {
        heard.push(received.string());
        signatureOf(received.headers);
      },
    });
    await n1.flush();
    for (const text of ["one", "two"]) {
      n2.publish("thsm.v1.prep.n2.n1.piece", text, { headers: rawHeaders(badName) });
    }
    await eventually("the second message", () => heard.length === 2);
    expect(heard).to.deep.equal(["one", "two"]);
    subscription.unsubscribe();
  });

  it("reads a message with a malformed header from an auditor's temporary NATS server", async () => {
    const server = await startNatsServer({ dir: `${cluster.dir}/scratch` });
    const scratch = await connectScratch(server.url);
    try {
      const subscription = scratch.subscribe("any", { max: 1 });
      scratch.publish("any", "", { headers: rawHeaders(`${badName}name: value\r\n\r\n`) });
      const values: unknown[] = [];
      for await (const { headers } of subscription) values.push(headers?.get("name"));
      expect(values).to.deep.equal(["value"]);
    } finally {
      await scratch.close();
      await server.stop();
    }
  });

  it("gives a consumer and a direct get the same entry for any header and subject", async () => {
    const stream = streamNames.requests;
    const reader = new StreamReader(n1);
    const consumed = new Map<number, (hash: string) => void>();
    const early = new Map<number, string>();
    const subscription = onPushedRequest(n1, ({ seq, read }) => {
      early.set(seq, hashOf(read()));
      consumed.get(seq)?.(hashOf(read()));
    });
    await n1.flush();
    const { subject, payload, signature } = request(cluster.key("alice"));
    const signed = `Thsm-Sig: ${signature}`;
    const line = fc.oneof(
      fc.constantFrom(signed, `Nats-Stream: ${stream}`, "Nats-Sequence: 1", "Nats-Subject: x"),
      fc.constantFrom("", ":", "no colon", "bad name: x", "é: x", "a: b\nc", "a: b\rc", "a:\0"),
      fc.string({ unit: "binary", maxLength: 8 }),
    );
    const block = fc
      .tuple(
        fc.constantFrom("NATS/1.0", "NATS/1.0", "", "NATS/1.0 503", "NATS/1.0 100 Idle Heartbeat"),
        fc.array(line, { maxLength: 2 }),
        fc.constantFrom(
          "\r\n\r\n",
          "\r\n\r\n",
          "\r\n",
          "",
          "\r\n :",
          "\r\nxyz",
          "\r\nx:yz",
          "\n\n",
        ),
      )
      .map(([first, lines, end]) => [first, signed, ...lines].join("\r\n") + end);
    const suffix = fc.constantFrom("", "", "", "\u00a0", "\u2028", "é", ".x");
    const forgedStream = `NATS/1.0\r\n${signed}\r\nNats-Stream: ${stream}\r\nxyz`;
    const outcomes = new Set<boolean>();
    try {
      await fc.assert(
        fc.property(block, suffix, async (headers, end) => {
          const seq = await store(subject + end, payload, headers);
          const delivered =
            early.get(seq) ?? (await new Promise((resolve) => consumed.set(seq, resolve)));
          expect(hashOf(await reader.at(stream, seq))).to.equal(delivered);
          outcomes.add(delivered === "junk");
        }),
        { numRuns: 200, examples: [[forgedStream, ""]], endOnFailure: true },
      );
    } finally {
      subscription.unsubscribe();
    }
    expect(outcomes.size).to.equal(2);
  });
});
