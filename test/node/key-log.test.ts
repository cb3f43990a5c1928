import { appendFile, mkdir, mkdtemp, readFile, rename, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { HsmError } from "../../src/base/errors.js";
import { silentLogger } from "../../src/base/log.js";
import { Journal } from "../../src/node/storage/journal.js";
import { KeyLog } from "../../src/node/keys/key-log.js";
import { NodeOutbox } from "../../src/node/storage/outbox.js";
import { formatEntry } from "../../src/streams/files/entry-line.js";
import { assembleMessage, type StoredMessage } from "../../src/streams/wire/envelope.js";
import { keyLogName, readKeyLog } from "../../src/streams/files/key-log.js";
import { streamNames } from "../../src/streams/wire/subjects.js";
import { memoryCluster, storedMessage } from "./memory-cluster.js";

describe("a node's key log", () => {
  const { cluster, keys } = memoryCluster();
  const subject = `thsm.v1.key.${"0".repeat(32)}`;
  const event = (type: string): StoredMessage =>
    storedMessage(keys.alice, streamNames.keys, subject, { type });
  const [a, b, c] = [event("a"), event("b"), event("c")];
  const changed = (payload: Uint8Array, signature: string): StoredMessage => ({
    ...a,
    ...assembleMessage(streamNames.keys, subject, payload, signature),
  });
  const forged = changed(Buffer.from('{"type":"forged"}'), a.signature);
  const codeOf = (error: unknown): string =>
    error instanceof HsmError ? error.code : String(error);

  let dir: string;
  const file = (): string => join(dir, keyLogName);
  beforeEach(async () => (dir = await mkdtemp(join(tmpdir(), "thsm-key-log-"))));
  afterEach(() => rm(dir, { recursive: true }));

  /** One process reads these messages from the stream. Returns the sender of each, or its error. */
  async function run(...messages: StoredMessage[]): Promise<string[]> {
    const log = await new KeyLog(dir, silentLogger).load();
    const senders = messages.map((message, index) => {
      log.add(cluster, { ...message, seq: index + 1 });
      try {
        return log.verify(cluster, message).name;
      } catch (error) {
        return codeOf(error);
      }
    });
    await log.close();
    return senders;
  }

  async function logged(): Promise<string> {
    let types = "";
    for await (const message of readKeyLog(file())) {
      types +=
        message === undefined
          ? "?"
          : (JSON.parse(String(message.payload)) as { type: string }).type;
    }
    return types;
  }

  it("has the stream's signed messages in order, once however often the node starts", async () => {
    for (let i = 0; i < 2; i++) {
      expect(await run(a, forged, b)).to.deep.equal(["alice", "ERR_INVALID_SIGNATURE", "alice"]);
    }
    expect(await logged()).to.equal("ab");
  });

  it("loses no entry if the stream becomes shorter or has different contents", async () => {
    await run(a, b);
    await run();
    for (let i = 0; i < 2; i++) await run(c, a);
    expect(await logged()).to.equal("abca");
  });

  it("records a duplicated message at each of its stream positions", async () => {
    for (let i = 0; i < 2; i++) await run(b, a, ...Array.from({ length: 100 }, () => b));
    expect(await logged()).to.equal(`ba${"b".repeat(100)}`);
  });

  it("records nothing while the node's history check doubts the stream", async () => {
    await run(a);
    const log = await new KeyLog(dir, silentLogger).load();
    log.isHistoryIntact = () => false;
    log.add(cluster, b);
    expect(await log.sync().catch(codeOf)).to.equal("ERR_JOURNAL");
    expect([await log.resume(), await logged()]).to.deep.equal([false, "a"]);
    log.isHistoryIntact = () => true;
    expect([await log.resume(), await logged()]).to.deep.equal([true, "ab"]);
  });

  it("avoids verifying a logged message's signature again", async () => {
    await writeFile(file(), formatEntry({ seq: 1, message: forged }));
    expect(await run(forged)).to.deep.equal(["alice"]);
  });

  it("does not attribute a logged message to another identity", async () => {
    await run(a);
    const as = (keyId: string): StoredMessage =>
      changed(a.payload, a.signature.replace(keys.alice.publicKey.keyId, keyId));
    const others = [as(keys.bob.publicKey.keyId), as("0".repeat(16))];
    expect(others.map(({ hash }) => hash)).to.deep.equal([a.hash, a.hash]);
    expect(await run(...others)).to.deep.equal(["ERR_INVALID_SIGNATURE", "ERR_UNKNOWN_SENDER"]);
    expect(await logged()).to.equal("a");
  });

  it("continues after a torn line", async () => {
    await run(a);
    await appendFile(file(), formatEntry({ seq: 2, message: b }).slice(0, 60));
    await run(a, b, c);
    expect(await logged()).to.equal("a?bc");
  });

  it("does not stop the node from starting and verifying messages if the log cannot be read or written", async () => {
    await mkdir(file());
    expect(await run(a, forged)).to.deep.equal(["alice", "ERR_INVALID_SIGNATURE"]);
  });

  it("blocks the node's confirmation of a share, but not its acceptance, until a failed write to the log has been retried", async () => {
    const log = await new KeyLog(dir, silentLogger).load();
    const journal = await Journal.open({
      directory: join(dir, "journal"),
      key: keys.n1,
      cluster,
      log: silentLogger,
      onFailure: () => undefined,
    });
    const outbox = new NodeOutbox({
      journal,
      publisher: { publish: () => Promise.resolve({ seq: 1 }) },
      markerPath: join(dir, "published"),
      published: 0,
      log: silentLogger,
      beforeConfirming: () => log.sync(),
    });
    const say = (type: string): Promise<string> =>
      outbox
        .append<{ time: string; type: string }>(streamNames.keys, subject, { type, time: a.time })
        .then(() => "said", codeOf);
    log.add(cluster, a);
    expect(await say("refreshed-confirmed")).to.equal("said");
    const written = await readFile(file(), "utf8");
    expect(written).to.equal(formatEntry({ seq: a.seq, message: a }));

    await rename(file(), `${file()}.aside`);
    await mkdir(file());
    log.add(cluster, b);
    expect(await say("redealt-confirmed")).to.equal("ERR_JOURNAL");
    expect(await say("redealt-accepted")).to.equal("said");
    expect(await log.resume()).to.equal(false);

    // A full disk leaves half of the write behind.
    await rm(file(), { recursive: true });
    await writeFile(file(), `${written}{"seq":2,"ti`);
    log.add(cluster, c);
    expect(await log.resume()).to.equal(true);
    expect(await say("redealt-confirmed")).to.equal("said");
    expect(await logged()).to.equal("abc");
    await outbox.close();
    await journal.close();
  });
});
