/** @module A change of custodians that some hosts miss. */
import { generateKeyPairSync } from "node:crypto";
import { appendFile, mkdir, readFile, writeFile } from "node:fs/promises";
import { expect } from "chai";
import type { ClusterStatus } from "../../../src/health/index.js";
import { readCustodian } from "../../../src/keys/custodians/key-file.js";
import { areFormerCustodians } from "../../../src/keys/other-custodians.js";
import { readCluster } from "../../../src/identity/cluster.js";
import { custodianFingerprint } from "../../../src/identity/custodian.js";
import { createCustodians } from "../../support/custodians.js";
import type { TestCluster } from "../../support/dev-cluster.js";
import { eventually } from "../../support/eventually.js";
import { Machines } from "../../support/joined-cluster.js";
import { procedure } from "../../support/steps.js";

const nodes = ["n1", "n2", "n3"];
const namesIn = (set?: { readonly custodians: readonly { name: string }[] }): string =>
  set?.custodians.map(({ name }) => name).join() ?? "";

/** An import needs a dealer, like an RSA key, so no node checks its custodians. Returns the screen. */
async function importKey(cluster: TestCluster, label: string, ...flags: string[]): Promise<string> {
  const { privateKey } = generateKeyPairSync("ed25519");
  const file = cluster.path(`${label}.pem`);
  await writeFile(file, privateKey.export({ type: "pkcs8", format: "pem" }), { mode: 0o600 });
  const { code, text } = await cluster.thsm("key", "import", "--label", label, file, ...flags);
  expect(code, text).to.equal(0);
  return text;
}

async function statusOf(cluster: TestCluster, ...flags: string[]): Promise<ClusterStatus> {
  return JSON.parse((await cluster.thsm("--json", "status", ...flags)).stdout.toString());
}

async function warningsOf(cluster: TestCluster, ...flags: string[]): Promise<string> {
  const { findings } = await statusOf(cluster, ...flags);
  return findings
    .flatMap(({ code, text }) => (code === "backup-for-other-custodians" ? text : []))
    .join("\n");
}

