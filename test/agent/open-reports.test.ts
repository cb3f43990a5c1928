/** @module Open reports of misbehaviour in a THSM_AUDIT that evicts, and how the agents agree on eviction. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { jetstreamManager } from "@nats-io/jetstream";
import { expect } from "chai";
import { connect, type NatsConnection } from "nats";
import { OpenReports } from "../../src/agent/open-reports.js";
import { Ledger, ledgerSubjects, readLedger } from "../../src/keys/evidence/ledger.js";
import { silentLogger } from "../../src/base/log.js";
import { signMessage, type SignedMessage } from "../../src/streams/wire/envelope.js";
import { agreedMode } from "../../src/streams/layout/eviction.js";
import { provision } from "../../src/streams/layout/provision.js";
import { StreamReader } from "../../src/streams/access/read.js";
import { infoOf } from "../../src/streams/layout/shrink.js";
import { eventually } from "../support/eventually.js";
import { startNatsServer, type NatsServer } from "../support/nats-server.js";
import { reportOnN1 } from "../support/reports.js";
import { entryOf, keyOf, rosterCluster } from "../support/rosters.js";
import { messageHeaders } from "../../src/streams/connection/headers.js";

describe("the agents' vote on whether a full stream evicts old entries or refuses new ones", () => {
  for (const [title, votes, servers, mode] of [
    ["follows the only vote if there is a single server", ["evict"], 1, "evict"],
    ["follows the majority", ["evict", "refuse", "evict"], 3, "evict"],
    ["is not decided by one server in three", ["evict", "refuse", "refuse"], 3, "refuse"],
    ["is decided without the vote of a dead server", ["evict", "evict"], 3, "evict"],
    ["is undecided for an isolated agent", ["refuse"], 3, undefined],
    ["is undecided in a tie", ["evict", "refuse"], 3, undefined],
  ] as const) {
    it(title, () => void expect(agreedMode(votes, servers)).to.equal(mode));
  }
});

describe("an unresolved misbehaviour report in a stream that evicts old entries", () => {
  const cluster = rosterCluster({ operator: [entryOf("op")] });
  let dir: string;
  let server: NatsServer;
  let connection: NatsConnection;
  let agents: OpenReports[];

  const store = async (message: SignedMessage): Promise<void> => {
    await connection.request(message.subject, message.payload, {
      headers: messageHeaders(message),
      timeout: 30_000,
    });
  };
  const report = (verdict: string): Promise<void> => store(reportOnN1(keyOf("alice"), verdict));
  const clear = (): Promise<void> => {
    const time = new Date().toISOString();
    const body = { version: 1, type: "node-cleared", operator: "op", node: "n1", time };
    return store(signMessage(keyOf("op"), "THSM_AUDIT", "thsm.v1.audit.operator.op.n1", body));
  };
  /** The stream holds about 100 of these. */
  const flood = async (entries: number): Promise<void> => {
    for (let i = 0; i < entries; i++)
      await connection.request("thsm.v1.audit.node.n1", Buffer.alloc(940), { timeout: 30_000 });
  };
  const info = () => infoOf(connection, "THSM_AUDIT");
  /** An agent limits its reads, so a pass may do nothing. */
  const passUntilRead = (): Promise<unknown> => {
    const before = connection.stats().outMsgs;
    return eventually("a read of the reports", async () => {
      const now = await info();
      const sent = connection.stats().outMsgs;
      await Promise.all(agents.map((one) => one.keep(now)));
      return connection.stats().outMsgs > Math.max(before, sent);
    });
  };
  /** As a client that has just started sees them. */
  const open = async (): Promise<number[]> => {
    const ledger = new Ledger(cluster);
    await readLedger(ledger, ledgerSubjects(cluster), new StreamReader(connection));
    return ledger.of("n1").map(({ seq }) => seq);
  };

  beforeEach(async () => {
    dir = await mkdtemp(join(tmpdir(), "thsm-reports-"));
    server = await startNatsServer({ dir });
    connection = await connect({ servers: server.url });
    await provision(connection, { audit: 100_000 }, [], 1);
    await (await jetstreamManager(connection)).streams.update("THSM_AUDIT", { discard: "old" });
    agents = [new OpenReports(cluster, connection, "agent", silentLogger)];
    await flood(100);
    await report("suspect");
  });
  afterEach(async () => {
    await connection.close();
    await server.stop();
    await rm(dir, { recursive: true, force: true });
  });

  it("is lost if no agent stores the report again", async () => {
    await flood(120);
    expect(await open()).to.deep.equal([]);
  });

  it("is stored again exactly once when it nears eviction, although three agents run", async () => {
    agents = [1, 2, 3].map(() => new OpenReports(cluster, connection, "agent", silentLogger));
    await flood(90);
    await passUntilRead();
    expect(await open()).to.deep.equal([192]);
    expect((await info()).state.last_seq).to.equal(192);
  });

  it("is stored again after a flood has replaced the whole stream between two of the agent's checks", async () => {
    await passUntilRead();
    expect(await open()).to.deep.equal([101]);
    await flood(300);
    await passUntilRead();
    expect(await open()).to.deep.equal([402]);
  });

  it("is found by the agent although junk messages were stored on the report's subject", async () => {
    await connection.request("thsm.v1.audit.blame.alice.n1", "junk", { timeout: 30_000 });
    await flood(89);
    await passUntilRead();
    expect(await open()).to.deep.equal([192]);
  });

  it("is not stored again after its withdrawal, even if junk messages come before and after the withdrawal", async () => {
    const junk = () => connection.request("thsm.v1.audit.blame.alice.n1", "", { timeout: 30_000 });
    for (let i = 0; i < 40; i++) await junk();
    await report("withdrawn");
    await junk();
    await flood(70);
    const { first_seq: first, last_seq: last, messages } = (await info()).state;
    expect((101 - first) / messages).to.be.within(0.13, 0.24);
    await passUntilRead();
    await passUntilRead();
    expect((await info()).state.last_seq).to.equal(last);
  });

  it("is stored again even before the agent has read a backlog of junk messages about the reported node", async () => {
    for (let i = 0; i < 40; i++)
      await connection.request("thsm.v1.audit.operator.op.n1", "", { timeout: 30_000 });
    await flood(90);
    await passUntilRead();
    expect(await open()).to.deep.equal([232]);
  });

  for (const [how, end] of [
    ["withdrawn", () => report("withdrawn")],
    ["cleared", clear],
  ] as const) {
    it(`is not stored again once the report is ${how}`, async () => {
      await passUntilRead();
      await end();
      await passUntilRead();
      await flood(300);
      await passUntilRead();
      expect((await info()).state.last_seq).to.equal(402);
    });
  }
});
