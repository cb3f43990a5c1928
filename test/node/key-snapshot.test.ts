import {
  appendFile,
  chmod,
  mkdtemp,
  readFile,
  rm,
  stat,
  truncate,
  writeFile,
} from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { readKeys } from "../../src/health/cluster/key-state.js";
import type { Cluster } from "../../src/identity/cluster.js";
import { ActiveShares } from "../../src/keys/active-shares.js";
import type { TrackerState } from "../../src/keys/key-tracker.js";
import { silentLogger } from "../../src/base/log.js";
import { KeyDirectory } from "../../src/node/keys/key-directory.js";
import { nodeProjection, type NodeKeyState } from "../../src/node/keys/key-follower.js";
import { KeyLog } from "../../src/node/keys/key-log.js";
import { IgnoredMessages } from "../../src/node/monitoring/ignored.js";
import type { StoredMessage } from "../../src/streams/wire/envelope.js";
import { keyLogName } from "../../src/streams/files/key-log.js";
import { formatEntry } from "../../src/streams/files/entry-line.js";
import { replayKeyLog } from "../../src/streams/files/logged-history.js";
import type { StreamReader } from "../../src/streams/access/read.js";
import { SnapshotFile } from "../../src/streams/files/snapshot-file.js";
import { Snapshots } from "../../src/streams/files/snapshots.js";
import { cluster, clusterWith } from "../keys/members.js";
import { event, keyId, refreshedKey } from "../keys/refreshed-key.js";
import { failure } from "../support/errors.js";

/** `replayed` receives the sequence number of each message that is read in a range. */
function readerOf(stream: readonly StoredMessage[], replayed: number[] = []): StreamReader {
  return {
    lastSeq: () => Promise.resolve(stream.length),
    at: (_: string, seq: number) => Promise.resolve({ seq, message: stream[seq - 1] }),
    replay: (_: string, from: number, to: number) =>
      stream.slice(from - 1, to).map((message) => {
        replayed.push(message.seq);
        return { seq: message.seq, message };
      }),
  } as unknown as StreamReader;
}

