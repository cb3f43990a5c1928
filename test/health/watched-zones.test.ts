/** @module The file in which a name server remembers its zones. */
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { DoctorRun } from "../../src/health/host/doctor-run.js";
import type { Client } from "../../src/health/host/roles/client.js";
import { checkZones, readWatch } from "../../src/health/host/zones/zones.js";

describe("thsm doctor --forget-zone", () => {
  let dir: string;
  before(async () => {
    dir = await mkdtemp(join(tmpdir(), "thsm-watched-"));
  });
  after(() => rm(dir, { recursive: true }));

  it("is not undone by a report that has started earlier", async () => {
    const client = { path: join(dir, "client.toml"), stateDirectory: dir } as Client;
    const zones = ["a.", "b."].map((zone) => ({ zone, source: "knot", isOurs: true, keys: [] }));
    await writeFile(join(dir, "watched-zones.json"), JSON.stringify(zones));
    const stopped = { source: "knot", zones: new Map(), listeners: [] };

    const report = new DoctorRun("report");
    const watch = await readWatch({ client }, report);
    await readWatch({ client, forgotten: "a" }, new DoctorRun());
    await checkZones({ ...watch, asked: [stopped] }, report);

    const { saved } = await readWatch({ client }, new DoctorRun());
    expect([...saved.keys()]).to.deep.equal(["b."]);
  });
});
