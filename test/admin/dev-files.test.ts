/** @module The files of a new development cluster, which `thsm join` writes with other paths than the packages'. */
import { appendFile, mkdtemp, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { parse } from "smol-toml";
import { openWorkstation } from "../../src/deployment/workstation.js";
import { createFiles, joinEverywhere } from "../../src/admin/dev/files.js";

describe("the folders of a development cluster", function () {
  this.timeout(60_000);
  let dir: string;
  const text = (file: string): Promise<string> => readFile(join(dir, file), "utf8");

  before(async () => {
    dir = await mkdtemp(join(tmpdir(), "thsm-dev-"));
    await createFiles(dir, { parties: 2, threshold: 2, token: "dns" });
  });
  after(() => rm(dir, { recursive: true }));

  it("have joined with the workstation's bundle", async () => {
    for (const folder of ["nodes/n1", "nodes/n2", "client", "operator", "auditor", "nats"])
      expect(await text(`${folder}/cluster.bundle`)).to.equal(await text("cluster.bundle"));
  });

  it("use no path of the packages", async () => {
    const socket = join(dir, "pkcs11d.sock");
    expect(parse(await text("client/pkcs11d.toml"))).to.include({ socket });
    expect(await text("client/pkcs11.conf")).to.include(socket);
    expect(await text("client/client.toml")).not.to.include("/var/lib");
    expect(parse(await text("nodes/n1/node.toml"))).to.include({ dataDir: "data" });
    expect(parse(await text("auditor/auditor.toml"))).to.include({ archive: "archive" });
    expect(parse(await text("nats/agent.toml"))).to.include({ storeDir: join(dir, "nats/store") });
  });

  it("keep their own settings when they join again", async () => {
    await appendFile(join(dir, "client/pkcs11d.toml"), "stayUnlocked = false\n");
    await joinEverywhere(await openWorkstation(dir));
    expect(parse(await text("client/pkcs11d.toml"))).to.include({ stayUnlocked: false });
  });
});
