/** @module Installs a cluster with `thsm join`, and replaces its machines while Knot signs. */
import { rename, rm, writeFile } from "node:fs/promises";
import { expect } from "chai";
import type { KeyInfo } from "../../../src/client/index.js";
import { readPart } from "../../../src/deployment/public-part.js";
import type { Knot } from "../../support/knot.js";
import { nodeProgram } from "../../support/dev-cluster.js";
import { run } from "../../support/run.js";
import { procedure } from "../../support/steps.js";
import { Machines, servers } from "../../support/joined-cluster.js";
import { needs, slow } from "../../support/needs.js";

describe("a cluster that is installed with thsm join", function () {
  this.timeout(600_000);
  const step = procedure();
  let machines: Machines, knot: Knot;
  const holders = async (): Promise<string[]> =>
    (JSON.parse(await machines.ok("--json", "key", "list")) as KeyInfo[]).map(({ parties }) =>
      parties.join(),
    );

  before(() => void (machines = new Machines()));
  after(() => machines.root.close());

  step(
    "signs after two commands on each of three servers, five nodes, a name server and an auditor",
    async () => {
      await machines.install();
      await machines.status(/nodes: 5 of 5 work/);
      knot = await machines.startKnot();
    },
  );

  step(
    "installs a node's lost configuration again, with the command that the node prints",
    async () => {
      for (const file of ["cluster.toml", "node.toml"]) {
        await machines.stop("n1");
        await writeFile(machines.at("n1", file), "");
        const { text } = await run(process.execPath, [
          nodeProgram,
          "--config",
          machines.at("n1", "node.toml"),
        ]);
        expect(text).to.include(
          `mv ${machines.at("n1", file)} ${machines.at("n1", file)}.old; thsm join ${machines.at("n1", "cluster.bundle")}`,
        );
        await rm(machines.at("n1", file));
        await machines.join("n1", (await machines.codeOn("n1")) ?? "");
        await machines.start("n1");
      }
      await machines.status(/nodes: 5 of 5 work/);
    },
  );

  step(
    "replaces a dead node with commands on the new host, the workstation and three nodes' consoles",
    async () => {
      await machines.stop("n2");
      const { code, text } = await knot.whileSigning(() =>
        machines.replace("n2", "n6", ["n1", "n3", "n5"]),
      );
      expect(code, text).to.equal(0);
      expect(await holders()).to.deep.equal(["n1,n6,n3,n4,n5", "n1,n6,n3,n4,n5"]);
    },
  );

  needs(slow).using(step)("replaces two dead nodes, and leaves a clean audit log", async () => {
    await Promise.all(["n1", "n3"].map((name) => machines.stop(name)));
    const consoles = ["n4", "n5", "n6"];
    await knot.whileSigning(async () => {
      expect((await machines.replace("n1", "n7", consoles, "--wait", "0")).code).to.equal(0);
      const { code, text } = await machines.replace("n3", "n8", consoles);
      expect(code, text).to.equal(0);
    });
    expect(await holders()).to.deep.equal(["n7,n6,n8,n4,n5", "n7,n6,n8,n4,n5"]);
    await machines.ok("audit", "verify");
  });

  needs(slow).using(step)("replaces a NATS server", async () => {
    const { hosts: addresses = [] } = await readPart(machines.at("s1", "s1.public.toml"));
    await knot.whileSigning(async () => {
      await machines.stop("s1");
      for (const dir of ["s1", "s1-state"]) await rm(machines.at(dir), { recursive: true });
      const { code, text } = await machines.change(
        await machines.identity("server", "s1", "--host", ...addresses),
      );
      expect(code, text).to.equal(0);
      await machines.join("s1", (await machines.codeOn("s1"))!);
      await machines.start("s1");
      await machines.status(/servers: 3 of 3/);
    });
  });

  needs(slow).using(step)(
    "replaces the workstation, which can then change the roster",
    async () => {
      await rename(machines.at("admin"), machines.at("old"));
      await machines.ok(
        "cluster",
        "rebuild",
        "--out",
        machines.at("admin"),
        "--cluster",
        machines.at("n4", "cluster.toml"),
        machines.at("s1", "cluster.bundle"),
      );
      const all = [...servers, "n4", "n5", "n6", "n7", "n8", "client", "aud"];
      const code = (await machines.codeOn("n4"))!;
      await Promise.all(
        all.map((name) => machines.join(name, code).then(() => machines.start(name))),
      );
      await machines.status(/^SIGNING WORKS; nodes: 5 of 5 work/);
      const { text } = await machines.change("--quorum", "4", "--wait", "0");
      await knot.whileSigning(() =>
        machines.approve(/^code: (.*)$/m.exec(text)![1]!, ["n4", "n5", "n6"]),
      );
      expect((await machines.change("--quorum", "4")).text).to.include("The change is complete");
      expect(
        (await machines.thsm("status", "--as", machines.at("old", "workstation", "operator.toml")))
          .text,
      ).to.match(/^CANNOT SEE/);
    },
  );
});
