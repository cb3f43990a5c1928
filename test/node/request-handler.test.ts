import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { expect } from "chai";
import { HsmError } from "../../src/base/errors.js";
import { silentLogger } from "../../src/base/log.js";
import { Answers, requestName } from "../../src/node/signing/answers.js";
import { HistoryCheck } from "../../src/node/storage/history-check.js";
import { IgnoredMessages } from "../../src/node/monitoring/ignored.js";
import { Journal } from "../../src/node/storage/journal.js";
import { readEntry } from "../../src/streams/files/journal-segments.js";
import { KeyDirectory, type KeyEntry } from "../../src/node/keys/key-directory.js";
import { KeyStore } from "../../src/node/vault/key-store.js";
import { NodeOutbox } from "../../src/node/storage/outbox.js";
import { RateLimits } from "../../src/node/signing/rate-limits.js";
import { RequestHandler } from "../../src/node/signing/request-handler.js";
import { Rounds } from "../../src/node/signing/rounds.js";
import { SigningKeys } from "../../src/node/vault/signing-keys.js";
import { SigningPool } from "../../src/node/vault/signing-pool.js";
import { serializeKeyShare } from "../../src/scheme/index.js";
import type { SignedMessage, StoredMessage } from "../../src/streams/wire/envelope.js";
import { readRequest, readRequests, readShare, readShares } from "../../src/streams/wire/open.js";
import { joinParts } from "../../src/streams/wire/parts.js";
import { randomId } from "../support/ids.js";
import type { PublishLimits, Stored } from "../../src/streams/access/publish.js";
import type { ShareMessage } from "../../src/streams/wire/shares.js";
import { streamNames } from "../../src/streams/wire/subjects.js";
import { numbersOf, testKey } from "../support/keys.js";
import { digest } from "./fake-client.js";
import { signRequest } from "../support/requests.js";
import { setRecord } from "../support/stored-key.js";
import { memoryCluster, storedMessage } from "./memory-cluster.js";
import { eventually } from "../support/eventually.js";
import { GuardChecks } from "../../src/node/keys/guard-checks.js";
import { Inventory } from "../../src/node/keys/inventory.js";
import { GuardState } from "../../src/node/keys/guard-state.js";

const { cluster, keys } = memoryCluster();
const dealt = testKey(1024);
const keyId = "0123456789abcdef0123456789abcdef";
const signedDigest = digest("a checkpoint of this node");
const noon = Date.parse("2026-01-01T12:00:00.000Z");
const at = (ms: number): string => new Date(noon + ms).toISOString();

/** A request of alice's, stored at noon. */
function request(more: object = {}, storedAt: string = at(0)): StoredMessage {
  const usual = { client: "alice", key: keyId, parties: [1, 2], inputs: [digest("data")] };
  const body = signRequest({ ...usual, expires: at(15_000), ...more });
  const subject = `thsm.v1.req.alice.${body.session}.${body.rid}`;
  return storedMessage(keys.alice, streamNames.requests, subject, body, storedAt);
}

