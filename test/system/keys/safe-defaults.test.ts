/** @module What protects the keys of a small cluster that nobody has configured further. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { appendFile, mkdir, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import type { KeyInfo } from "../../../src/client/index.js";
import { defaultBackup } from "../../../src/client/default-backup.js";
import { readClientConfig } from "../../../src/client/config.js";
import { readAgentConfig } from "../../../src/deployment/agent-config.js";
import { readCluster } from "../../../src/identity/cluster.js";
import { TestCluster, thsmProgram } from "../../support/dev-cluster.js";
import { eventually } from "../../support/eventually.js";
import { Machines } from "../../support/joined-cluster.js";
import { procedure } from "../../support/steps.js";
import type { ClusterStatus } from "../../../src/health/index.js";
import { createCustodians } from "../../support/custodians.js";
import { TestBed } from "../../support/test-bed.js";

async function statusOf(
  cluster: TestCluster,
  viewer = cluster.env["THSM_CONFIG"]!,
): Promise<ClusterStatus> {
  const { stdout } = await cluster.thsm("--json", "status", "--as", viewer);
  return JSON.parse(stdout.toString()) as ClusterStatus;
}

async function edit(file: string, from: RegExp, to: string): Promise<void> {
  await writeFile(file, (await readFile(file, "utf8")).replace(from, to));
}

describe("thsm cluster new and thsm join", function () {
  this.timeout(120_000);
  let machines: Machines;
  before(() => (machines = new Machines()));
  after(() => machines.root.close());

  it("print how many node failures each algorithm tolerates, and turn automaticBackups on only on new hosts", async () => {
    await mkdir(machines.at());
    await writeFile(machines.at("pin"), "48291673-59302784", { mode: 0o600 });
    const lines = await Promise.all([
      machines.identity("server", "s1", "--host", "127.0.0.1"),
      ...["n1", "n2", "n3"].map((name) => machines.identity("node", name)),
      machines.identity("client", "ns", "--pin-source", machines.at("pin")),
      machines.identity("auditor", "aud"),
    ]);
    const files = await createCustodians(machines.root, ["anna", "bert", "carla", "dora"]);
    const text = await machines.ok(
      "cluster",
      "new",
      ...lines,
      "--out",
      machines.at("admin"),
      "--name=zones",
      "--token=dns=ns",
      "--allow-no-spare",
      "--zones",
      "500",
      "--storage",
      "8GiB",
      "--custodians",
      ...files,
    );
    expect(text)
      .to.match(/ed25519 +2 of 3 +1 +1 +1\n +p256 +3 of 3 +0 +1 +1\n/)
      .and.include("any 3 of anna, bert, carla, dora")
      .and.include("THSM_KEY holds 1728 MiB, which lasts 500 zones");

    const code = /^code: (.*)$/m.exec(text)![1]!;
    for (const name of ["n1", "ns", "s1"]) await machines.join(name, code);
    expect(await readAgentConfig(machines.at("s1", "agent.toml"))).to.include({
      storage: 8 * 2 ** 30,
      keyStorage: 1728 * 2 ** 20,
    });
    const client = machines.at("ns", "client.toml");
    const cluster = await readCluster(machines.at("ns", "cluster.toml"));
    expect(await defaultBackup(await readClientConfig(client), cluster)).to.deep.equal({
      custodians: cluster.keys.custodians,
      directory: machines.at("ns-state", "backup"),
      opening: 3,
    });

    await edit(client, /^automaticBackups.*\n/m, "");
    await machines.join("ns", code);
    expect(await defaultBackup(await readClientConfig(client), cluster)).to.equal(undefined);

    // Scripts append these lines, which must not repeat a setting.
    const settings = `custodians = ${JSON.stringify(files.slice(0, 2))}\nbackupDirectory = "/b"\n`;
    await appendFile(client, `automaticBackups = true\n${settings}`);
    const own = await defaultBackup(await readClientConfig(client), cluster);
    expect([own?.custodians.length, own?.directory]).to.deep.equal([2, "/b"]);
  });
});

describe("a 2-of-3 cluster with custodians", function () {
  this.timeout(180_000);
  const step = procedure();
  let scratch: TestBed;
  let cluster: TestCluster;
  let config: string;
  let backups: string;
  const generate = (label: string, algorithm: string): Promise<KeyInfo> =>
    cluster.thsmJson("key", "generate", "--label", label, "--algorithm", algorithm);

  before(async () => {
    scratch = new TestBed();
    const custodians = await createCustodians(scratch, ["anna", "bert"]);
    cluster = await TestCluster.start({ parties: 3, threshold: 2, custodians });
    config = cluster.env["THSM_CONFIG"]!;
    backups = join(config, "..", "backup");
  });
  after(async () => {
    await cluster.close();
    await scratch.close();
  });

  step("backs up the keys of applications and of the command line", async () => {
    const flags = ["--key-type", "EC:prime256v1", "--usage-sign", "--label", "csk", "--id", "01"];
    expect((await cluster.pkcs11Tool("--keypairgen", ...flags)).code).to.equal(0);
    await generate("healthy", "ed25519");
    expect((await readdir(backups)).filter((name) => name.endsWith(".backup"))).to.have.lengthOf(2);
    const { margins, warnings, notes } = await statusOf(cluster);
    expect(margins.map(({ hasBackup }) => hasBackup)).to.deep.equal([true, true]);
    expect([...warnings, ...notes.filter((text) => text.includes("back"))]).to.deep.equal([]);
    expect((await cluster.thsm("doctor", config)).text).to.not.include("backup");
  });

  step("restores from backups only the keys that have lost too many shares", async () => {
    const damaged = await generate("damaged", "ed25519");
    const exchange = cluster.path("exchange");
    await mkdir(exchange);
    const restore = ["backup", "restore", "--exchange", exchange, backups];
    // One lost node is no reason to open any key, not even the ECDSA key that needs it to sign.
    const needless = await cluster.thsm(...restore, "--lost", "n3");
    expect(needless.text).to.include("no key in these backups needs a restore");
    expect([needless.code, await readdir(exchange)]).to.deep.equal([2, []]);

    for (const node of ["n1", "n2"]) {
      const data = join(cluster.dir, "nodes", node, "data");
      const files = await readdir(data, { recursive: true });
      for (const file of files.filter((one) => one.includes(damaged.keyId)))
        await rm(join(data, file));
    }
    await eventually("the loss is reported", async () =>
      (await statusOf(cluster)).margins.some(({ needsRestore }) => needsRestore),
    );
    let screen = "";
    const restoring = cluster.thsmOnScreen((text) => (screen += text), ...restore);
    const fingerprint = (): string | undefined => /fingerprint (.*)\n/.exec(screen)?.[1];
    await eventually("the request", () => fingerprint() !== undefined, 60_000);
    expect(screen).to.include("requests a restore of a key").and.include('"damaged" of token');
    const [request = ""] = await readdir(exchange);
    for (const name of ["anna", "bert"]) {
      const key = ["--key", scratch.path(`custodians/${name}.custodian.key`)];
      const code = ["--passphrase-source", scratch.path(`${name}.code`)];
      const answer = ["--fingerprint", fingerprint()!, join(exchange, request)];
      await cluster.thsmJson("custodian", "approve", ...key, ...code, ...answer);
    }
    const { code, text } = await restoring;
    expect(code, text).to.equal(0);
    const keys = await cluster.thsmJson<KeyInfo[]>("key", "list");
    expect(keys.map(({ epoch }) => epoch)).to.deep.equal([0, 0, 1]);
  });

  step("also restores healthy keys if --all is given", async () => {
    const exchange = cluster.path("all");
    await mkdir(exchange);
    const parameters = [thsmProgram, "backup", "restore", "--all", "--exchange", exchange, backups];
    const child = spawn(process.execPath, parameters, { env: cluster.env });
    const exited = once(child, "exit");
    let screen = "";
    child.stderr.on("data", (text) => (screen += text));
    try {
      await eventually("the request", () => screen.includes("fingerprint"), 60_000);
    } finally {
      child.kill("SIGINT");
      await exited;
    }
    expect(screen).to.include('"healthy" of token');
  });

  step("prints a note, not a warning, for a client that makes no backups", async () => {
    await edit(config, /^automaticBackups.*\n/m, "");
    await generate("bare", "p256");
    const { findings, notes } = await statusOf(cluster);
    expect(notes.join("\n")).to.include("automaticBackups").and.include("other keys do: bare");
    expect(findings.map(({ code }) => code)).to.not.include("key-at-risk");
  });

  step(
    "warns of a key that would be lost with one node's disk, until acceptKeyLoss accepts that risk",
    async () => {
      await edit(config, /^threshold.*\n/m, "threshold = 3\n");
      const flags = ["key", "generate", "--label", "fragile", "--algorithm", "ed25519"];
      const { code, text, stdout } = await cluster.thsm(...flags);
      const keyId = stdout.toString().trim();
      expect(code, text).to.equal(0);
      expect(text).to.include('key "fragile" is lost if one node loses its disk');
      const atRisk = async (viewer?: string): Promise<unknown> =>
        (await statusOf(cluster, viewer)).findings.find((one) => one.code === "key-at-risk")?.keys;
      expect(await atRisk()).to.deep.equal([keyId]);
      await appendFile(config, `acceptKeyLoss = ["${keyId.slice(0, 8)}"]\n`);
      expect(await atRisk()).to.equal(undefined);

      const auditor = cluster.env["THSM_AUDITOR_CONFIG"]!;
      expect(await atRisk(auditor)).to.deep.equal([keyId]);
      await appendFile(auditor, 'acceptKeyLoss = ["dns"]\n');
      expect(await atRisk(auditor)).to.equal(undefined);
    },
  );

  step(
    "advises replacing the node, not restoring the key, if an ECDSA key has lost a node",
    async () => {
      await cluster.kill("n3");
      const { findings, margins } = await statusOf(cluster);
      const { keyId, ...margin } = margins.find(({ label }) => label === "bare")!;
      expect(margin).to.include({ spare: -1, spareShares: 1, needsRestore: false });
      expect(findings.find(({ keys }) => keys?.includes(keyId))?.text)
        .to.include("thsm cluster change --replace")
        .and.not.match(/restore|is lost/);
    },
  );
});
