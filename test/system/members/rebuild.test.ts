/** @module Loses the workstation together with the host that joined last, and continues from the auditor's files. */
import { X509Certificate } from "node:crypto";
import { readFile, rm } from "node:fs/promises";
import { expect } from "chai";
import { eventually } from "../../support/eventually.js";
import { Machines } from "../../support/joined-cluster.js";
import { procedure } from "../../support/steps.js";

describe("a cluster whose admin workstation is outdated or lost", function () {
  this.timeout(600_000);
  const step = procedure();
  let machines: Machines;
  const admin = (...words: string[]): Promise<string> =>
    machines.ok(...words, "--dir", machines.at("admin"));
  const joinAll = async (names: readonly string[]): Promise<void> => {
    await machines.joinAll(names);
    for (const name of names) await machines.start(name);
  };
  const replace = async (old: string, name: string, consoles: string[]): Promise<void> => {
    await machines.stop(old);
    const { code, text } = await machines.replace(old, name, consoles, "--wait", "0");
    expect(code, text).to.equal(0);
  };

  before(() => void (machines = new Machines()));
  after(() => machines.root.close());

  step(
    "can provision streams and consumers from a workstation that has missed a node's replacement",
    async () => {
      await machines.create(["s1", "n1", "n2", "n3"]);
      await joinAll(["s1", "n1", "n2", "n3", "client", "aud"]);
      await replace("n3", "n4", ["n1", "n2"]);
      expect(await admin("cluster", "provision")).to.match(/^consumers of n1, n2$/m);
    },
  );

  step(
    "gets a new workstation from the files of a host that has only the first bundle",
    async () => {
      await machines.ok("key", "generate", "--algorithm", "ed25519", "--label", "ksk");
      await admin("cluster", "change", "--wait", "0", await machines.identity("operator", "op"));
      const code = (await machines.codeOn("op"))!;
      await Promise.all([machines.join("op", code), machines.approve(code, ["n1", "n2"])]);
      await machines.status(/nodes: 3 of 3 work/);
      for (const dir of ["admin", "op"]) await rm(machines.at(dir), { recursive: true });

      const text = await machines.ok(
        "cluster",
        "rebuild",
        "--out",
        machines.at("admin"),
        "--cluster",
        machines.at("aud", "cluster.toml"),
        machines.at("aud", "cluster.bundle"),
      );
      expect(text).to.match(/node n4 gets no certificate.*operator op gets no certificate/s);
      await admin("cluster", "bundle", machines.at("n4", "n4.public.toml"));
      await joinAll(["s1", "n1", "n2", "n4", "client", "aud"]);
      await machines.status(/^SIGNING WORKS; nodes: 3 of 3 work/);
    },
  );

  step("can retire a dead host and replace a node from the rebuilt workstation", async () => {
    const text = await admin("cluster", "change", "--retire", "op", "--wait", "0");
    await machines.approve(/^code: (.*)$/m.exec(text)![1]!, ["n1", "n4"]);
    await admin("cluster", "change", "--retire", "op");
    await replace("n2", "n5", ["n1", "n4"]);
    await machines.ok("sign", "--key", "ksk", machines.at("pin"));
  });

  step(
    "can renew the certificates of all surviving hosts from the rebuilt workstation",
    async () => {
      const serialOf = async (file: string): Promise<string> =>
        new X509Certificate(await readFile(machines.at(file))).serialNumber;
      const files = ["s1/tls/server.crt", "n1/cert.pem", "n4/cert.pem"];
      const before = await Promise.all(files.map(serialOf));
      const { published, retired } = JSON.parse(await admin("--json", "cluster", "renew")) as {
        published: string[];
        retired: string[];
      };
      expect(published).to.have.members(["s1", "n1", "n4", "n5", "client", "aud"]);
      expect(retired).to.have.members(["n2", "n3", "op", "workstation"]);
      for (const file of files)
        await eventually(file, async () => !before.includes(await serialOf(file)), 60_000);
      // The agent reloads its server about now, which must not disturb a command.
      const { text } = await machines.thsm(
        "status",
        "--as",
        machines.at("admin", "workstation", "operator.toml"),
      );
      expect(text, text).to.match(/nodes: 3 of 3 work/);
    },
  );
});