/** A stream that takes everything at once, and a clock that stands still. */
describe("a node's handler of signing requests", () => {
  let dataDir: string;
  let published: SignedMessage[];
  let handler: RequestHandler;
  let ignored: IgnoredMessages;
  let answers: Answers;
  let entry: KeyEntry;
  let directory: KeyDirectory;
  let pool: SigningPool;
  let signingKeys: SigningKeys;
  let outbox: NodeOutbox;
  let journal: Journal;
  let historyCheck: HistoryCheck;
  /** The requests that the history guard remembers. */
  let seen: Map<string, number>;
  let now: number;
  let catchUp: () => Promise<void>;

  async function begin(encodings: readonly string[]): Promise<void> {
    now = noon;
    dataDir = mkdtempSync(join(tmpdir(), "thsm-handler-"));
    published = [];
    catchUp = () => Promise.resolve();
    const publisher = {
      publish(message: SignedMessage, _options: PublishLimits): Promise<Stored> {
        published.push(message);
        return Promise.resolve({ seq: published.length });
      },
    };
    const log = silentLogger;
    const directoryPath = join(dataDir, "journal");
    const options = { directory: directoryPath, key: keys.n1, cluster, log };
    journal = await Journal.open({ ...options, onFailure: () => undefined });
    outbox = new NodeOutbox({
      journal,
      publisher,
      markerPath: join(dataDir, "published"),
      published: 0,
      log,
    });
    ignored = new IgnoredMessages(log);
    directory = new KeyDirectory({
      cluster,
      node: "n1",
      ignored,
      onChange: (changed) => (entry = changed),
    });
    const proposal = {
      version: 1,
      type: "proposed",
      key: keyId,
      epoch: 0,
      client: "alice",
      token: "zones",
      label: "",
      id: "01",
      algorithm: "rsa",
      scheme: "shoup",
      ...numbersOf(dealt),
      threshold: 2,
      parties: ["n1", "n2", "n3"],
      minimum: 2,
      encodings,
      hashes: ["sha256"],
      maxInputs: 64,
      proofs: "always",
      time: at(0),
    };
    directory.apply(
      storedMessage(keys.alice, streamNames.keys, `thsm.v1.key.${keyId}`, proposal, at(0)),
    );
    setRecord(directory, { ...entry.record, state: "active" });
    const store = await KeyStore.open(dataDir);
    const [share] = dealt.shares;
    if (share === undefined) throw new Error("no share");
    await store.save(entry.binding, serializeKeyShare(share, dealt.group));
    pool = new SigningPool(1);
    signingKeys = new SigningKeys(store, pool, silentLogger);
    const rates = await RateLimits.open(dataDir, () => now);
    answers = new Answers();
    historyCheck = await HistoryCheck.open({ dataDir, log });
    seen = new Map();
    const alone = { publish: () => undefined, subscribe: () => undefined } as never;
    const rounds = new Rounds({
      node: "n1",
      boot: "b".repeat(22),
      key: keys.n1,
      cluster,
      connection: alone,
      ignored,
    });
    handler = new RequestHandler({
      node: "n1",
      cluster,
      directory,
      store,
      guardChecks: new GuardChecks(await GuardState.read(dataDir), {
        inventory: await Inventory.read(dataDir),
        store,
        clockToleranceMs: 0,
        now: () => now,
      }),
      keys: signingKeys,
      pool,
      rounds,
      rates,
      answers,
      checkpoints: {
        requireSigned: (digests) => {
          if (digests.every((one) => one === signedDigest)) return;
          throw new HsmError("ERR_REFUSED_BY_POLICY", "not signed by this node");
        },
      },
      outbox,
      ignored,
      historyCheck: {
        noteDelivered: (message, isSigned) => historyCheck.noteDelivered(message, isSigned),
        settled: () => Promise.resolve(),
        noteVerified: ({ hash, seq }) => {
          const first = seen.get(hash);
          seen.set(hash, first ?? seq);
          return first === undefined ? "new" : first === seq ? "again" : "copy";
        },
        require: () => {},
        breach: undefined,
      },
      log,
      maxRequestLifetimeMs: 120_000,
      clockToleranceMs: 30_000,
      requestsBefore: 3,
      catchUp: () => catchUp(),
      signal: new AbortController().signal,
      now: () => now,
    });
  }
  beforeEach(() => begin(["pkcs1v15"]));
  const end = async (): Promise<void> => {
    await pool.close();
    await outbox.close();
    await journal.close();
    rmSync(dataDir, { recursive: true, force: true });
  };
  afterEach(end);

  /** Delivers messages side by side. */
  const deliver = async (...messages: StoredMessage[]): Promise<void> => {
    for (const message of messages) handler.handle(message);
    await handler.idle();
  };
  const answer = async (message: StoredMessage): Promise<ShareMessage> => {
    published = [];
    await deliver(message);
    const [last] = published;
    if (last === undefined) throw new Error("no answer");
    return readShare(last);
  };

  it("detects two signed requests with one sequence number, even if they are for other nodes", async () => {
    const ofOthers = (seq: number): StoredMessage => ({ ...request({ parties: [2, 3] }), seq });
    const forged = (seq: number): StoredMessage => ({
      ...ofOthers(seq),
      signature: request().signature,
    });
    const newest = ofOthers(200);
    await deliver(forged(200), newest, newest, forged(200));
    // The stream was cut back, and grows again.
    await deliver(...Array.from({ length: 100 }, (_, i) => ofOthers(100 + i)));
    expect(historyCheck.breach).to.equal(undefined);
    await deliver(ofOthers(200));
    expect(historyCheck.breach?.message).to.contain(
      "delivered two different requests as message 200",
    );
  });

  it("gives one answer per request, even for repeated and concurrent deliveries", async () => {
    const message = request();
    await deliver(message, message, message);
    await deliver(message);
    expect(new Set(published.map(({ hash }) => hash)).size).to.equal(1);
    expect(published.length).to.equal(4);
    expect(journal.last?.n).to.equal(1);
  });

  it("gives no second answer to a different request on the same subject", async () => {
    const message = request();
    await deliver(message);
    const { hash } = request();
    await deliver({ ...message, hash });
    expect(published).to.have.length(1);
    expect(ignored.take()).to.deep.equal(["ERR_CONFLICT 1"]);
  });

  it("restores its answers to unexpired requests from the journal after a restart", async () => {
    const message = request();
    const { rid } = await answer(message);
    const restored = new Answers();
    await restored.restore(journal, noon + 150_001, 150_000);
    expect(restored.size).to.equal(0);
    await restored.restore(journal, noon + 150_000, 150_000);
    const given = restored.get(requestName(readRequest(message)));
    expect(given?.request).to.equal(message.hash);
    const location = await given?.entry;
    if (location === undefined || !("path" in location)) throw new Error("no place");
    expect((await readEntry(location)).message.subject).to.contain(rid);
  });

  it("answers a multi-key request once, for the keys that it knows, and only if such requests are enabled", async () => {
    const known = readRequest(request());
    const unknown = Object.assign({}, known, { rid: randomId(), key: "f".repeat(32) });
    const stored = (...bodies: [object, ...object[]]): StoredMessage => {
      const subject = `thsm.v1.req.alice.${known.session}.0`;
      const body = joinParts("request", bodies);
      return storedMessage(keys.alice, streamNames.requests, subject, body, at(0));
    };
    const message = stored(unknown, known);
    await deliver(message, message);
    const [, part] = readRequests(message);
    expect(readShares(published[0]!).map((one) => [one.kind, one.request])).to.deep.equal([
      ["shares", part?.message.hash],
    ]);
    // As after a restart.
    answers.forgetExpired(Infinity);
    await answers.restore(journal, noon, 150_000);
    await deliver(message);
    expect([published.length, journal.last?.n, answers.size]).to.deep.equal([3, 1, 1]);
    expect(ignored.take()).to.deep.equal(["ERR_UNKNOWN_KEY 1"]);
  });

  it("forgets an answer when its request has expired for certain", async () => {
    await deliver(request(), request({ expires: at(600_000) }));
    answers.forgetExpired(noon + 45_000);
    expect(answers.size).to.equal(2);
    answers.forgetExpired(noon + 45_001);
    expect(answers.size).to.equal(1);
    answers.forgetExpired(noon + 630_001);
    expect(answers.size).to.equal(0);
  });

  it("never signs a request that it has earlier refused for expiring too far in the future", async () => {
    const message = { ...request({ expires: at(600_000) }), seq: 4 };
    expect((await answer(message)).code).to.equal("ERR_EXPIRED");
    const [refusal] = published;
    now = noon + 540_000;
    answers.forgetExpired(now);
    await deliver(message);
    expect(published.map(({ hash }) => hash)).to.deep.equal([refusal?.hash, refusal?.hash]);
    // Nor when it remembers no more, as after a restart.
    answers.delete(requestName(readRequest(message)));
    await deliver(message);
    expect(published).to.have.length(2);
  });

  it("gives no second answer to a request that is stored again under another sequence number", async () => {
    const message = { ...request({ expires: at(600_000) }), seq: 4 };
    expect((await answer(message)).code).to.equal("ERR_EXPIRED");
    now = noon + 540_000;
    const copy = { ...message, seq: 5, time: at(540_000) };
    // It would be in time, and the answer is forgotten.
    answers.delete(requestName(readRequest(message)));
    await deliver(copy);
    expect(published).to.have.length(1);
    expect(ignored.take()).to.deep.equal(["ERR_CONFLICT 1"]);
  });

  it("gives no second answer after a restart that has corrected its clock", async () => {
    const message = { ...request(), seq: 3 };
    now = noon - 600_000;
    expect((await answer(message)).code).to.equal("ERR_EXPIRED");
    now = noon + 1000;
    answers.delete(requestName(readRequest(message)));
    await answers.restore(journal, now, 150_000);
    await answers.restoreNewest(journal, now, 150_000);
    answers.forgetExpired(now);
    await deliver(message);
    expect(journal.last?.n).to.equal(1);
  });

  it("does not republish answers that the node gave before its restart", async () => {
    const message = { ...request(), seq: 3 };
    await deliver(message);
    await deliver(message);
    expect(published).to.have.length(1);
  });

  it("remembers a bounded number of refusals of requests that expire too far ahead", async () => {
    const far = { request: "", until: Infinity, entry: Promise.resolve(undefined) };
    for (let i = 0; i < 10_005; i++) answers.setFar(`far ${i}`, far);
    expect(answers.size).to.equal(10_000);
    expect(answers.get("far 4")).to.equal(undefined);
  });

  it("tries a request again after a failure, until it has certainly expired", async () => {
    let failures = 0;
    catchUp = () => Promise.reject(new HsmError("ERR_BROKER_UNREACHABLE", `${++failures}`));
    await deliver(request({ key: "f".repeat(32) }));
    await eventually("the second try", () => failures === 2);
    now = noon + 150_001;
    await delay(1100);
    expect(failures).to.equal(2);
  }).timeout(30_000);

  it("gives no second answer when an outage outlasts the request", async () => {
    const message = { ...request(), seq: 4 };
    await deliver(message);
    now = noon + 60_000;
    answers.forgetExpired(now);
    await deliver(message);
    expect(published).to.have.length(1);
  });

  it("uses a checkpoint key only for checkpoints that the node has computed", async () => {
    const own = { encoding: "checkpoint", inputs: [signedDigest] };
    const refused = { kind: "refusal", code: "ERR_REFUSED_BY_POLICY" };
    expect(await answer(request(own))).to.deep.include(refused);
    await end();
    await begin(["checkpoint"]);
    expect(await answer(request(own))).to.include({ kind: "shares" });
    expect(await answer(request({ ...own, kind: "explain" }))).to.include({ kind: "explanation" });
    for (const other of [
      { ...own, inputs: [digest("other")] },
      { ...own, inputs: [signedDigest, digest("other")] },
      { ...own, kind: "explain", inputs: [digest("other")] },
      { ...own, kind: "test" },
      { ...own, encoding: "pkcs1v15" },
      { ...own, encoding: "raw", hash: undefined },
    ]) {
      expect(await answer(request(other)), JSON.stringify(other)).to.deep.include(refused);
    }
    const sha512 = { ...own, hash: "sha512", inputs: ["00".repeat(64)] };
    expect(await answer(request(sha512))).to.deep.include(refused);
  });

  it("attaches a proof to every share if the key's policy requires it", async () => {
    const { kind, proofs } = await answer(request({ inputs: [digest("a"), digest("b")] }));
    expect(kind).to.equal("shares");
    expect(proofs).to.have.length(2);
  });

  it("says in an ERR_EXPIRED refusal whether the node's clock is wrong, the client's clock is wrong, or the call ran out of time", async () => {
    now = noon + 20_000;
    const late = await answer(request());
    expect(late.code).to.equal("ERR_EXPIRED");
    expect(late.reason)
      .to.contain("5 s in the past")
      .and.to.contain("stored it (20 s in the past)");
    expect(late.reason).to.contain("this node's clock is wrong");
    now = noon - 300_000;
    const early = await answer(request());
    expect(early.code).to.equal("ERR_EXPIRED");
    expect(early.reason).to.contain("315 s in the future").and.to.contain("this node's clock");
    now = noon;
    const expires = new Date(noon - 600_000).toISOString();
    const foreign = await answer(request({ expires }));
    expect(foreign.reason).to.contain("600 s in the past").and.to.contain("the client's clock");
    const last = await answer(request({ expires: new Date(noon - 100).toISOString() }));
    expect(last.reason).to.contain("the call ran out of time").and.not.contain("is wrong");
  });

  it("does not answer a request that expired before the node started", async () => {
    now = noon + 20_000;
    await deliver({ ...request(), seq: 3 });
    expect(published).to.have.length(0);
    expect(ignored.take()).to.deep.equal(["ERR_EXPIRED 1"]);
    // What came later is answered, though this node's clock may say that it is from before.
    expect((await answer({ ...request({}, at(-60_000)), seq: 4 })).code).to.equal("ERR_EXPIRED");
  });

  it("does not reload an erased share while its file is still being erased", async () => {
    await signingKeys.erase(entry);
    expect((await answer(request())).code).to.equal("ERR_KEY_NOT_ACTIVE");
  });

  it("withholds signature shares if the key is destroyed, or the request expires, during signing", async () => {
    const inputs = Array.from({ length: 64 }, (_, i) => digest(`data ${i}`));
    const sign = pool.sign.bind(pool);
    // The pool has handed out the first portions when `sign` returns: no clock decides this test.
    const whileThreadsWork = (change: () => void): void => {
      pool.sign = (job) => {
        const signed = sign(job);
        change();
        return signed;
      };
    };
    whileThreadsWork(() => setRecord(directory, { ...entry.record, state: "destroyed" }));
    expect((await answer(request({ inputs }))).code).to.equal("ERR_KEY_NOT_ACTIVE");
    setRecord(directory, { ...entry.record, state: "active" });
    // Also when the last portion is with a thread already.
    expect((await answer(request())).code).to.equal("ERR_KEY_NOT_ACTIVE");
    setRecord(directory, { ...entry.record, state: "active" });
    whileThreadsWork(() => (now = noon + 15_000));
    expect((await answer(request({ inputs }))).code).to.equal("ERR_EXPIRED");
  });
});
