/** @module `thsm ceremony` on and off the guide's path, and what an approver learns of each ZSK. */
import { existsSync } from "node:fs";
import { readFile, writeFile, rm } from "node:fs/promises";
import { generateKeyPairSync } from "node:crypto";
import { expect } from "chai";
import { bundleTypes } from "../../../src/keys/ceremony/bundle.js";
import { formatKeyFile } from "../../../src/keys/ceremony/key-file.js";
import { vetoNamespace } from "../../../src/keys/ceremony/ssh-signature.js";
import { statementId } from "../../../src/keys/ceremony/statement-text.js";
import { readStatements, writeSignatures } from "../../../src/admin/ceremony/directory.js";
import { readKeyFile } from "../../../src/admin/ceremony/files.js";
import { day } from "../../../src/admin/ceremony/views/format.js";
import { ksksOf } from "../../../src/admin/ceremony/signers.js";
import type { HsmClient, KeyInfo } from "../../../src/client/index.js";
import { dataOf, type Dnskey } from "../../../src/dns/dnskey.js";
import { signCeremony, type CeremonyResult } from "../../../src/index.js";
import { dnskeysOf } from "../../../src/admin/key/ksk.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { succeed } from "../../support/run.js";
import { sshSignerOf } from "../../support/ssh-signer.js";
import { approvers, guardKey, decideGuard } from "../guards/guarded-key.js";
import { failure } from "../../support/errors.js";
import { runThsm, succeedThsm } from "../../support/commands.js";
import { exampleKey, zone as exampleZone } from "../../keys/ceremony/examples.js";
import { eventually } from "../../support/eventually.js";
import { addSecondClient, writeSecondConfig } from "../../support/second-client.js";
import { need, needs, slow } from "../../support/needs.js";
import { bundlesOf, firstPlan, programs, withEachProgram } from "./each-program.js";
import { isInstalled, Site } from "./site.js";

