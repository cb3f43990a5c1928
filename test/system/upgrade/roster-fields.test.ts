import { existsSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { expect } from "chai";
import { packageFolder } from "../../../src/package.js";
import { beforeTags, beforeTagsBuild } from "../../released/releases.js";
import { Machines } from "../../support/joined-cluster.js";
import { needs, releasedBuild } from "../../support/needs.js";
import { startStored } from "./stored-cluster.js";

needs(releasedBuild(beforeTags.commit)).describe(
  "a cluster with a node of release 0.4.0",
  function () {
    this.timeout(180_000);
    let machines: Machines;
    before(async () => {
      machines = new Machines();
      await startStored(machines, beforeTags.version);
      machines.build = beforeTagsBuild;
      await machines.start("n3");
      machines.build = packageFolder;
    });
    after(() => machines.root.close());

    it("refuses a roster field that the node cannot read, before anyone can approve it", async () => {
      const before = await readFile(machines.bundle, "utf8");
      for (const flag of ["--backup-copies", "--no-backup-copies"]) {
        const { text } = await machines.change(flag, "--wait", "0");
        expect(text).to.match(/upgrade and restart n3.*ERR_CONFLICT/);
      }
      const { text } = await machines.thsm(
        "cluster",
        "upgrade",
        "--dir",
        machines.at("admin"),
        "--yes",
        "--wait",
        "0",
      );
      expect(text).to.include("--backup-copies (first upgrade and restart n3)");
      expect(await readFile(machines.bundle, "utf8")).to.equal(before);
      const saved = machines.at("admin/proposal.json");
      expect(existsSync(saved) ? await readFile(saved, "utf8") : "").to.not.include("backupCopies");
    });

    it("gives a replacement NATS server the running server's settings, except for a setting that the old node cannot read", async () => {
      const flags = ["--when-full", "refuse", "--retention", "365d"];
      await machines.ok("agent", "set", ...flags, "--config", machines.at("s1/agent.toml"));
      const { text } = await machines.change(machines.at("s1/s1.public.toml"));
      expect(text).to.include("NATS server s1 has --retention 365d, but");
      expect(await readFile(machines.bundle, "utf8")).to.not.match(/evict|retention/);
      expect((await machines.change("--server-settings")).text).to.include(
        "upgrade and restart n3",
      );
    });
  },
);
