import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import type { StreamReader } from "../../src/streams/access/read.js";
import { Receipts } from "../../src/streams/topics/receipts.js";
import { signClusterEvent } from "../../src/streams/wire/cluster-events.js";
import { chainStart, type StoredMessage } from "../../src/streams/wire/envelope.js";
import { keptStreams } from "../../src/streams/wire/subjects.js";
import { entryOf, keyOf, rosterCluster } from "../support/rosters.js";

describe("the reader of the auditors' receipts, which caches its progress in a snapshot file,", () => {
  const auditors = ["aud", "aud2"];
  const roster = { quorum: 3, archiving: auditors };
  const cluster = rosterCluster({ auditor: auditors.map(entryOf), roster });
  let dir: string;
  let stream: StoredMessage[];
  let requests = 0;

  beforeEach(async () => {
    [dir, stream] = [await mkdtemp(join(tmpdir(), "thsm-receipts-")), []];
    store(1, 20);
    await newest();
  });
  afterEach(() => rm(dir, { recursive: true }));

  function store(first: number, last: number): void {
    const fields = {
      previous: chainStart,
      manifest: chainStart,
      bounds: chainStart,
      roster: chainStart,
      streams: keptStreams.map((name) => `${name} 1 0 ${chainStart}`),
      diverged: false,
      checkpoint: "",
      subtrees: [],
    };
    for (let segment = first; segment <= last; segment++) {
      for (const auditor of auditors) {
        const event = { type: "archived", auditor, segment, ...fields } as const;
        const place = { seq: stream.length + 1, time: new Date().toISOString() };
        stream.push({ ...signClusterEvent(keyOf(auditor), event), ...place });
      }
    }
  }

  async function newest(archive?: string): Promise<number[]> {
    const at = (seq: number): unknown => {
      requests += 1;
      return Promise.resolve(stream[seq - 1] && { seq, message: stream[seq - 1] });
    };
    const reader = {
      lastEntry: () => at(stream.length),
      nextEntries: async (_stream: string, _subject: string, seq: number) => [await at(seq)],
      nextEntry: (_stream: string, _subject: string, seq: number) => at(seq),
    } as unknown as StreamReader;
    requests = 0;
    const receipts = await Receipts.withSnapshot({ cluster, name: "aud" }, reader, {
      stateDirectory: dir,
      ...(archive && { archive }),
    });
    return (await receipts.update()).newest.map(({ segment }) => segment);
  }

  it("needs no more NATS requests when the cluster is ten times as old", async () => {
    expect(await newest()).to.deep.equal([20, 20]);
    const young = requests;
    store(21, 200);
    expect([await newest(), await newest()].flat()).to.deep.equal([200, 200, 200, 200]);
    expect(requests).to.equal(young);
  });

  it("reads all receipts again if the snapshot file lies inside the archive that the receipts are meant to verify", async () => {
    await newest();
    await newest(`${dir}-archive`);
    expect(requests).to.be.below(40);
    await newest(join(dir, "."));
    expect(requests).to.be.at.least(40);
  });

  it("finds the newest receipts after the NATS store was rolled back, or refilled in another order", async () => {
    stream.length = 6;
    expect(await newest()).to.deep.equal([3, 3]);
    store(50, 50);
    store(4, 30);
    expect(await newest()).to.deep.equal([50, 50]);
  });

  it("ignores an old receipt that is stored again", async () => {
    stream.push({ ...stream[0]!, seq: stream.length + 1 });
    expect(await newest()).to.deep.equal([20, 20]);
  });
});