describe("thsm ceremony", function () {
  this.timeout(300_000);
  let cluster: TestCluster;
  let client: HsmClient;
  const ceremony = async (line: string): Promise<string> =>
    (
      await runThsm(["ceremony", ...line.split(" ")], {
        cwd: cluster.root,
        env: cluster.env,
      })
    ).text;

  before(async () => {
    cluster = await TestCluster.start({
      parties: 3,
      threshold: 2,
      prepare: async (one) => writeSecondConfig(one, await addSecondClient(one, "dns")),
    });
    client = await cluster.client();
  });
  after(async () => {
    await client?.close();
    await cluster?.close();
  });

  /** From 35 days ago to 15 days ahead. Each ZSK is a KSK with other flags. */
  async function writeRequest(
    file: string,
    keys: readonly KeyInfo[],
    algorithms: readonly number[],
    zone = "example.com.",
  ): Promise<void> {
    const now = Math.floor(Date.now() / 1000);
    const zsks = keys.flatMap(ksksOf).filter(({ algorithm }) => algorithms.includes(algorithm));
    const records = zsks.map((key) => ({
      type: bundleTypes.DNSKEY,
      data: dataOf({ ...key, flags: 256 }),
    }));
    const blocks = [-35, 15].map((days) => ({
      time: now + days * day,
      ttl: 3600,
      records,
      rrsigs: [],
    }));
    await writeFile(
      cluster.path(file),
      formatKeyFile({ zone, format: "knot", blocks }, "KeySigningRequest", now),
    );
  }

  it("signs with unguarded KSKs of algorithms 10 and 14 without approvals, and skips expired key sets", async () => {
    const keys = [
      await cluster.makeKey("rsa", 1024),
      await client.generateKey({ token: "dns", label: "p384", algorithm: "p384" }),
    ];
    await writeRequest("open.ksr", keys, [10, 14]);
    expect(
      await ceremony("plan open.ksr --sign rsa --sign p384 --cds delete --dir open"),
    ).to.include("rsa has no guard");
    expect(JSON.parse(await ceremony("sign open -o open.skr --json"))).to.include({
      signed: 4,
      expired: 2,
      remaining: 0,
    });
    const validate = async (): Promise<string> =>
      (
        await succeed("keymgr", [
          "-D",
          cluster.path("kasp"),
          "example.com",
          "validate-skr",
          cluster.path("open.skr"),
        ])
      ).text;
    expect(await validate()).to.not.match(/error|invalid/i);
    await writeFile(
      cluster.path("open.skr"),
      (await readFile(cluster.path("open.skr"), "utf8")).replace(/.* DNSKEY 256 .*\n/, ""),
    );
    expect(await validate()).to.match(/error|invalid/i);
  });

  it("explains what is still missing before a guarded KSK can sign, and can then be run again", async () => {
    const key = await client.generateKey({
      token: "dns",
      label: "ksk",
      algorithm: "ed25519",
      locked: true,
    });
    await writeRequest("q.ksr", [key], [15]);
    await writeRequest("org.ksr", [key], [15], "example.org.");
    const [plan, sign] = ["plan q.ksr --sign ksk --cds delete --dir q", "sign q -o q.skr"];
    expect(await ceremony(plan)).to.include("ksk is locked");
    await guardKey(cluster, client, key);
    expect(await ceremony(plan.replace("q.ksr", "org.ksr"))).to.include(
      "signs only for example.com.",
    );
    expect(await ceremony(`${plan} --validity 31d`)).to.include("decrease --validity");
    expect(await ceremony(`${plan} --json`))
      .to.include('"statements":[{')
      .and.equal(await ceremony(`${plan} --json`));
    expect(await ceremony(`${plan} --every 5d`)).to.include("ERR_CONFLICT");

    const dir = cluster.path("q");
    const text = (await readStatements(dir))[0]?.text ?? "";
    const [first = "", second = ""] = approvers.map((one) => one.sign(text));
    await writeSignatures(dir, "some", [first, first, sshSignerOf("eve").sign(text)]);
    await writeSignatures(
      dir,
      "stale",
      approvers.map((one) => one.sign("another statement")),
    );
    expect(await ceremony(sign))
      .to.include("1 of 2 required approvals: ask ben or cleo")
      .and.include("ignoring q/stale-");
    expect(existsSync(cluster.path("q.skr"))).to.equal(false);
    await writeSignatures(dir, "more", [second]);
    expect(await ceremony("sign q -o q")).to.include("not a regular file");
    expect((await cluster.thsm("status")).text).to.include(
      "WARNING zone example.com. has no signed key set",
    );
    expect(await ceremony(sign)).to.include("4 of 6 key sets");
    const [, deadline, expires] =
      /next SKR before (\S+)\.\n.*signatures expire at (\S+)\./.exec(await ceremony(sign)) ?? [];
    expect((await cluster.thsm("status")).text).to.include(
      `signed key sets until ${expires}, and needs its next SKR before ${deadline}`,
    );
    expect((await readKeyFile(cluster.path("q.skr"), "SignedKeyResponse")).blocks).to.have.length(
      4,
    );
    const flags = ["--skr", cluster.path("q.skr"), "--out", cluster.path("transcript")];
    const audit = await cluster.thsm("ceremony", "audit", statementId(text), ...flags);
    expect(audit.code, audit.text).to.equal(0);
    expect(audit.text).to.include("36 RRSIGs").and.include("12 matching RRSIGs");

    await writeSignatures(
      dir,
      "veto",
      approvers.slice(2).map((one) => one.sign(text, vetoNamespace)),
    );
    expect(await ceremony(sign)).to.include("cleo has vetoed");
    const planned = await readFile(`${dir}/plan.txt`, "utf8");
    const [, zsk = ""] = / DNSKEY 256 3 \d+ (\S+)/.exec(planned) ?? [];
    const bytes = Buffer.from(zsk, "base64");
    const twin = Buffer.concat([bytes.subarray(2), bytes.subarray(0, 2)]).toString("base64");
    await writeFile(`${dir}/plan.txt`, planned.replaceAll(`256 3 15 ${zsk}`, `256 3 15 ${twin}`));
    expect(await ceremony(sign)).to.include("no statement that matches its plan");
  });

  it("produces an SKR with RRSIGs of both a guarded Ed25519 KSK and an old RSA KSK that uses SHA-1", async () => {
    await client.generateKey({
      token: "dns",
      label: "old",
      modulusBits: 1024,
      policy: { hashes: ["sha1"] },
    });
    const keys = (await client.keys("dns")).filter(({ label }) => ["old", "ksk"].includes(label));
    await writeRequest("sha1.ksr", keys, [7, 15]);
    expect(await ceremony("plan sha1.ksr --sign old --sign ksk --dir sha1")).to.include("ZSK");
    const dir = cluster.path("sha1");
    const text = (await readStatements(dir))[0]?.text ?? "";
    await writeSignatures(
      dir,
      "all",
      approvers.map((one) => one.sign(text)),
    );
    expect(await ceremony("sign sha1 -o sha1.skr")).to.include("4 of 6 key sets");
    const skr = await readFile(cluster.path("sha1.skr"), "utf8");
    expect(skr).to.include("RRSIG DNSKEY 7 ").and.include("RRSIG DNSKEY 15 ");
  });

  it("is available to a program as signCeremony", async () => {
    const key = await client.generateKey({
      token: "dns",
      label: "api",
      algorithm: "ed25519",
      locked: true,
    });
    await guardKey(cluster, client, key);
    await writeRequest("api.ksr", [key], [15]);
    await ceremony("plan api.ksr --sign api --dir api");
    const [dir, output] = [cluster.path("api"), cluster.path("api.skr")];
    const text = (await readStatements(dir))[0]?.text ?? "";
    const warnings: string[] = [];
    const sign = (): Promise<CeremonyResult> =>
      signCeremony(client, dir, { output, onWarning: (one) => warnings.push(one) });

    await failure(sign, "ERR_REFUSED_BY_POLICY");
    expect(existsSync(output)).to.equal(false);

    await writeSignatures(
      dir,
      "all",
      approvers.map((one) => one.sign(text)),
    );
    const stale = await writeSignatures(dir, "stale", [sshSignerOf("eve").sign("another")]);
    expect(await sign()).to.deep.include({
      file: output,
      statements: [statementId(text)],
      signed: 4,
      expired: 2,
      remaining: 0,
    });
    expect(warnings).to.have.length(1);
    expect(warnings[0]).to.include(`ignoring ${stale}`);
    const flags = ["--skr", output, "--out", cluster.path("api-transcript")];
    const audit = await cluster.thsm("ceremony", "audit", statementId(text), ...flags);
    expect(audit.code, audit.text).to.equal(0);
    expect(audit.text).to.include("4 matching RRSIGs");
  });

  // The cluster's first client is the ceremony host, and c2 is the name server.
  describe("the report that tells a ceremony's approvers how each ZSK was generated", () => {
    const onNameServer = "--config c/client2/client.toml";
    const rsa = "--algorithm rsa --bits 1024";
    let commands = 0;

    /** Returns the screen on one line. The approver remembers nothing, because the plans do not continue each other. */
    async function thsm(line: string): Promise<string> {
      commands++;
      const env = { ...cluster.env, XDG_STATE_HOME: cluster.path("memory") };
      await rm(env.XDG_STATE_HOME, { recursive: true, force: true });
      const [words, options] = [line.trim().split(" "), { cwd: cluster.root, env }];
      const { text } = await succeedThsm(words, options);
      return text.replaceAll(/\s+/g, " ");
    }

    before(async () => {
      await succeed("ssh-keygen", [
        "-t",
        "ed25519",
        "-N",
        "",
        "-C",
        "ann",
        "-f",
        cluster.path("ann"),
      ]);
      for (const [ksk, flags] of [
        ["ksk8", rsa],
        ["ksk13", "--algorithm p256"],
      ] as const) {
        await thsm(`key generate --label ${ksk} --locked ${flags}`);
        await thsm(
          `ceremony guard ${ksk} --zone ${exampleZone} --approvers ann.pub --quorum 1 --dir ${ksk}`,
        );
        await thsm(`ceremony approve ${ksk} --key ann --yes`);
        const { text } = (await readStatements(cluster.path(ksk)))[0]!;
        await Promise.all([
          thsm(`ceremony submit ${ksk}`),
          decideGuard(cluster, ["n1", "n2", "n3"], text),
        ]);
      }
    });

    async function zskFrom(command: string): Promise<Dnskey> {
      const label = `zsk${commands}`;
      await thsm(`key ${command} --label ${label}`);
      const key = await eventually("the key", async () =>
        (await client.keys("dns")).find((one) => one.label === label),
      );
      return { ...dnskeysOf(key)[0]!, flags: 256 };
    }

    /** Returns the ceremony's directory. */
    async function plan(zsk: Dnskey, flags = ""): Promise<string> {
      const [dir, now] = [`q${commands}`, Math.floor(Date.now() / 1000)];
      const records = [{ type: bundleTypes.DNSKEY, data: dataOf(zsk) }];
      const blocks = [now, now + day].map((time) => ({ time, ttl: 3600, records, rrsigs: [] }));
      const request = formatKeyFile(
        { zone: exampleZone, format: "knot", blocks },
        "KeySigningRequest",
        now,
      );
      await writeFile(cluster.path("q.ksr"), request);
      await thsm(`ceremony plan q.ksr --sign ksk${zsk.algorithm} --dir ${dir} ${flags}`);
      return dir;
    }

    const approve = (dir: string): Promise<string> =>
      thsm(`ceremony approve ${dir} --key ann --yes`);
    const sign = (dir: string): Promise<string> => thsm(`ceremony sign ${dir} -o ${dir}.skr`);

    it("does not warn of a key that the nodes have generated for the name server", async () => {
      expect(await approve(await plan(await zskFrom(`generate --algorithm p256 ${onNameServer}`))))
        .to.include("origin: generated by the nodes")
        .and.include(`an unsigned report of the client ${client.name},`)
        .and.not.include("WARNING");
    });

    it("does not warn of a key that the ceremony host has dealt in advance, until it is destroyed", async () => {
      const zsk = await zskFrom(`generate ${rsa} --client c2`);
      expect(await approve(await plan(zsk)))
        .to.include(`origin: dealt by client ${client.name}`)
        .and.not.include("WARNING");
      await client.destroyKey((await client.keys("dns")).at(-1)!.keyId);
      expect(await approve(await plan(zsk))).to.match(/WARNING: ZSK \d+ is DESTROYED/);
    });

    it("warns of a ZSK that a client other than the ceremony host has dealt, for whichever clients, unless the operator trusts that dealer", async () => {
      const zsk = await zskFrom(`generate ${rsa} --client ${client.name} ${onNameServer}`);
      expect(await approve(await plan(zsk))).to.match(/WARNING: ZSK \d+ has been WHOLE on c2,/);
      expect(await approve(await plan(zsk, "--trust-dealer c2")))
        .to.include("origin: dealt by client c2")
        .and.not.include("WARNING");
    });

    it("warns of a ZSK whose dealer can also sign with it, even if that dealer is trusted or has planned the ceremony", async () => {
      const zsk = await zskFrom(`generate ${rsa} ${onNameServer}`);
      for (const flags of ["--trust-dealer c2", onNameServer])
        expect(await approve(await plan(zsk, flags))).to.include("has been WHOLE on c2,");
    });

    it("warns of a key that the ceremony host has imported", async () => {
      const { privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
      const pem = privateKey.export({ type: "pkcs8", format: "pem" });
      await writeFile(cluster.path("zsk.pem"), pem, { mode: 0o600 });
      const zsk = await zskFrom("import zsk.pem --client c2");
      expect(await approve(await plan(zsk))).to.match(/WARNING: ZSK \d+ was IMPORTED/);
    });

    it("warns of a second DNS provider's ZSK, which the ceremony still signs", async () => {
      const dir = await plan(exampleKey("provider"));
      expect(await approve(dir)).to.match(/WARNING: ZSK \d+ is UNKNOWN to the cluster/);
      await sign(dir);
    });

    it("is treated as missing if it is damaged or describes other keys", async () => {
      const dir = await plan(await zskFrom(`generate ${rsa} --client c2`));
      const file = cluster.path(dir, "origins.json");
      const good = await readFile(file, "utf8");
      for (const text of [
        good.slice(0, -10),
        good.replace('"version": 1', '"version": 2'),
        good.replace(/[0-9a-f]{64}/, "0".repeat(64)),
        good.replace(/"exposures": \[[^\]]*/, '"exposures": ['),
        good.replace('"isTrusted": true', '"isTrusted": "false"'),
        good.replace(/("dealt",\s*"client": ")/, "$1\\u001b[8m"),
        "\u001B[8m",
      ]) {
        await writeFile(file, text);
        expect(await approve(dir), text)
          .to.match(/origin: NOT REPORTED.*WARNING: ZSK \d+ has NO REPORTED ORIGIN/)
          .and.not.include("\u001B");
      }
      await rm(file);
      expect(await approve(dir)).to.include("has NO REPORTED ORIGIN");
      expect(await thsm(`ceremony veto ${dir} --key ann --yes`)).to.include("Vetoed");
    });
  });

  // The first ceremony of docs/keys/ceremony.md.
  describe(`with ${programs.join(" and ")}`, function () {
    this.timeout(900_000);
    let site: Site;

    before(async () => {
      site = await Site.start(cluster, ["n1", "n2", "n3"]);
    });

    // The test below runs all installed programs side by side.
    needs(need(isInstalled("BIND"), "bin/setup --with-bind")).note("with BIND");
    needs(slow, need(isInstalled("Knot 3.4"), "bin/setup --with-knot")).note("with Knot 3.4");

    it("produces, with an RSA KSK, a partial SKR that ends at the guard's look-ahead limit", async () => {
      await site.generateKsk("first", "rsasha256");
      await withEachProgram(
        site,
        "rsasha256",
        { ksk1: "first", "120d": "250d", "90d": "400d", P90D: "P400D" },
        async (zone) => {
          const { screens, signed } = await zone.holdCeremony(1, firstPlan, ["bob", "carol"]);
          expect(screens[0]).to.include("origin: dealt by client").and.include("has been WHOLE");
          // The key set of day 180 expires on day 201.
          expect(signed).to.include("18 of 26 key sets").and.include("the SKR is partial");
          expect(await bundlesOf(zone, 1)).to.have.length(18);
          expect(await zone.verify()).to.include("Algorithm: RSASHA256: KSKs: 1 active");
        },
      );
    });
  });
});
