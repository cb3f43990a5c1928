/** @module How far an agent trims with two archiving auditors, and what audits and nodes make of the result. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { jetstreamManager } from "@nats-io/jetstream";
import { expect } from "chai";
import { connect, type NatsConnection } from "nats";
import { pause } from "../../src/base/util/waiting.js";
import { planTrim } from "../../src/agent/trim-plan.js";
import { Trimmer } from "../../src/agent/trimmer.js";
import { Warnings } from "../../src/agent/warnings.js";
import { handOver } from "../../src/audit/archive/hand-over.js";
import { readClusterEvent } from "../../src/streams/wire/cluster-events.js";
import { unlessOvertaken } from "../../src/audit/history/overtaken.js";
import { liveHistory, verifyHistory, type HistorySource } from "../../src/audit/index.js";
import {
  checkpointDigest,
  checkpointText,
  leafOfMessage,
  nodeNoteKey,
  originOf,
  signCheckpoint,
} from "../../src/streams/checkpoint/checkpoint.js";
import { GrowingTree } from "../../src/streams/checkpoint/merkle.js";
import { formatNote } from "../../src/streams/checkpoint/note.js";
import type { Cluster } from "../../src/identity/cluster.js";
import { silentLogger } from "../../src/base/log.js";
import { CheckpointResume } from "../../src/node/storage/checkpoint-resume.js";
import { Checkpoints } from "../../src/node/storage/checkpoints.js";
import { signClusterEvent } from "../../src/streams/wire/cluster-events.js";
import { chainStart, signMessage, type SignedMessage } from "../../src/streams/wire/envelope.js";
import { developmentLimits, streamSettings } from "../../src/streams/layout/settings.js";
import { StreamReader } from "../../src/streams/access/read.js";
import type { Archived } from "../../src/streams/wire/receipt-event.js";
import {
  entryHash,
  handOverSubject,
  Receipts,
  witnessedTree,
} from "../../src/streams/topics/receipts.js";
import { rotatedStreams, type RotatedStream } from "../../src/streams/layout/eviction.js";
import { restoreLimits, shrink } from "../../src/streams/layout/shrink.js";
import { keptStreams } from "../../src/streams/wire/subjects.js";
import { toHex } from "../../src/base/util/encoding.js";
import { failure } from "../support/errors.js";
import { eventually } from "../support/eventually.js";
import { startNatsServer, type NatsServer } from "../support/nats-server.js";
import { reportOnN1 } from "../support/reports.js";
import { adding, adoption, advance, entryOf, keyOf, rosterCluster } from "../support/rosters.js";
import { messageHeaders } from "../../src/streams/connection/headers.js";

const origin = originOf("test");
const time = new Date().toISOString();

function noteOf(tree: GrowingTree, nodes: readonly string[]): string {
  const text = checkpointText({ origin, size: tree.size, root: tree.root() });
  return formatNote({
    text,
    signatures: nodes.map((node) =>
      signCheckpoint(text, nodeNoteKey("test", node, keyOf(node).publicKey), keyOf(node)),
    ),
  });
}

describe("the agent's choice of how many stream entries to trim", () => {
  const facts = { first: 1, last: 8000, used: 0.1, archived: 8000, expired: 0, unneeded: Infinity };
  for (const [title, change, upTo] of [
    ["keeps the entries within the retention period", { expired: 3000, used: 0.69 }, 3000],
    ["shortens the retention period for a stream that is filling up", { used: 0.8 }, 3000],
    ["leaves a margin of archived entries", { used: 0.99, archived: 2809 }, 2000],
    ["keeps at least 1000 entries", { expired: 8000 }, 7000],
    ["keeps the entries that members still need", { used: 0.8, unneeded: 500 }, 500],
    [
      "trims even entries that members need if a full stream would stop signing",
      { used: 1, unneeded: 500 },
      4000,
    ],
  ] as const) {
    it(title, () => void expect(planTrim({ ...facts, ...change })).to.equal(upTo));
  }
});

describe("trimming of the streams by a NATS purge", function () {
  trimmingTests.call(this, true);
});

describe("trimming of migrated streams", function () {
  trimmingTests.call(this, false);
});

function trimmingTests(this: Mocha.Suite, isTrimmed: boolean): void {
  this.timeout(60_000);
  let dir: string;
  let server: NatsServer;
  let connection: NatsConnection;
  let reader: StreamReader;
  let cluster: Cluster;
  let requests: SignedMessage[];

  const store = (message: SignedMessage): Promise<unknown> =>
    connection.request(message.subject, message.payload, {
      headers: messageHeaders(message),
      timeout: 30_000,
    });
  const firsts = (): Promise<number[]> =>
    Promise.all(rotatedStreams.map(async (stream) => (await reader.state(stream))?.first ?? 0));

  /** Each stream has 200 entries, and is about half full. Entry 31 of THSM_AUDIT reports n1. */
  beforeEach(async () => {
    dir = await mkdtemp(join(tmpdir(), "thsm-trim-"));
    server = await startNatsServer({ dir });
    connection = await connect({ servers: server.url });
    reader = new StreamReader(connection);
    cluster = rosterCluster({
      auditor: ["aud", "aud2"].map(entryOf),
      roster: { quorum: 3, archiving: ["aud", "aud2"] },
    });
    const limits = { ...developmentLimits, requests: 110_000, shares: 110_000, audit: 110_000 };
    const { streams } = await jetstreamManager(connection);
    for (const { name = "", ...settings } of streamSettings(limits, 1))
      await streams.add({ ...settings, name, ...(!isTrimmed && { deny_purge: true }) });
    const fillers = (stream: RotatedStream, subject: string): SignedMessage[] =>
      Array.from({ length: 200 }, (_, i) =>
        signMessage(keyOf("alice"), stream, `thsm.v1.${subject}`, { i }),
      );
    requests = fillers("THSM_REQ", "req.alice.s.0");
    const blame = reportOnN1(keyOf("alice"));
    await Promise.all(
      [
        ...requests,
        ...fillers("THSM_SHARE", "share.n1.alice.s.0"),
        ...fillers("THSM_AUDIT", "audit.client.alice.s").with(30, blame),
      ].map(store),
    );
  });
  afterEach(async () => {
    await connection.close();
    await server.kill();
    await rm(dir, { recursive: true, force: true });
  });

  function treeOf(size: number): GrowingTree {
    const tree = new GrowingTree();
    for (const { hash } of requests.slice(0, size)) tree.append(leafOfMessage(hash));
    return tree;
  }

  function checkpointOf(nodes: readonly string[]): Pick<Archived, "checkpoint" | "subtrees"> {
    return {
      checkpoint: noteOf(treeOf(50), nodes),
      subtrees: treeOf(50).subtrees.map((one) => toHex(one)),
    };
  }

  /** Stores it past the agents' checks, as any client can. */
  async function receipt(...terms: Parameters<typeof signedReceipt>): Promise<void> {
    await store(await signedReceipt(...terms));
  }

  async function signedReceipt(
    auditor: string,
    segment: number,
    last: number,
    { signer = auditor, hash = "", ageMs = 0 } = {},
  ): Promise<SignedMessage> {
    const streams = await Promise.all(
      keptStreams.map(async (stream) =>
        stream === "THSM_KEY"
          ? `${stream} 1 0 ${chainStart}`
          : `${stream} 1 ${last} ${hash || entryHash(await reader.at(stream, last))}`,
      ),
    );
    const hashes = {
      previous: chainStart,
      manifest: chainStart,
      bounds: chainStart,
      roster: cluster.roster!.hash,
    };
    return signClusterEvent(
      keyOf(signer),
      {
        type: "archived",
        auditor,
        segment,
        streams,
        diverged: false,
        ...hashes,
        ...checkpointOf(["n1", "n2", "n3"]),
      },
      Date.now() - ageMs,
    );
  }

  /**
   * Runs an agent's trimmer for a whole pass. The test must change no limit meanwhile, because NATS ends the removal
   * of entries when a second update raises the limit.
   */
  async function trim(retentionMs = 0): Promise<number[]> {
    let [restored, trims] = [0, 0];
    const warnings: object[] = [];
    const log = {
      ...silentLogger,
      warn: (fields: object) => void warnings.push(fields),
      info: (fields: object) =>
        void (restored += Number(Reflect.get(fields, "event") === "stream-limit-restored")),
    };
    const trimmer = new Trimmer({
      cluster,
      connection,
      auditors: connection,
      name: "agent",
      pace: { next: (signal) => pause(100, signal), hurry: () => undefined, turn: 0 },
      // The trimmer reads this once for each stream of a pass.
      get serverName() {
        trims += 1;
        return connection.info!.server_name;
      },
      retentionMs: () => retentionMs,
      log,
      warnings: new Warnings(log),
    });
    await shrink(connection, "THSM_REQ", 1000);
    trimmer.start();
    try {
      await eventually("the second pass", () => trims > rotatedStreams.length);
      expect(restored).to.equal(1);
    } finally {
      await trimmer.stop();
    }
    expect(warnings).to.deep.equal([]);
    return await firsts();
  }

  async function cut(stream: RotatedStream, upTo: number): Promise<void> {
    await shrink(connection, stream, 200 - upTo);
    await restoreLimits(connection, stream);
  }

  async function audit(
    codes: RegExp = /TRIMMED|SEQUENCE/,
    source = liveHistory(connection),
  ): Promise<string> {
    const found: string[] = [];
    for await (const { code, text } of verifyHistory(source, cluster))
      if (codes.test(code)) found.push(`${code} ${text}`);
    return found.join("\n");
  }

  it("removes entries only with a genuine receipt for this audit log from every archiving auditor", async () => {
    await receipt("aud", 1, 200);
    await receipt("aud2", 1, 200, { signer: "aud" });
    expect(await trim()).to.deep.equal([1, 1, 1]);
    await receipt("aud2", 2, 200, { hash: "1".repeat(64) });
    await receipt("aud2", 1, 200);
    expect(await trim()).to.deep.equal([1, 1, 1]);
  });

  it("removes nothing while every receipt is too old to show that an archive still exists", async () => {
    const old = { ageMs: 3 * 86_400_000 };
    await receipt("aud", 1, 200, old);
    await receipt("aud2", 1, 200, old);
    expect(await trim()).to.deep.equal([1, 1, 1]);
    await receipt("aud", 2, 200);
    expect((await trim())[0]).to.equal(51);
  });

  it("goes no further than the lowest archive receipt, the checkpoint or an unresolved misbehaviour report, and ignores a retired auditor", async () => {
    await receipt("aud", 1, 200);
    await receipt("aud2", 1, 120);
    expect(await trim(3_600_000)).to.deep.equal([1, 1, 1]);
    const [ofRequests, ofShares, ofAudit] = await trim();
    expect([ofRequests, ofAudit]).to.deep.equal([51, 31]);
    expect(ofShares).to.be.within(70, 100);
    await store(adoption(advance(cluster, { retire: ["aud2"] }).step!));
    expect((await trim())[1]).to.be.within(150, 180);
    await store(
      adoption(advance(cluster, adding("auditor", "aud3", { archiving: ["aud", "aud3"] })).step!),
    );
    expect(await audit()).to.match(/^(AUDIT_TRIMMED.*\n?){3}$/);
  });

  it("goes on with valid receipts for which a full THSM_KEY has no room, and stores them once it has", async () => {
    await receipt("aud2", 1, 200);
    const { streams } = await jetstreamManager(connection);
    await streams.update("THSM_KEY", {
      max_bytes: (await streams.info("THSM_KEY")).state.bytes + 100,
    });
    const refusals: object[] = [];
    const log = { ...silentLogger, warn: (fields: object) => void refusals.push(fields) };
    let passes = 0;
    const next = (signal: AbortSignal) => pause(20, signal).finally(() => passes++);
    const trimmer = new Trimmer({
      cluster,
      connection,
      auditors: connection,
      name: "agent",
      pace: { next, hurry: () => undefined, turn: 0 },
      serverName: connection.info!.server_name,
      retentionMs: () => 0,
      log,
      warnings: new Warnings(log),
    });
    const hand = (message: SignedMessage, timeoutMs: number) => {
      const archiver = {
        auditor: "aud",
        connection,
        reader,
        receipts: new Receipts(cluster, reader),
      };
      return handOver(
        archiver as never,
        { message, receipt: readClusterEvent(message) } as never,
        timeoutMs,
      );
    };
    trimmer.start();
    try {
      const forged = await signedReceipt("aud", 1, 200, { signer: "aud2" });
      connection.publish(handOverSubject("aud"), forged.payload, {
        headers: messageHeaders(forged),
      });
      await eventually("the refusal", () => refusals.length > 0);
      const seen = passes;
      await eventually("the end of that pass", () => passes > seen);
      expect(await firsts()).to.deep.equal([1, 1, 1]);
      const valid = await signedReceipt("aud", 1, 200);
      expect(await hand(valid, 0)).to.equal("no-room");
      await eventually("the trim", async () => (await firsts()).every((first) => first > 1));
      await streams.update("THSM_KEY", { max_bytes: developmentLimits.keys });
      expect(await hand(valid, 3_600_000)).to.equal("stored");
    } finally {
      await trimmer.stop();
    }
  });

  it("loses no unarchived entry if a tenth of the stream arrives during a trim", async () => {
    for (const auditor of ["aud", "aud2"]) await receipt(auditor, 1, 120);
    const request = connection.request.bind(connection);
    let arrived = 0;
    // Half arrive before the agent's change, and half after it.
    const write = async (): Promise<void> => {
      for (const end = Math.min(arrived + 10, 20); arrived < end; arrived++)
        await store(
          signMessage(keyOf("alice"), "THSM_SHARE", "thsm.v1.share.n1.alice.s.1", { arrived }),
        );
    };
    connection.request = async (subject, ...rest) => {
      if (!/\.(UPDATE|PURGE)\.THSM_SHARE$/.test(subject)) return await request(subject, ...rest);
      await write();
      return await request(subject, ...rest).finally(write);
    };
    expect((await trim())[1]).to.be.within(70, 121);
    expect(await reader.state("THSM_SHARE")).to.include({ last: 220 });
  });

  it("warns in the agent's heartbeat while its passes keep failing", async () => {
    const warnings = new Warnings(silentLogger);
    let isBroken = true;
    const trimmer = new Trimmer({
      cluster,
      connection,
      auditors: connection,
      name: "agent",
      pace: { next: (signal) => pause(20, signal), hurry: () => undefined, turn: 0 },
      get serverName() {
        if (isBroken) throw new Error("broken");
        return "";
      },
      retentionMs: () => 0,
      log: silentLogger,
      warnings: { attempt: (task, work) => warnings.attempt(task, work) },
    });
    trimmer.start();
    try {
      await eventually("the warning", () =>
        warnings.all.join().includes("trim the streams: broken"),
      );
      isBroken = false;
      await eventually("its end", () => warnings.all.length === 0);
    } finally {
      await trimmer.stop();
    }
  });

  it("logs no warning for a stream that does not exist yet", async () => {
    await connection.request("$JS.API.STREAM.DELETE.THSM_SHARE", "", { timeout: 30_000 });
    expect(await trim()).to.deep.equal([1, 0, 1]);
  });

  it("does not keep the audit from reporting an entry that is missing in the middle of an export's archived range", async () => {
    for (const auditor of ["aud", "aud2"]) await receipt(auditor, 1, 200);
    const live = liveHistory(connection);
    const source: HistorySource = {
      bounds: () => live.bounds(),
      evictions: () => [[{ stream: "THSM_SHARE", first: 1, last: 200 }]],
      async *entries(stream) {
        for await (const entry of live.entries(stream))
          if (stream !== "THSM_SHARE" || entry.seq !== 100) yield entry;
      },
    };
    expect(await audit(/EVICTED|NOT_READ/, source)).to.match(/^AUDIT_EVICTED .* 100 to 100/);
  });

  it("is an audit finding if it goes beyond the lowest archive receipt", async () => {
    await receipt("aud", 1, 200);
    await receipt("aud2", 1, 120);
    await cut("THSM_SHARE", 120);
    expect(await audit()).to.match(/^AUDIT_TRIMMED.*$/);
    await cut("THSM_SHARE", 121);
    expect(await audit()).to.match(/^AUDIT_SEQUENCE_GAP.* end at entry 120$/);
  });

  it("is not justified by archive receipts that belong to a lost NATS store and were republished by a recovery", async () => {
    for (const auditor of ["aud", "aud2"])
      await receipt(auditor, 1, 5000, { hash: "1".repeat(64) });
    await receipt("aud", 2, 120);
    await cut("THSM_SHARE", 121);
    expect(await audit()).to.match(/^AUDIT_SEQUENCE_GAP.* end at entry 120$/);
  });

  it("does not make the audit report a correct checkpoint that conflicts with an archive receipt from a lost NATS store", async () => {
    requests.reverse();
    await receipt("aud", 1, 5000, { hash: "1".repeat(64) });
    requests.reverse();
    for (const auditor of ["aud", "aud2"]) await receipt(auditor, 2, 200);
    await cut("THSM_REQ", 40);
    const note = noteOf(treeOf(90), ["n1"]);
    const body = {
      version: 1,
      type: "checkpoint",
      node: "n1",
      size: 90,
      note,
      time,
      n: 1,
      prev: chainStart,
    };
    await store(signMessage(keyOf("n1"), "THSM_AUDIT", "thsm.v1.audit.node.n1.checkpoint", body));
    expect(await audit(/CHECKPOINT/)).to.equal("");
  });

  it("does not hide from the audit a wrong checkpoint or a hash chain gap after the archived entries", async () => {
    for (const auditor of ["aud", "aud2"]) await receipt(auditor, 1, 200);
    await cut("THSM_REQ", 40);
    const wrong = treeOf(99);
    wrong.append(leafOfMessage(chainStart));
    for (const [n, tree] of [
      [7, treeOf(90)],
      [9, wrong],
    ] as const) {
      const body = {
        version: 1,
        type: "checkpoint",
        node: "n1",
        size: tree.size,
        note: noteOf(tree, ["n1"]),
        time,
        n,
        prev: chainStart,
      };
      await store(signMessage(keyOf("n1"), "THSM_AUDIT", "thsm.v1.audit.node.n1.checkpoint", body));
    }
    expect(await audit(/CHECKPOINT|CHAIN/)).to.match(
      /^AUDIT_CHECKPOINT_WRONG_ROOT.* for 100 requests.*\nAUDIT_CHAIN_GAP.*message 8 is missing$/,
    );
  });

  it("makes a running audit fail with ERR_CONFLICT, not report a deletion, if entries are trimmed before it reads them", async () => {
    const live = liveHistory(connection, true);
    await live.bounds();
    await cut("THSM_SHARE", 100);
    await failure(audit(/./, unlessOvertaken(live, live, reader)), "ERR_CONFLICT");
  });

  it("lets a replacement node resume checkpointing after trimmed requests, from a checkpoint that the previous roster's nodes signed", async () => {
    await receipt("aud", 1, 200);
    await cut("THSM_REQ", 40);
    advance(cluster, adding("node", "n6", { replaces: "n1" }));
    expect(witnessedTree(cluster, checkpointOf(["n1", "n2", "n6"]))).to.equal(undefined);
    const open = (): Promise<Checkpoints> =>
      Checkpoints.open({
        dataDir: dir,
        node: "n6",
        cluster,
        key: keyOf("n6"),
        intervalMs: 3_600_000,
        log: silentLogger,
        gatherMs: 1,
        now: () => Date.now() + 7_200_000,
        onFailure: (error) => expect.fail(error.message),
      });
    const first = await open();
    await first.take((await reader.at("THSM_REQ", 200))!);
    const resume = new CheckpointResume(cluster, reader, first);
    await resume.tick();
    await resume.tick();
    await first.close();
    const restarted = await open();
    restarted.tick();
    await restarted.close();
    const digestOf = (size: number): string =>
      checkpointDigest({ origin, size, root: treeOf(size).root() });
    restarted.requireSigned([digestOf(200)]);
    expect(() => restarted.requireSigned([digestOf(50)])).to.throw("does not match");
  });
}
