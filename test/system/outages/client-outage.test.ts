/** @module A client whose NATS server is killed while it signs. */
import { expect } from "chai";
import {
  connect,
  verifySignature,
  type HsmClient,
  type SigningSession,
} from "../../../src/client/index.js";
import type { SignInput } from "../../../src/client/api.js";
import { readAuditEvent } from "../../../src/streams/wire/open.js";
import { StreamReader } from "../../../src/streams/access/read.js";
import { streamNames } from "../../../src/streams/wire/subjects.js";
import { startCluster, type TestCluster } from "../../support/cluster.js";
import { eventually } from "../../support/eventually.js";
import { failure } from "../../support/errors.js";
import { activeKey, holdAnswers, ScriptedNode } from "../../client/scripted-node.js";

describe("a client in an outage of NATS", () => {
  let cluster: TestCluster;
  let nodes: ScriptedNode[];
  let client: HsmClient;
  let session: SigningSession;
  let keyId: string;
  let count = 0;

  before(async () => {
    cluster = await startCluster({ isManaged: true });
    keyId = await activeKey(cluster);
    nodes = await Promise.all([1, 2, 3, 4, 5].map((i) => new ScriptedNode(cluster, i).start()));
  });
  after(async () => {
    for (const node of nodes) node.stop();
    await cluster.stop();
  });
  beforeEach(async () => {
    for (const node of nodes) node.reset();
    // A call that used this default instead of its own timeout would outlast its test.
    client = await connect({
      configFile: await cluster.clientConfig("alice", "timeoutMs = 110000"),
    });
    session = await client.openSession("zones", "test");
  });
  afterEach(async () => {
    await client.close();
  });

  const input = (): SignInput => {
    const data = Buffer.alloc(32);
    data.writeUInt32BE(++count);
    return { keyId, encoding: "pkcs1v15", hash: "sha256", data };
  };
  async function expectSigned(timeoutMs?: number): Promise<void> {
    const what = input();
    const signature = await session.sign(what, timeoutMs === undefined ? {} : { timeoutMs });
    const key = (await client.keys("zones")).find((one) => one.keyId === keyId);
    expect(key !== undefined && verifySignature(key, what, signature)).to.equal(true);
  }
  /** What the client said last in its session. */
  async function lastEvent(): Promise<object | undefined> {
    const connection = await cluster.connect("alice");
    const subject = `thsm.v1.audit.client.alice.${session.id}`;
    const message = await new StreamReader(connection).last(streamNames.audit, subject);
    await connection.close();
    return message === undefined ? undefined : readAuditEvent(message);
  }

  it("fetches an answer that its subscription missed", async () => {
    const release = holdAnswers(nodes);
    const signing = expectSigned(30_000);
    await eventually(
      "the request",
      () => nodes.flatMap(({ asked }) => asked).length >= 3 || undefined,
    );
    await cluster.server.kill();
    release();
    await cluster.server.restart();
    await signing;
  }).timeout(120_000);

  it("keeps signing when the NATS server is killed in the middle", async () => {
    for (const node of nodes) node.behaviour = { delayMs: 50 };
    const signing = Array.from({ length: 150 }, () => expectSigned(50_000));
    await signing[0];
    await cluster.server.kill();
    expect(await eventually("the loss", () => !client.connected || undefined)).to.equal(true);
    await cluster.server.restart();
    await Promise.all(signing);
    await eventually("NATS", () => client.connected || undefined);
  }).timeout(120_000);

  it("times out at its deadline while NATS is down, and leaves no gap in the audit log", async () => {
    await expectSigned();
    await cluster.server.kill();
    await eventually("the loss", () => !client.connected || undefined);
    await failure(session.sign(input(), { timeoutMs: 700 }), "ERR_BROKER_UNREACHABLE");
    await failure(
      session.sign({ ...input(), keyId: "0".repeat(32) }, { timeoutMs: 500 }),
      "ERR_DEADLINE",
    );
    await cluster.server.restart();
    await eventually("NATS", () => client.connected || undefined);
    await expectSigned(20_000);
    await session.close();
    const closed = (await lastEvent()) as { requests: number };
    // After the restart, the client may have asked further nodes, which are still reconnecting.
    const numbers = await eventually(
      "every request",
      () => {
        const seen = new Set(nodes.flatMap(({ asked }) => asked.map(({ seq }) => seq)));
        return seen.size >= closed.requests ? seen : undefined;
      },
      60_000,
    );
    expect(closed).to.include({ type: "session-closed", requests: numbers.size });
    expect(Math.max(...numbers)).to.equal(numbers.size);
  }).timeout(100_000);
});
