/** @module The cluster of docs/install/install.md is upgraded from the previous release while Knot signs, as in docs/install/upgrade.md. */
import { randomBytes } from "node:crypto";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import type { HsmClient, KeyInfo } from "../../../src/client/index.js";
import { packageFolder, softwareVersion } from "../../../src/base/package.js";
import type { ClusterStatus } from "../../../src/health/index.js";
import { previous, previousBuild } from "../../released/releases.js";
import { eventually } from "../../support/eventually.js";
import { hosts, Machines, nodes, servers } from "../../support/joined-cluster.js";
import type { Knot } from "../../support/knot.js";
import { needs, releasedBuild } from "../../support/needs.js";
import { run } from "../../support/run.js";
import { procedure } from "../../support/steps.js";
import { guardKey, holdCeremony } from "../guards/guarded-key.js";

const title = `an upgrade from release ${previous.version} while Knot signs`;
needs(releasedBuild(previous.commit)).describe(title, function () {
  this.timeout(900_000);
  const step = procedure();
  let machines: Machines, knot: Knot, guarded: KeyInfo, paper: string;

  const old = async (...words: string[]): Promise<string> => {
    const program = join(previousBuild, "dist/programs/thsm.js");
    const { code, text } = await run(process.execPath, [program, ...words], machines.root);
    expect(code, text).to.be.oneOf(words.includes("status") ? [0, 3] : [0]);
    return text;
  };
  const asClient = async <T>(use: (client: HsmClient) => Promise<T>): Promise<T> => {
    const client = await machines.root.client();
    return await use(client).finally(() => client.close());
  };
  const asOperator = (): string[] => ["--as", machines.at("admin/workstation/operator.toml")];
  const status = async (): Promise<ClusterStatus> => {
    const { stdout } = await machines.thsm("--json", "status", ...asOperator());
    return JSON.parse(stdout.toString()) as ClusterStatus;
  };
  const upgrade = async (...names: string[]): Promise<void> => {
    for (const name of names) {
      await knot.whileSigning(async () => {
        await machines.start(name);
        if (!servers.includes(name)) return;
        await machines.status(/^SIGNING WORKS.*servers: 3 of 3/);
        // The agent reloads its server, which can delay the agent's own login by six seconds.
        await eventually("three agents", async () => (await status()).agents?.length === 3, 60_000);
      });
    }
  };

  before(async () => {
    machines = Object.assign(new Machines(), { build: previousBuild });
    await machines.create();
    machines.root.env["THSM_PKCS11_MODULE"] = join(previousBuild, "dist/module/libthsm-pkcs11.so");
    await machines.joinAll(hosts);
    paper = await mkdtemp("/dev/shm/thsm-paper-");
    await writeFile(`${paper}/key`, randomBytes(32));
    const sealing = ["--command", `cat ${paper}/key`, "--recovery-out", `${paper}/code`];
    await old("node", "seal", "--config", machines.at("n1/node.toml"), ...sealing);
    await Promise.all(hosts.map((name) => machines.start(name)));
    await machines.status(/nodes: 5 of 5 work/);
    await old("key", "generate", "--label", "rsa", "--bits", "1024");
    await old("key", "generate", "--label", "ksk", "--algorithm", "p256", "--locked");
    guarded = await asClient(async (client) => {
      const locked = (await client.keys("dns")).find(({ label }) => label === "ksk")!;
      return await guardKey(machines, client, locked);
    });
    knot = await machines.startKnot();
    await old("audit", "archive", "--now");
    machines.build = packageFolder;
  });
  after(() => machines.root.close().finally(() => rm(paper, { recursive: true })));

  step("shows the members of both releases in thsm status of either release", async () => {
    // Two servers wait, so that agents of both releases run during the next step.
    await upgrade("s1", "n1", "n2");
    const [now, before] = [softwareVersion, (await old("--version")).trim()];
    expect(before.split("-")[0]).to.equal(previous.version);
    const { nodes: heard, agents = [] } = await status();
    expect(heard.map(({ software }) => software)).to.deep.equal([now, now, before, before, before]);
    expect(agents.map(({ software }) => software)).to.deep.equal([now, before, before]);
    expect(await old("status", ...asOperator()))
      .to.include("nodes: 5 of 5 work")
      .and.to.include(`version ${now}`)
      .and.not.to.include("the agent of");
    expect((await status()).findings.map(({ code }) => code)).not.to.include("restart-needed");
    // Only a node's report has this digest.
    const { nodes: seen, clusterDigest } = await status();
    expect(seen.map((one) => one.clusterDigest)).to.deep.equal(Array(5).fill(clusterDigest));
    const older = JSON.parse(await old("--json", "status", ...asOperator())) as ClusterStatus;
    expect(older.nodes[0]).to.include({ isSealed: true, clusterDigest: older.clusterDigest });
  });

  step("shows each release the other's reports", async () => {
    await machines.ok("doctor", "--report", machines.at("n1"));
    await old("doctor", "--report", machines.at("n3"));
    const before = JSON.parse(await old("--json", "status", ...asOperator())) as ClusterStatus;
    for (const [seen, name] of [
      [before, "n1"],
      [await status(), "n3"],
    ] as const) {
      expect(seen.machines?.find((one) => one.name === name)?.state).to.equal("reporting");
      expect(
        seen.findings.flatMap(({ machine, code }) => (machine === name ? code : [])),
      ).to.deep.equal([]);
      expect(seen.standing.signing).to.equal("works");
    }
  });

  step("generates, refreshes and signs with nodes of both releases", async () => {
    await old("key", "generate", "--label", "ed", "--algorithm", "ed25519");
    await machines.ok("key", "refresh", "ed");
    // A quorum then needs both new nodes and an old one.
    await Promise.all(["n4", "n5"].map((name) => machines.stop(name)));
    await knot.whileSigning(() => old("sign", "--key", "ed", machines.bundle));
    await machines.ok("sign", "--key", "rsa", machines.bundle);
  });

  step(
    "causes no signature to fail while the remaining members restart on the new release",
    async () => {
      await Promise.all(["n4", "n5"].map((name) => machines.start(name)));
      await upgrade("s2", "s3", "n3", "client");
      await machines.status(/nodes: 5 of 5 work/);
      const { nodes: heard, agents = [] } = await status();
      expect([...heard, ...agents].map(({ software }) => software)).to.deep.equal(
        [...nodes, ...servers].map(() => softwareVersion),
      );
    },
  );

  step("gives an auditor of either release the backups", async () => {
    for (const [i, thsm] of [old, (...words: string[]) => machines.ok(...words)].entries()) {
      await machines.ok("key", "generate", "--label", `copied-${i}`, "--algorithm", "ed25519");
      await eventually("the auditor's copy", async () => {
        const text = await thsm("--json", "audit", "archive");
        return /"copied": ?[1-9][^]*"lacking": ?0/.test(text);
      });
    }
  });

  step("needs no step of thsm cluster upgrade", async () => {
    await machines.ok("audit", "archive", "--now");
    for (const host of ["admin", ...servers, "n2"])
      await machines.ok("cluster", "upgrade", "--dry-run", "--dir", machines.at(host));
  });

  step("has a sealed node that signs with the guarded key", async () => {
    await machines.ok("node", "seal", "--check", "--config", machines.at("n1/node.toml"));
    await Promise.all(["n2", "n3"].map((name) => machines.stop(name)));
    await asClient((client) => holdCeremony(client, guarded));
    await Promise.all(["n2", "n3"].map((name) => machines.start(name)));
  });

  step("continues the archive, and leaves an audit log that both releases find clean", async () => {
    await machines.ok("audit", "archive", "--now");
    expect(await machines.ok("audit", "verify")).to.match(/^0 findings/m);
    expect(await old("audit", "verify")).to.match(/^0 findings/m);
  });
});