describe("a change of the custodians in the roster", function () {
  this.timeout(240_000);
  const step = procedure();
  let machines: Machines;
  let former: string[];
  let present: string[];
  let others: string[];
  before(async () => {
    machines = new Machines();
    const files = await createCustodians(machines.root, ["a1", "a2", "b1", "b2", "x1", "x2"]);
    [former, present, others] = [files.slice(0, 2), files.slice(2, 4), files.slice(4)];
    await machines.create(["s1", ...nodes], ["--custodians", ...former]);
    await machines.joinAll(["s1", ...nodes, "client", "aud"]);
    await mkdir(machines.at("client-state"), { mode: 0o700 });
    await machines.start("s1");
    await Promise.all(nodes.map((name) => machines.start(name)));
  });
  after(() => machines.root.close());

  const custodiansOn = async (host: string): Promise<string> =>
    namesIn((await readCluster(machines.at(host, "cluster.toml"))).keys);
  const backupOf = async (label: string): Promise<string> =>
    JSON.parse(await machines.ok("--json", "key", "show", label))
      .custodians.join()
      .replaceAll(/ \(.*?\)/g, "");
  const asOperator = (): string[] => ["--as", machines.at("admin", "workstation", "operator.toml")];

  step("requires every node's approval, from thsm join --settings or the console", async () => {
    expect(await importKey(machines.root, "old")).to.not.match(/^warning/m);
    const { code: exit, text } = await machines.change(
      "--custodian-threshold",
      "2",
      "--custodians",
      ...present,
    );
    expect(exit, text).to.equal(0);
    const code = /^code: (.*)$/m.exec(text)![1]!;

    // The code covers the bundle's settings too.
    const bundle = await readFile(machines.bundle, "utf8");
    await machines.edit("admin/cluster.bundle", /"destroyDelayDays": 7/, '"destroyDelayDays": 0');
    expect(await machines.codeOn("n1", "--settings"))
      .to.be.a("string")
      .and.not.equal(code);
    await writeFile(machines.bundle, bundle);

    await machines.stop("n1");
    await machines.join("n1", code, "--settings");
    await machines.start("n1");
    await machines.join("n2", code, "--settings");
    await machines.join("n3", code);
    await eventually(
      "two approvals",
      async () =>
        (await statusOf(machines.root, ...asOperator())).notes.join().includes("2 of 3 approvals"),
      60_000,
    );
    await machines.approve(code, ["n3"]);
    for (const name of [...nodes, "s1"])
      await eventually(name, async () => (await custodiansOn(name)) === "b1,b2", 60_000);
    // The same bundle and code still serve a host that already has the roster.
    await machines.join("s1", code, "--settings");
  });

  step(
    "reaches a client that was offline, before that client chooses the custodians for a new key's backup",
    async () => {
      expect(await custodiansOn("client")).to.equal("a1,a2");
      expect(await importKey(machines.root, "new")).to.not.match(/^warning/m);
      expect(await backupOf("new")).to.equal("b1,b2");
      await machines.ok(
        "key",
        "generate",
        "--label",
        "joint",
        "--algorithm",
        "ed25519",
        "--dealerless",
      );
      expect(await backupOf("joint")).to.equal("b1,b2");
    },
  );

  step(
    "makes thsm status and thsm backup verify warn of a key that is still backed up to the former custodians",
    async () => {
      expect(await warningsOf(machines.root, ...asOperator())).to.match(
        /^key old\b.*FORMER.*key redeal[^\n]*$/,
      );
      const verdicts: { state: string; warning?: string }[] = JSON.parse(
        await machines.ok("--json", "backup", "verify", machines.at("client-state", "backup")),
      );
      expect(verdicts.map(({ state }) => state)).to.deep.equal(["good", "good", "good"]);
      expect(verdicts.flatMap(({ warning }) => warning ?? []).join("\n")).to.match(
        /^warning: .*"old".*FORMER[^\n]*$/,
      );
    },
  );

  step("overrides a client.toml that lists the former custodians", async () => {
    const config = machines.at("client", "client.toml");
    await appendFile(config, `custodians = ${JSON.stringify(former)}\n`);
    expect(await importKey(machines.root, "listed")).to.match(
      /^warning: client.toml lists former/m,
    );
    expect(await backupOf("listed")).to.equal("b1,b2");
    await machines.edit("client/client.toml", /^custodians.*\n/m, "");
  });

  step(
    "still allows a key to have custodians other than the roster's, with a warning until an operator accepts them",
    async () => {
      const flags = ["--backup", machines.at("other"), "--custodians", ...others];
      expect(await importKey(machines.root, "own", ...flags)).to.match(
        /^warning: .*other custodians/m,
      );
      expect(await warningsOf(machines.root)).to.include("key own");
      const fingerprints = (await Promise.all(others.map(readCustodian))).map(custodianFingerprint);
      await appendFile(
        machines.at("client", "client.toml"),
        `acceptCustodians = ${JSON.stringify(fingerprints)}\n`,
      );
      expect(await warningsOf(machines.root))
        .to.include("key old")
        .and.not.include("key own");
    },
  );

  step(
    "still lets a host recognise the custodians in its cluster.toml as former custodians after thsm join --settings",
    async () => {
      const file = machines.at("aud", "cluster.toml");
      const earlier = await Promise.all(others.map(readCustodian));
      for (const { name, key } of earlier)
        await appendFile(file, `\n[[keys.custodians]]\nname = "${name}"\nkey = "${key}"\n`);
      await machines.change("--destroy-delay", "9");
      await machines.join("aud", (await machines.codeOn("aud", "--settings"))!, "--settings");
      const cluster = await readCluster(file);
      expect(namesIn(cluster.keys)).to.equal("b1,b2");
      expect(areFormerCustodians(cluster, earlier)).to.equal(true);
    },
  );
});
