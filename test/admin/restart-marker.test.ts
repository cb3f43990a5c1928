/** @module Only an unfinished first installation may rely on the code of a newcomer beside it. */
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { isFirstUnfinished, writeMarker } from "../../src/admin/join/restart-marker.js";

describe("the marker of an interrupted thsm join", () => {
  let dir: string;
  before(async () => void (dir = await mkdtemp(join(tmpdir(), "thsm-marker-"))));
  after(() => rm(dir, { recursive: true }));

  it("shows a first installation only if it began as one, and has no copy of the bundle yet", async () => {
    const seen = [await isFirstUnfinished(dir)];
    for (const isFirst of [false, true]) {
      await writeMarker(dir, isFirst);
      seen.push(await isFirstUnfinished(dir));
    }
    await writeFile(join(dir, "cluster.bundle"), "");
    expect([...seen, await isFirstUnfinished(dir)]).to.deep.equal([false, false, true, false]);
  });
});
