/** @module A cluster of release 0.4.0 follows docs/install/upgrade.md, “Require round tags”. Its remaining members do no harm. */
import { join } from "node:path";
import { expect } from "chai";
import type { ClusterStatus } from "../../../src/diagnosis/index.js";
import { packageFolder } from "../../../src/package.js";
import { beforeTags, beforeTagsBuild } from "../../released/releases.js";
import { eventually } from "../../support/eventually.js";
import { reflectPoints } from "../../support/impostors.js";
import { Machines } from "../../support/joined-cluster.js";
import type { Knot } from "../../support/knot.js";
import { needs, releasedBuild } from "../../support/needs.js";
import { succeed } from "../../support/run.js";
import { procedure } from "../../support/steps.js";

const nodes = ["n1", "n2", "n3"];
const hosts = ["s1", ...nodes, "client", "aud"];

const title = `a cluster that is upgraded from release ${beforeTags.version}`;
needs(releasedBuild(beforeTags.commit)).describe(title, function () {
  this.timeout(600_000);
  const step = procedure();
  let machines: Machines, knot: Knot;

  const old = async (...words: string[]): Promise<string> => {
    const program = join(beforeTagsBuild, "dist/programs/thsm.js");
    return (await succeed(process.execPath, [program, ...words], machines.root)).text;
  };
  const status = async (): Promise<ClusterStatus> => {
    const operator = machines.at("admin/workstation/operator.toml");
    const { stdout } = await machines.thsm("--json", "status", "--as", operator);
    return JSON.parse(stdout.toString()) as ClusterStatus;
  };
  const start = async (...names: string[]): Promise<void> => {
    await Promise.all(names.map((name) => machines.start(name)));
    await machines.status(/^SIGNING WORKS; nodes: 3 of 3 work/);
  };

  before(async () => {
    machines = Object.assign(new Machines(), { build: beforeTagsBuild });
    await machines.create(true, hosts);
    machines.root.env["THSM_PKCS11_MODULE"] = join(
      beforeTagsBuild,
      "dist/module/libthsm-pkcs11.so",
    );
    const code = (await machines.codeOn("n1"))!;
    await Promise.all(hosts.map((name) => machines.join(name, code)));
    await start(...hosts);
    knot = await machines.startKnot();
    machines.build = packageFolder;
  });
  after(() => machines.root.close());

  step(
    "refuses a list of permitted dealers while older members cannot read such a list",
    async () => {
      await start("n1");
      const { text } = await machines.change("--dealers", "client", "--wait", "0");
      expect(text).to.include("ERR_CONFLICT").and.to.include("restart s1, n2, n3");
    },
  );

  step("signs with nodes of both releases, and after the upgrade of all", async () => {
    for (const names of [["s1"], ["n2", "n3", "client"]]) {
      await start(...names);
      await knot.beginSigning();
      await knot.finishSigning();
    }
  });

  let keyIds: readonly string[];
  const untagged = async (): Promise<string[]> =>
    (await status()).findings.flatMap(({ code, keys = [] }) =>
      code === "key-lacks-tags" ? keys : [],
    );

  step(
    "turns on round tags, which authenticate ECDSA round messages, for Knot's keys while Knot signs",
    async () => {
      keyIds = await untagged();
      expect(keyIds).to.have.lengthOf(2);
      await knot.whileSigning(() => machines.ok("key", "refresh", "--require-tags"));
      await eventually("no warning", async () => (await untagged()).length === 0, 60_000);
    },
  );

  step("still serves a client and an auditor that were not upgraded", async () => {
    await old("key", "refresh", keyIds[0]!);
    for (const keyId of keyIds) await old("sign", "--key", keyId, machines.bundle);
    expect(await untagged()).to.deep.equal([]);
    expect(await machines.ok("audit", "verify")).to.match(/^0 findings/m);
    expect(await old("audit", "verify")).to.match(/^0 findings/m);
  });

  step(
    "has keys that an attacker with the nodes' identity keys can no longer extract",
    async () => {
      const copied = nodes.slice(0, -1);
      await Promise.all(copied.map((name) => machines.stop(name)));
      const attack = {
        client: machines.at("client/client.toml"),
        nodes: copied.map((name) => machines.at(name, "node.toml")),
        pin: machines.root.pin,
        victim: "n3",
      };
      for (const keyId of keyIds)
        expect(await reflectPoints({ ...attack, keyId })).to.include("are inconsistent");
      // A node that returns to that release must not sign without the tags.
      machines.build = beforeTagsBuild;
      await machines.start("n3");
      for (const keyId of keyIds)
        expect(await reflectPoints({ ...attack, keyId })).to.include("upgrade the node");
    },
  );
});
