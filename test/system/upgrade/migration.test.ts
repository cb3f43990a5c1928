/** @module The stored clusters without a roster and without `[keys]` follow docs/install/upgrade.md. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import type { ClusterStatus } from "../../../src/health/index.js";
import { packageFolder } from "../../../src/base/package.js";
import { previous, previousBuild } from "../../released/releases.js";
import { eventually } from "../../support/eventually.js";
import { Machines } from "../../support/joined-cluster.js";
import { needs, releasedBuild } from "../../support/needs.js";
import { run, succeed } from "../../support/run.js";
import { procedure } from "../../support/steps.js";
import {
  expectSigning,
  finishUpgrade,
  nodes,
  exportBackups,
  rehearseRestore,
  startAll,
  startStored,
  unpackStored,
  upgradeOn,
} from "./stored-cluster.js";
import { untilNoneRepublishes } from "./workstation.js";

const hashes = { p256: "sha256", p384: "sha384", ed: null, rsa: "sha256" };

async function expectAllSigning(machines: Machines): Promise<void> {
  for (const [key, hash] of Object.entries(hashes)) await expectSigning(machines, key, hash);
}

async function findings(machines: Machines): Promise<string[]> {
  const operator = machines.at("admin/workstation/operator.toml");
  const { stdout } = await machines.thsm("--json", "status", "--as", operator);
  return (JSON.parse(stdout.toString()) as ClusterStatus).findings.map(({ code }) => code);
}

async function expectWhole(machines: Machines): Promise<void> {
  await machines.ok("key", "refresh", "--all");
  await expectAllSigning(machines);
  await rehearseRestore(machines.root.env, machines.at("kept"), machines.at("ns-state/backup"));
  await exportBackups(machines);
  await machines.ok("audit", "archive", "--now");
  expect(await machines.ok("audit", "verify")).to.match(/^0 findings/m);
}

describe("a production cluster without a roster, whose audit log was rotated,", function () {
  this.timeout(300_000);
  const step = procedure();
  let machines: Machines;
  before(() => unpackStored((machines = new Machines()), "0.6.0-no-roster"));
  after(() => machines.root.close());

  step("has members that refuse to start, change nothing, and name the command", async () => {
    // The doctor reads the last error of a service from such a file.
    const script = "find . -type f ! -name '*.last-error' -exec sha256sum {} + | sort";
    const files = async () => (await succeed("sh", ["-c", script], { cwd: machines.at() })).text;
    await machines.edit("ns/pkcs11d.toml", /\/run\/thsm/, machines.at("ns"));
    const before = await files();
    for (const [program = "", ...words] of [
      ["thsm-node", "--config", "n1/node.toml"],
      ["thsm-pkcs11d", "--config", "ns/pkcs11d.toml"],
      ["thsm", "key", "list"],
      ["thsm", "audit", "verify"],
      ["thsm", "cluster", "change", "--dir", "admin", "--retire", "n1"],
      ["thsm", "cluster", "renew", "--dir", "admin"],
      ["thsm", "cluster", "provision", "--dir", "admin"],
    ]) {
      const file = join(packageFolder, `dist/programs/${program}.js`);
      const options = { cwd: machines.at(), env: machines.root.env };
      const { code, text } = await run(process.execPath, [file, ...words], options);
      expect(code, text).to.equal(2);
      expect(text).to.match(/has no roster: run thsm cluster upgrade.*ERR_INVALID_CONFIG/);
    }
    for (const host of ["admin", "s1", "n1"]) {
      const { code, text } = await upgradeOn(machines, host);
      expect(code, text).to.equal(3);
      expect(text).to.match(/^ +roster:/m);
    }
    expect(await files()).to.equal(before);
  });

  step("can still audit its export offline", async () => {
    await machines.ok("audit", "verify", "--offline", machines.at("kept/rotation"));
  });

  step("signs after thsm cluster upgrade, and thsm join on each machine", async () => {
    const { text } = await upgradeOn(machines, "admin", "--yes");
    const code = /^code: (.*)$/m.exec(text)?.[1] ?? expect.fail(text);
    // Nothing runs yet, so no host may be called done.
    const early = await upgradeOn(machines, "admin/workstation");
    expect(early.code, early.text).to.equal(2);
    expect(early.text).to.include("thsm cluster bundle writes the bundle again");
    for (const host of ["s1", ...nodes, "ns", "aud", "op"]) await machines.join(host, code);
    await startAll(machines);
    await expectAllSigning(machines);
    await untilNoneRepublishes(machines);
  });

  step("has nodes whose doctor names the identity key in their configuration", async () => {
    const { text } = await machines.thsm("doctor", machines.at("n1/node.toml"));
    expect(text).to.include("identity.json compromises node n1");
  });

  step("continues the rotation's export as its archive, and has no step left", async () => {
    await machines.ok("audit", "archive", "--import", machines.at("kept/rotation"));
    await finishUpgrade(machines);
  });

  step("refreshes its keys, opens its backups, and has a clean audit log", () =>
    expectWhole(machines),
  );
});

describe("a production cluster without [keys], whose keys a client has dealt,", function () {
  this.timeout(300_000);
  const step = procedure();
  let machines: Machines;
  before(() => startStored((machines = new Machines()), "0.6.0-no-keys"));
  after(() => machines.root.close());

  needs(releasedBuild(previous.commit)).it(
    `agrees with a node of release ${previous.version}, and signs with it`,
    async () => {
      machines.build = previousBuild;
      await machines.start("n3").finally(() => (machines.build = packageFolder));
      try {
        await expectAllSigning(machines);
        expect((await findings(machines)).join()).to.not.include("differs");
      } finally {
        await machines.start("n3");
      }
    },
  );

  step("has a name server whose own custodians block no restart", async () => {
    const files = [];
    for (const name of ["x", "y"]) {
      await machines.ok("custodian", "create", "--name", name, "--out", machines.at(name));
      files.push(machines.at(name, `${name}.custodian.toml`));
    }
    await machines.edit(
      "ns/client.toml",
      /$/,
      `custodians = ${JSON.stringify(files)}
`,
    );
    const { text } = await machines.thsm("doctor", machines.at("ns/client.toml"));
    await machines.edit("ns/client.toml", /^custodians.*/m, "");
    expect(text).to.match(/^note.*this machine deals elliptic-curve keys/im);
    expect(text).to.not.match(/^SETTING_WRONG/m);
  });

  step("gives its ECDSA keys round tags, and has no step left", async () => {
    expect(await findings(machines)).to.include("key-lacks-tags");
    await finishUpgrade(machines);
    expect(await findings(machines)).to.not.include("key-lacks-tags");
  });

  step("refreshes its keys, opens its backups, and has a clean audit log", () =>
    expectWhole(machines),
  );

  step("admits a new node, which agrees with the others", async () => {
    const proposed = await machines.change("--wait", "0", await machines.identity("node", "n4"));
    expect(proposed.code, proposed.text).to.equal(0);
    const code = (await machines.codeOn("n4"))!;
    // A third approval could come after the change is complete, and would then be refused.
    await Promise.all([machines.join("n4", code), machines.approve(code, ["n1", "n2"])]);
    await machines.start("n4");
    await eventually("the roster", () => existsSync(machines.at("s1/cluster.roster-3.json")));
    await machines.status(/^SIGNING WORKS; nodes: 4 of 4/);
    expect((await findings(machines)).join()).to.not.include("differs");
  });
});
