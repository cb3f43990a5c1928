import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { KeyTracker } from "../../src/keys/key-tracker.js";
import { silentLogger as log } from "../../src/base/log.js";
import type { StreamReader } from "../../src/streams/access/read.js";
import { SnapshotFile } from "../../src/streams/files/snapshot-file.js";
import { Snapshots, type Snapshot } from "../../src/streams/files/snapshots.js";
import { eventually } from "../support/eventually.js";
import { adoption, advance, rosterCluster } from "../support/rosters.js";

describe("a member's snapshot file of the keys' state, when the roster changes,", () => {
  let dir: string;
  before(async () => void (dir = await mkdtemp(join(tmpdir(), "thsm-snapshot-"))));
  after(() => rm(dir, { recursive: true }));

  it("stays valid under the next approved roster, and is then written again", async () => {
    const cluster = rosterCluster();
    const file = () => new SnapshotFile<Snapshot<string>>(join(dir, "snapshot"), cluster, "test");
    const projection = {
      snapshot: () => "state",
      restore: () => true,
      apply() {},
      hasTombstone: () => false,
    };
    const snapshots = new Snapshots({ file: file(), projection, reader: {} as StreamReader, log });
    for (const seq of [1000, 1001]) {
      snapshots.note({ ...adoption(advance(cluster, {}).step!), seq });
      expect((await file().read())?.content.seq).to.equal(seq === 1000 ? undefined : 1000);
      const content = await eventually("the snapshot", async () => {
        snapshots.saveIfDue();
        const saved = await file().read();
        return saved?.content.seq === seq ? saved.content : undefined;
      });
      expect(content).to.include({ seq });
    }
    await snapshots.close();
    advance(cluster, { byHand: true });
    expect(await file().read()).to.equal(undefined);
  });

  it("is discarded if the member had rejected a roster event before the snapshot was taken", () => {
    const cluster = rosterCluster();
    const [clean, refusing] = [new KeyTracker(cluster), new KeyTracker(cluster)];
    const event = adoption(advance(rosterCluster(), {}).step!);
    expect(() => refusing.apply({ ...event, payload: Buffer.from("{") })).to.throw();
    const states = [clean, refusing].map((one) => one.snapshot()!);
    const restored = () => states.map((state) => new KeyTracker(cluster).restore(state));
    expect(restored()).to.deep.equal([true, true]);
    advance(cluster, {});
    expect(restored()).to.deep.equal([true, false]);
  });
});
