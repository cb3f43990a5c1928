/** @module The files that `thsm dev up` writes for a cluster without a roster. test/system/upgrade starts such clusters. */
import { appendFile, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { readCluster } from "../../src/identity/cluster.js";
import { addRoster, lacksRoster } from "../../src/admin/dev/files.js";
import { unpack } from "../released/releases.js";
import { failure } from "../support/errors.js";

describe("the migration of a development cluster", function () {
  this.timeout(60_000);
  let root: string, dir: string, conf: string;
  beforeEach(async () => {
    root = await mkdtemp(join(tmpdir(), "thsm-dev-"));
    [dir, conf] = [join(root, "cluster"), join(root, "cluster/nats/server.conf")];
    await unpack("0.1.0", root, "cluster/client/cluster.toml");
  });
  afterEach(() => rm(root, { recursive: true }));

  it("resumes with the same roster if it was interrupted before its last file", async () => {
    const roster = async () => (await readCluster(join(dir, "client/cluster.toml"))).roster!.hash;
    const old = await readFile(conf);
    await addRoster(dir);
    const first = await roster();
    await writeFile(conf, old);
    expect(await lacksRoster(dir)).to.equal(true);
    await addRoster(dir);
    expect([await lacksRoster(dir), await roster()]).to.deep.equal([false, first]);
  });

  it("refuses an edited server.conf, and resumes once that file is gone", async () => {
    await appendFile(conf, "debug: true\n");
    await failure(addRoster(dir), "ERR_CONFLICT");
    await rm(conf);
    expect(await lacksRoster(dir)).to.equal(true);
    await addRoster(dir);
    expect(await lacksRoster(dir)).to.equal(false);
  });
});