describe("a node's snapshot of THSM_KEY", () => {
  let messages: StoredMessage[];
  let dir: string;
  const snapshotFile = (): string => join(dir, "keys.snapshot");
  const realNow = Date.now;
  before(() => void (messages = refreshedKey(3)));
  beforeEach(async () => (dir = await mkdtemp(join(tmpdir(), "thsm-snapshot-"))));
  afterEach(async () => {
    Date.now = realNow;
    await rm(dir, { recursive: true });
  });

  function afterDays(days: number): void {
    Date.now = () => realNow() + days * 86_400_000;
  }

  /** One run of node n1 on this stream. `beforeStop` may change the stream. */
  async function run(
    stream: StoredMessage[],
    members: Cluster = cluster,
    beforeStop?: (snapshots: Snapshots<NodeKeyState>, directory: KeyDirectory) => Promise<unknown>,
  ) {
    const errors: unknown[] = [];
    const log = { ...silentLogger, error: (line: { event?: unknown }) => errors.push(line.event) };
    const reader = readerOf(stream);
    const keyLog = new KeyLog(dir, log);
    const ignored = new IgnoredMessages(log);
    const directory = new KeyDirectory({ cluster: members, node: "n1", ignored, onChange() {} });
    const snapshots = new Snapshots<NodeKeyState>({
      file: new SnapshotFile(snapshotFile(), members, "node n1"),
      projection: nodeProjection({ cluster: members, keyLog, directory }),
      interval: 1,
      reader,
      log,
    });
    const resumedAt = await snapshots.resume();
    for (const message of stream.slice(resumedAt)) {
      snapshots.note(message);
      keyLog.add(members, message);
      directory.apply(message);
    }
    await keyLog.sync();
    await beforeStop?.(snapshots, directory);
    snapshots.saveIfDue();
    await snapshots.close();
    const entries = directory.entriesOf(keyId).map(({ hash }) => hash);
    const { ownSettings } = directory;
    const { keys, steps } = directory.snapshot() ?? {};
    const records = keys?.records.map(([summary, group]) => [summary, group.outline]);
    const state = structuredClone([
      { ...keys, records },
      directory.find(keyId)?.record,
      steps,
      entries,
      ownSettings,
    ]);
    const ends = [directory.last?.hash, directory.lastOwn?.hash];
    return { resumedAt, errors, directory, state: [state, ends] };
  }

  it("gives the same state and key log as a full replay of the stream, at whatever position it was taken", async () => {
    const full = await run(messages);
    const logged = await readFile(join(dir, keyLogName), "utf8");
    await Promise.all([keyLogName, "keys.snapshot"].map((name) => rm(join(dir, name))));
    for (let end = 5, previous = 0; end < messages.length; previous = end, end += 3) {
      expect((await run(messages.slice(0, end))).resumedAt).to.equal(previous);
    }
    expect((await run(messages)).state).to.deep.equal(full.state);
    expect(await readFile(join(dir, keyLogName), "utf8")).to.equal(logged);
  });

  it("omits an event that the node wrote to its journal but NATS never stored", async () => {
    const [stored, receipt] = [messages.slice(0, -3), messages.at(-3)!];
    await run(stored, cluster, async (_, directory) => directory.noteJournaled(receipt));
    const { resumedAt, directory } = await run(stored);
    expect(resumedAt).to.equal(stored.length);
    expect(directory.find(keyId, 2)?.hasPublished("erase")).to.equal(false);
  });

  const reasons: Record<string, () => unknown> = {
    "it is damaged": async () => {
      const bytes = await readFile(snapshotFile());
      await writeFile(
        snapshotFile(),
        bytes.toString("latin1").replace("active", "activf"),
        "latin1",
      );
    },
    "it is truncated": () => truncate(snapshotFile(), 10),
    "other users can write it": () => chmod(snapshotFile(), 0o666),
    "the key log is gone": () => rm(join(dir, keyLogName)),
    "the key log is truncated": () => truncate(join(dir, keyLogName), 1000),
  };
  for (const [reason, prepare] of Object.entries(reasons)) {
    it(`is not used if ${reason}`, async () => {
      const { state } = await run(messages);
      await prepare();
      expect(await run(messages)).to.deep.include({ resumedAt: 0, state });
    });
  }

  it("is not used after a change of cluster.toml", async () => {
    await run(messages);
    expect((await run(messages, clusterWith(["n4"]))).resumedAt).to.equal(0);
  });

  it("is not used on a store that was rolled back, or rebuilt with the same events", async () => {
    await run(messages);
    expect((await run(messages.slice(0, -1))).resumedAt).to.equal(0);
    const rebuilt = messages.map((one) => ({ ...one, time: "2027-01-01T00:00:00.000Z" }));
    expect((await run(rebuilt)).resumedAt).to.equal(0);
  });

  for (const [when, days] of [
    ["nobody has checked it for a week", 7.1],
    ["the clock was set back", -1],
  ] as const) {
    it(`is compared with the stream before its use if ${when}`, async () => {
      const altered = messages.with(20, { ...messages[0]!, seq: 21 });
      await run(messages);
      expect((await run(altered)).resumedAt).to.equal(messages.length);
      afterDays(days);
      expect((await run(altered)).resumedAt).to.equal(0);
      afterDays(2 * days);
      expect((await run(altered)).resumedAt).to.equal(messages.length);
    });
  }

  it("is compared with the stream again later if the answering NATS server lags", async () => {
    await run(messages);
    const stream = [...messages];
    const { errors } = await run(stream, cluster, async (snapshots) => {
      stream.pop();
      await failure(() => snapshots.check(), "ERR_BROKER_UNREACHABLE");
    });
    expect(await run(messages)).to.deep.include({ resumedAt: messages.length, errors });
  });

  it("is discarded when the comparison finds an event that a server had replaced", async () => {
    const activation = messages.findLastIndex(({ payload }) =>
      String(payload).includes("activated"),
    );
    const altered = messages.with(activation, { ...messages[0]!, seq: activation + 1 });
    await run(altered);
    const misled = await run(messages, cluster, (snapshots) => snapshots.check());
    expect(misled.directory.find(keyId)?.dealing.epoch).to.equal(2);
    expect(misled.errors).to.deep.equal(["snapshot-differs-from-stream"]);
    expect((await run(messages)).directory.find(keyId)?.dealing.epoch).to.equal(3);
  });

  it("is discarded when the comparison finds the key log damaged, so that the next start repairs it", async () => {
    await run(messages);
    const path = join(dir, keyLogName);
    const { size } = await stat(path);
    await writeFile(path, (await readFile(path, "utf8")).replace("refresh-ready", "refresh-reddy"));
    const { errors } = await run(messages, cluster, (snapshots) => snapshots.check());
    expect(errors).to.deep.equal(["snapshot-differs-from-stream"]);
    await run(messages);
    expect((await stat(path)).size).to.be.above(size);
    expect((await run(messages, cluster, (one) => one.check())).errors).to.deep.equal([]);
  });

  describe("when a thsm command reads it,", () => {
    /** The messages after the snapshot, which hold the last refresh. */
    const tail = 16;
    const logOf = (): string => join(dir, keyLogName);
    const append = (more: readonly StoredMessage[]): Promise<void> =>
      appendFile(
        logOf(),
        more.map((message) => formatEntry({ seq: message.seq, message })).join(""),
      );

    async function offline(): Promise<{ applied: number; epochs: number[] }> {
      const active = new ActiveShares(cluster);
      let applied = 0;
      await replayKeyLog<TrackerState>(dir, "n1", cluster, {
        restore: (keys) => active.restore(keys),
        apply: (message) => (applied++, active.apply(message)),
      });
      return { applied, epochs: active.of("n1").shares.map(({ epoch }) => epoch) };
    }

    async function status(stream: readonly StoredMessage[]) {
      const replayed: number[] = [];
      const reader = readerOf(stream, replayed);
      const { tracker, history } = await readKeys({ cluster, name: "n1" }, reader, dir, dir);
      return { replayed: replayed.length, state: structuredClone([[...tracker.all()], history]) };
    }

    beforeEach(async () => {
      await run(messages.slice(0, -tail));
      await append(messages.slice(-tail));
    });

    it("saves replaying the beginning of the key log", async () => {
      expect(await offline()).to.deep.equal({ applied: tail, epochs: [3] });
    });

    const doubts: Record<string, () => Promise<unknown>> = {
      "it is truncated": () => truncate(snapshotFile(), 10),
      "other users can write it": () => chmod(snapshotFile(), 0o666),
      "the log starts another history before its end": () => append(messages.slice(-tail - 1)),
      "the log was rewritten": async () => {
        await writeFile(logOf(), "\n");
        await append(messages);
      },
    };
    for (const [doubt, prepare] of Object.entries(doubts)) {
      it(`is ignored in favour of the whole key log if ${doubt}`, async () => {
        await prepare();
        expect(await offline()).to.deep.equal({ applied: messages.length, epochs: [3] });
      });
    }

    it("shows no key that a shorter or missing key log lacks", async () => {
      await writeFile(logOf(), "");
      await append(messages.slice(0, 9));
      expect(await offline()).to.deep.equal({ applied: 9, epochs: [0] });
      await rm(logOf());
      expect(await offline()).to.deep.equal({ applied: 0, epochs: [] });
    });

    it("gives thsm status the same state as a full replay, including the other nodes' events and the timestamps", async () => {
      const active = refreshedKey(0);
      const proposal = active[4]!.hash;
      const stream = [
        ...active,
        event("n2", "zone-known", { proposal, party: 2 }),
        event("alice", "destroyed", { proposal }),
      ].map((message, index) => ({ ...message, seq: index + 1 }));
      await rm(snapshotFile());
      const { state } = await status(stream);
      expect(state).to.have.nested.property("[0][0].dealing.knowZone.size", 1);
      expect(state).to.have.nested.property("[1].deleted.size", 1);
      await run(stream);
      expect(await status(stream)).to.deep.equal({ replayed: 0, state });
    });

    it("stays unchanged if thsm status finds that the stream differs", async () => {
      const before = await readFile(snapshotFile());
      expect((await status(messages)).replayed).to.equal(tail);
      const rebuilt = messages.map((one) => ({ ...one, time: "2027-01-01T00:00:00.000Z" }));
      expect((await status(rebuilt)).replayed).to.equal(messages.length);
      afterDays(8);
      await status(messages);
      expect(await readFile(snapshotFile())).to.deep.equal(before);
    });
  });
});
