import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { silentLogger as log } from "../../src/log.js";
import type { StreamReader } from "../../src/streams/read.js";
import { SnapshotFile } from "../../src/streams/snapshot-file.js";
import { Snapshots } from "../../src/streams/snapshots.js";
import { eventually } from "../support/eventually.js";
import { adoption, advance, rosterCluster } from "../support/rosters.js";

describe("a snapshot under rosters", () => {
  let dir: string;
  before(async () => void (dir = await mkdtemp(join(tmpdir(), "thsm-snapshot-"))));
  after(() => rm(dir, { recursive: true }));

  it("is valid for one roster, and is written again for the next", async () => {
    const cluster = rosterCluster();
    const file = () => new SnapshotFile<never>(join(dir, "snapshot"), cluster, "test");
    const projection = { snapshot: () => "state", restore: () => true };
    const snapshots = new Snapshots({ file: file(), projection, reader: {} as StreamReader, log });
    for (const seq of [1000, 1001]) {
      snapshots.note({ ...adoption(advance(cluster, {}).step!), seq });
      expect(await file().read()).to.equal(undefined);
      const { content } = await eventually("the snapshot", () => {
        snapshots.saveIfDue();
        return file().read();
      });
      expect(content).to.include({ seq });
    }
    await snapshots.close();
  });
});
