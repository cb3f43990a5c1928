/** @module Each stored cluster reaches the features of a new one by what `thsm cluster upgrade` does and prints. */
import { readFile } from "node:fs/promises";
import { expect } from "chai";
import { releasesWithRoster } from "../../released/releases.js";
import { Machines } from "../../support/joined-cluster.js";
import { eventually } from "../../support/eventually.js";
import { expectSigning, nodes, startStored } from "./stored-cluster.js";

for (const release of releasesWithRoster) {
  describe(`thsm cluster upgrade on a cluster that release ${release} created`, function () {
    this.timeout(300_000);
    let machines: Machines;
    const upgrade = (host: string, ...flags: string[]) =>
      machines.thsm("cluster", "upgrade", "--dir", machines.at(host), ...flags);
    const read = (file: string) => readFile(machines.at(file), "utf8");
    const status = async () =>
      (await machines.thsm("status", "--as", machines.at("admin/workstation/operator.toml"))).text;

    before(() => startStored((machines = new Machines()), release));
    after(() => machines.root.close());

    if (release === "0.3.0") {
      it("is advised by status and the doctor, which name the features that are off", async () => {
        expect(await status()).to.match(/features are off: roundTags.*thsm cluster upgrade/);
        const { text } = await machines.thsm("doctor", machines.at("n1/node.toml"));
        expect(text).to.include("features are off: identityInVault");
      });

      it("changes nothing without confirmation", async () => {
        const before = await read("s1/agent.toml");
        for (const flags of [[], ["--yes", "--dry-run"], ["--yes", "--skip", "syncAlways"]]) {
          const { code, text } = await upgrade("s1", ...flags);
          expect(code, text).to.equal(3);
          expect(await read("s1/agent.toml")).to.equal(before);
        }
      });
    }

    it("turns every feature on, after which the keys sign and the audit is clean", async () => {
      await machines.ok(
        "agent",
        "set",
        "--retention",
        "365d",
        "--config",
        machines.at("s1/agent.toml"),
      );
      expect(await status()).to.include("NATS server s1 has --retention 365d");
      if ((await read("s1/agent.toml")).includes("evict"))
        await machines.ok("audit", "archive", "--now");
      const hosts = ["admin", "ns", ...nodes, "s1", "aud"];
      for (const host of hosts) {
        const { code, text } = await upgrade(
          host,
          "--yes",
          "--accept",
          "automaticBackups",
          "--wait",
          "0",
        );
        expect(code, text).to.be.oneOf([0, 3]);
        const [, proposal] = /type the code ([\da-f ]{49})/.exec(text) ?? [];
        if (proposal !== undefined) {
          expect(text).to.match(/backupCopies: [^]*backupCopies: /);
          await machines.approve(proposal, nodes);
        }
        if (text.includes("here: run thsm node move-identity")) {
          await machines.stop(host);
          await machines.ok("node", "move-identity", "--config", machines.at(host, "node.toml"));
          await machines.start(host);
        }
        // The client runs no daemon here.
        if (text.includes("systemctl restart") && host !== "ns") await machines.start(host);
      }
      await eventually("signing", async () => (await status()).includes("SIGNING WORKS"), 90_000);
      for (const host of hosts) {
        const { code, text } = await upgrade(host, "--dry-run");
        expect(code, text).to.equal(0);
      }
      expect(await status()).to.not.match(/features are off|NATS server s1 has/);
      expect(JSON.parse(await read("admin/cluster.bundle")).nats)
        .to.include({ retention: "365d" })
        .and.not.have.property("whenFull");
      expect(await read("s1/agent.toml")).to.not.include("evict");
      expect(await read("s1/server.conf")).to.match(/^ *sync_interval: always/m);
      await expectSigning(machines, "p256", "sha256");
      await expectSigning(machines, "p384", "sha384");
      expect(await machines.ok("audit", "verify")).to.match(/^0 findings/m);
    });
  });
}
