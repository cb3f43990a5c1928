import { chmod, cp, mkdtemp, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import type { NatsConnection } from "nats";
import { withKeyChanges } from "../../src/audit/backups/changes.js";
import { HsmError } from "../../src/base/errors.js";
import { silentLogger as log } from "../../src/base/log.js";
import { KeyRecords } from "../../src/client/keys/key-records.js";
import { keepKeyState, readKeys } from "../../src/health/cluster/key-state.js";
import { KeyTable } from "../../src/keys/key-table.js";
import type { KeyTracker } from "../../src/keys/key-tracker.js";
import { KeyDirectory } from "../../src/node/keys/key-directory.js";
import { nodeProjection, type NodeKeyState } from "../../src/node/keys/key-follower.js";
import { KeyLog } from "../../src/node/keys/key-log.js";
import { IgnoredMessages } from "../../src/node/monitoring/ignored.js";
import type { StreamReader } from "../../src/streams/access/read.js";
import { keyLogName, readKeyLog } from "../../src/streams/files/key-log.js";
import { replayKeyLog } from "../../src/streams/files/logged-history.js";
import { nodeSnapshotFile, SnapshotFile } from "../../src/streams/files/snapshot-file.js";
import { Snapshots, type Snapshot } from "../../src/streams/files/snapshots.js";
import { signMessage, type StoredMessage } from "../../src/streams/wire/envelope.js";
import { keySubject } from "../../src/streams/wire/subjects.js";
import { cluster, clusterWith, keyOf } from "../keys/members.js";
import { event, keyId as erasedKey, refreshedKey } from "../keys/refreshed-key.js";
import { makeEarlier } from "../support/earlier-snapshot.js";
import { failure } from "../support/errors.js";
import { adoption, advance, rosterCluster, stepOf } from "../support/rosters.js";

const [olderKey, delayedKey] = ["a".repeat(32), "b".repeat(32)];

function eventOf(key: string, who: string, type: string, fields: object): StoredMessage {
  const model = event(who, type, { ...fields, key });
  const body = JSON.parse(String(model.payload)) as object;
  return { ...model, ...signMessage(keyOf(who), "THSM_KEY", keySubject(key), body) };
}

function generated(key: string): StoredMessage[] {
  const first = eventOf(key, "alice", "proposed", {});
  const proposal = first.hash;
  const accepted = [1, 2, 3].map((party) =>
    eventOf(key, `n${party}`, "accepted", { proposal, party }),
  );
  return [first, ...accepted, eventOf(key, "alice", "activated", { proposal })];
}

interface Variant {
  /** Stored before the erased key's destruction. */
  readonly early?: readonly StoredMessage[];
  readonly receipts?: number;
  readonly refreshes?: number;
}

/** An active key, an erased one with most of the events, and a destroyed one whose nodes still have their shares. */
function history({ early = [], receipts = 3, refreshes = 3 }: Variant = {}): StoredMessage[] {
  const life = refreshedKey(refreshes);
  const dealing = life.findLast(({ payload }) => String(payload).includes('"type":"refreshed"'))!;
  const delayed = generated(delayedKey);
  return numbered([
    ...life.slice(0, 4),
    ...generated(olderKey),
    ...life.slice(4),
    ...delayed,
    eventOf(delayedKey, "alice", "destroyed", { proposal: delayed[0]!.hash }),
    ...early,
    event("alice", "destroyed", { proposal: life[4]!.hash }),
    ...[1, 2, 3]
      .slice(0, receipts)
      .map((party) => event(`n${party}`, "refreshed-erased", { proposal: dealing.hash, party })),
  ]);
}

function numbered(messages: readonly StoredMessage[]): StoredMessage[] {
  return messages.map((one, i) => ({ ...one, seq: i + 1, time: new Date(1000 * i).toISOString() }));
}

/** A missing element is junk. `onRead` sees each message that is read in a range. */
function readerOf(
  stream: readonly (StoredMessage | undefined)[],
  onRead: (message: StoredMessage) => unknown = () => undefined,
): StreamReader {
  return {
    reached: () => 0,
    lastSeq: () => Promise.resolve(stream.length),
    at: (_: string, seq: number) => Promise.resolve({ seq, message: stream[seq - 1] }),
    *replay(_: string, from: number, to: number) {
      for (const message of stream.slice(from - 1, to).filter((one) => one !== undefined)) {
        onRead(message);
        yield { seq: message.seq, message };
      }
    },
  } as unknown as StreamReader;
}

function contentsOf(table: KeyTracker["table"]): unknown {
  const keys = Array.from(table.keys, (one) => [one.summary, one.record, one.outline]);
  return structuredClone([
    keys,
    new Map(Array.from(table.groups, (one) => [one.shape, one.keyIds])),
  ]);
}

describe("the first start after an upgrade that changes the state of keys", () => {
  let dir: string;
  const file = () => nodeSnapshotFile<Snapshot<NodeKeyState>>(dir, cluster, "n1");
  beforeEach(async () => (dir = await mkdtemp(join(tmpdir(), "thsm-tombstones-"))));
  afterEach(() => rm(dir, { recursive: true }));

  function openNode(reader: StreamReader) {
    const [keyLog, ignored] = [new KeyLog(dir, log), new IgnoredMessages(log)];
    const directory = new KeyDirectory({ cluster, node: "n1", ignored, onChange() {} });
    const projection = nodeProjection({ cluster, keyLog, directory });
    const snapshots = new Snapshots({ file: file(), projection, interval: 1, reader, log });
    return { keyLog, directory, snapshots };
  }

  function stateOf(directory: KeyDirectory): unknown {
    const { table, last, lastOwn, ownSettings, held } = directory;
    const entries = [...table.keys].flatMap(({ summary }) => directory.entriesOf(summary.keyId));
    const steps = entries.map((one) => [one.hash, one.hasPublished("erase")]);
    const { times } = directory.snapshot()!.keys;
    const ends = [last?.hash, lastOwn?.hash, ownSettings?.n];
    return structuredClone([contentsOf(table), steps, times, ends, [...held.keys()]]);
  }

  /** One run of node n1. `reread` has the subjects that it reads although its snapshot covers them. */
  async function run(stream: readonly (StoredMessage | undefined)[]) {
    const reread: string[] = [];
    const reader = readerOf(stream, ({ subject }) => reread.push(subject));
    const { keyLog, directory, snapshots } = openNode(reader);
    const resumedAt = await snapshots.resume();
    for (const message of stream.slice(resumedAt).filter((one) => one !== undefined)) {
      snapshots.note(message);
      keyLog.add(cluster, message);
      directory.apply(message);
    }
    await keyLog.sync();
    snapshots.saveIfDue();
    await snapshots.close();
    return { resumedAt, reread, state: stateOf(directory) };
  }

  async function upgrade(stream: readonly (StoredMessage | undefined)[]) {
    await makeEarlier(file());
    return await run(stream);
  }

  it("reads no event of an erased key, and reaches the state of a full replay, at every upgrade", async () => {
    const stream = history();
    const { state } = await run(stream);
    const logged = await readFile(join(dir, keyLogName));
    for (let i = 0; i < 2; i++) {
      const upgraded = await upgrade(stream);
      expect(upgraded).to.deep.include({ resumedAt: stream.length, state });
      expect(upgraded.reread).to.include.members([olderKey, delayedKey].map(keySubject));
      expect(upgraded.reread).to.not.include(keySubject(erasedKey));
      expect(await run(stream)).to.deep.equal({ resumedAt: stream.length, reread: [], state });
    }
    expect(await readFile(join(dir, keyLogName))).to.deep.equal(logged);
  });

  // If this fails, convert the tombstones in `KeyTable.restore`. Never replace the stored files.
  it("takes the tombstones of a stored snapshot of state version 18", async () => {
    await cp(new URL("../../../test/node/version-18/", import.meta.url), dir, { recursive: true });
    await chmod(file().path, 0o600);
    const stream = await Array.fromAsync(readKeyLog(join(dir, keyLogName)));
    const { resumedAt, state } = await upgrade(stream);
    await file().remove();
    const replayed = (await run(stream)).state;
    // Version 18 has no sequence numbers in its recent events, so they count as the oldest.
    for (const one of [state, replayed]) {
      const [, , { events }] = one as [
        unknown,
        unknown,
        { events: { time: string; seq?: number }[] },
      ];
      for (const recent of events) delete recent.seq;
      events.sort((a, b) => a.time.localeCompare(b.time));
    }
    expect([resumedAt, state]).to.deep.equal([stream.length, replayed]);
  });

  const proposal = refreshedKey(0)[4]!.hash;
  const doubts: Record<string, Variant> = {
    "a node has not reported its erasure": { receipts: 2 },
    "the earlier release skipped an event of an unknown type": {
      early: [event("n2", "moved", { key: erasedKey })],
    },
    "the earlier release could not parse an event": {
      early: [event("alice", "kept", { proposal, later: 1 })],
    },
    "the earlier release refused an event": { early: [event("eve", "kept", { proposal })] },
  };
  for (const [doubt, variant] of Object.entries(doubts)) {
    it(`replays a destroyed key if ${doubt}`, async () => {
      const stream = history(variant);
      const { state } = await run(stream);
      expect(await upgrade(stream)).to.deep.include({ resumedAt: 0, state });
    });
  }

  it("does not revive an erased key whose events are stored again", async () => {
    const stream = history();
    await run(stream);
    const again = stream.filter(({ subject }) => subject === keySubject(erasedKey));
    const after = again.at(-4)!.hash;
    const longer = numbered([...stream, ...again, event("bob", "revived", { proposal, after })]);
    const { state } = await upgrade(longer);
    await file().remove();
    expect(state).to.deep.equal((await run(longer)).state);
    expect(state).to.have.nested.property("[0][0][1][0].state", "destroyed");
  });

  it("passes on an unknown event that came after the tombstone, and keeps the tombstone", async () => {
    const stream = numbered([...history(), event("n2", "moved", { key: erasedKey })]);
    await run(stream.slice(0, -1));
    const { state } = await run(stream);
    const { reread, ...upgraded } = await upgrade(stream);
    expect(upgraded).to.deep.equal({ resumedAt: stream.length, state });
    expect(reread.filter((one) => one === keySubject(erasedKey))).to.have.length(2);
  });

  type Streams = (stream: StoredMessage[]) => (StoredMessage | undefined)[][];
  const differences: Record<string, Streams> = {
    "NATS now hides an event of a live key": (all) => [
      all,
      [...all.slice(0, 8), undefined, ...all.slice(9)],
    ],
    "NATS has replaced an event of a live key": (all) => [all, all.with(8, { ...all[0]!, seq: 9 })],
    "the earlier release could not read a message": (all) => [
      [...all.slice(0, 8), undefined, ...all.slice(9)],
      all,
    ],
    "the store was rolled back to before the erasure": (all) => [all, all.slice(0, -4)],
  };
  for (const [difference, streamsOf] of Object.entries(differences)) {
    it(`takes no tombstone if ${difference}`, async () => {
      const [before = [], now = []] = streamsOf(history());
      await run(before);
      expect((await upgrade(now)).resumedAt).to.equal(0);
    });
  }

  it("applies no event that changes between its two readings, and continues after a failure", async () => {
    const stream = history();
    const { state } = await run(stream);
    await makeEarlier(file());
    const shown = [...stream];
    const failures = [
      () => (shown[8] = { ...stream[0]!, seq: 9 }),
      () => {
        shown[8] = stream[8]!;
        throw new HsmError("ERR_BROKER_UNREACHABLE", "the link is cut");
      },
    ];
    let readings = 0;
    const reader = readerOf(stream);
    reader.replay = (name, from, to) => {
      if (from === 1 && readings++ > 0) failures.shift()?.();
      return readerOf(shown).replay(name, from, to);
    };
    const { directory, snapshots } = openNode(reader);
    for (let i = 0; i < 2; i++) await failure(() => snapshots.resume(), "ERR_BROKER_UNREACHABLE");
    expect(directory.find(olderKey)).to.equal(undefined);
    expect(await snapshots.resume()).to.equal(stream.length);
    await snapshots.close();
    expect(stateOf(directory)).to.deep.equal(state);
  });

  it("does not continue from a state that a comparison has rejected", async () => {
    const stream: (StoredMessage | undefined)[] = history();
    await run(stream);
    const reader = readerOf(stream.with(8, undefined));
    const { snapshots } = openNode(reader);
    await snapshots.resume();
    await snapshots.check();
    expect(await snapshots.reopen(reader)).to.equal(false);
  });

  it("gives up if an event stays changed, and replays the whole stream at the next start", async () => {
    const stream = history();
    await run(stream);
    await makeEarlier(file());
    const changed = stream.with(8, { ...stream[0]!, seq: 9 });
    let readings = 0;
    const reader = readerOf(stream);
    reader.replay = (name, from, to) =>
      readerOf(from === 1 && readings++ > 0 ? changed : stream).replay(name, from, to);
    const { snapshots } = openNode(reader);
    for (let i = 0; i < 2; i++) await failure(() => snapshots.resume(), "ERR_BROKER_UNREACHABLE");
    await failure(() => snapshots.resume(), "ERR_BROKER");
    expect((await run(changed)).resumedAt).to.equal(0);
  });

  it("does not count an expected SKR of an erased key twice", async () => {
    const report = event("alice", "destroyed", {
      type: "skr-expected",
      proposal,
      statement: proposal,
      reason: undefined,
    });
    const stream = history({ early: [report] });
    await run(stream);
    const longer = numbered([...stream, report]);
    const { resumedAt, state } = await upgrade(longer);
    await file().remove();
    expect([resumedAt, state]).to.deep.equal([stream.length, (await run(longer)).state]);
  });

  it("lists recent events in stream order, even if the clock of NATS goes back", async () => {
    const stream = history();
    for (const one of stream) Object.assign(one, { time: new Date(1e9 - one.seq).toISOString() });
    const { state } = await run(stream);
    expect(state).to.have.nested.property("[2].events[1].keyId", erasedKey);
    expect(await upgrade(stream)).to.deep.include({ resumedAt: stream.length, state });
  });

  it("replays the whole stream if a tombstone has changed and no longer qualifies", async () => {
    await run(history());
    const table = new KeyTable();
    table.restore((await file().read())!.content.state.directory.keys.records, false);
    const { record } = table.get(erasedKey)!;
    table.set({ ...record, label: "changed" });
    const doubted = table.snapshot(() => true);
    expect(table.get(erasedKey)?.isTombstone).to.equal(false);
    const restarted = new KeyTable();
    expect(restarted.restore(doubted, true)).to.equal(false);
    expect(restarted.restore(doubted, false)).to.equal(true);
    expect(
      new KeyTable().restore(
        restarted.snapshot(() => true),
        true,
      ),
    ).to.equal(false);
    expect(
      new KeyTable().restore(
        restarted.snapshot(() => false),
        true,
      ),
    ).to.equal(true);
  });

  it("takes nothing from a later release, and only tombstones from one with other event types", async () => {
    const stream = history();
    await run(stream);
    await makeEarlier(file(), -1);
    expect((await run(stream)).resumedAt).to.equal(0);
    await file().write({ ...(await file().read())!.content, rules: "" }).written;
    expect((await run(stream)).reread).to.include(keySubject(olderKey));
  });

  it("checks the shares against the whole key log until the node has started", async () => {
    const stream = history();
    await run(stream);
    await makeEarlier(file());
    let applied = 0;
    await replayKeyLog(dir, "n1", cluster, { restore: () => true, apply: () => void applied++ });
    expect(applied).to.equal(stream.length);
  });

  describe("of a client or a command", () => {
    // A shorter history gets no snapshot.
    let stream: StoredMessage[];
    before(() => void (stream = history({ refreshes: 15 })));
    const fileOf = (name: string, reader: string) =>
      new SnapshotFile<Snapshot<never>>(join(dir, name), cluster, reader);
    const status = (reader: StreamReader, members = cluster) =>
      readKeys({ cluster: members, name: "c1" }, reader, dir);

    const programs: Record<string, [string, string, (reader: StreamReader) => Promise<unknown>]> = {
      "a client": [
        "keys.c1.snapshot",
        "client",
        async (reader) => {
          const connection = {
            subscribe: () => ({ unsubscribe() {} }),
          } as unknown as NatsConnection;
          const keys = new KeyRecords(
            cluster,
            connection,
            reader,
            log,
            fileOf("keys.c1.snapshot", "client"),
          );
          await keys.catchUp().finally(() => keys.close());
          return contentsOf(keys.table);
        },
      ],
      "thsm status": [
        "status.c1.snapshot",
        "status",
        async (reader) => {
          const { tracker, history: times } = await status(reader);
          return [contentsOf(tracker.table), times];
        },
      ],
      "an auditor that keeps backups": [
        ".keys.snapshot",
        "copies",
        async (reader) => {
          let state: unknown;
          await withKeyChanges(cluster, reader, dir, async ({ tracker, changed }) => {
            state = [contentsOf(tracker.table), tracker.times.backups, changed];
          });
          return state;
        },
      ],
    };
    for (const [program, [name, reader, start]] of Object.entries(programs)) {
      it(`reads no event of an erased key for ${program}`, async () => {
        const state = await start(readerOf(stream));
        await makeEarlier(fileOf(name, reader));
        const reread = new Set<string>();
        expect(await start(readerOf(stream, (one) => reread.add(one.subject)))).to.deep.equal(
          state,
        );
        expect(reread).to.include(keySubject(olderKey)).and.not.include(keySubject(erasedKey));
      });
    }

    describe("in the monitor", () => {
      beforeEach(() => keepKeyState());
      afterEach(() => keepKeyState(false));

      it("is the only one, because status and the accounting keep one state", async () => {
        const { tracker } = await status(readerOf(stream.slice(0, -4)));
        await rm(join(dir, "status.c1.snapshot"));
        const read: number[] = [];
        const later = await Promise.all(
          [1, 2].map(() => status(readerOf(stream, ({ seq }) => read.push(seq)))),
        );
        expect(later.map((one) => one.tracker === tracker)).to.deep.equal([true, true]);
        expect([read.length, tracker.get(erasedKey)?.state]).to.deep.equal([4, "destroyed"]);
      });

      for (const [when, misses, hours] of [
        ["at the next status", 1, 0],
        ["after an hour, if NATS skips it again", 2, 1],
      ] as const) {
        it(`reads an event that NATS has skipped ${when}`, async () => {
          const skipping = readerOf(stream.map((one) => (one === stream.at(-4) ? undefined : one)));
          const first = await status(skipping);
          expect(first.tracker.get(erasedKey)?.state).to.equal("active");
          if (misses > 1) expect((await status(skipping)).tracker).to.equal(first.tracker);
          const now = Date.now;
          Date.now = () => now() + hours * 3_600_000;
          const { tracker } = await status(readerOf(stream)).finally(() => (Date.now = now));
          expect(tracker.get(erasedKey)?.state).to.equal("destroyed");
        });
      }

      it("passes a new roster on to each caller, unless it was made by hand", async () => {
        const own = rosterCluster();
        const longer = readerOf(numbered([stream[0]!, adoption(stepOf(own.roster!, {}))]));
        const { tracker } = await status(readerOf(stream.slice(0, 1)), own);
        for (const caller of [rosterCluster(), rosterCluster()]) {
          expect((await status(longer, caller)).tracker).to.equal(tracker);
          expect(caller.roster?.version).to.equal(2);
        }
        advance(own, { byHand: true });
        const caller = rosterCluster();
        await status(longer, caller);
        expect(caller.roster?.version).to.equal(2);
      });

      it("keeps its state through an outage, but not after a rollback or a change of members", async () => {
        const { tracker } = await status(readerOf(stream));
        const lastSeq = () => Promise.reject(new HsmError("ERR_BROKER_UNREACHABLE", "it is down"));
        await failure(
          () => status({ lastSeq } as unknown as StreamReader),
          "ERR_BROKER_UNREACHABLE",
        );
        expect((await status(readerOf(stream))).tracker).to.equal(tracker);
        const shorter = readerOf(stream.slice(0, -4));
        const { tracker: rolledBack } = await status(shorter);
        expect(rolledBack.get(erasedKey)?.state).to.equal("active");
        expect((await status(shorter, clusterWith(["n4"]))).tracker).to.not.equal(rolledBack);
      });
    });
  });
});
