/** @module `thsm ceremony plan` and `sign` off the guide's path. */
import { existsSync } from "node:fs";
import { readFile, writeFile } from "node:fs/promises";
import { expect } from "chai";
import { bundleTypes } from "../../../src/ceremony/bundle.js";
import { formatKeyFile } from "../../../src/ceremony/key-file.js";
import { vetoNamespace } from "../../../src/ceremony/ssh-signature.js";
import { statementId } from "../../../src/ceremony/statement-text.js";
import { readStatements, writeSignatures } from "../../../src/procedures/ceremony/directory.js";
import { readKeyFile } from "../../../src/procedures/ceremony/files.js";
import { day } from "../../../src/reports/statement/format.js";
import { ksksOf } from "../../../src/procedures/ceremony/signers.js";
import type { HsmClient, KeyInfo } from "../../../src/client/index.js";
import { dataOf } from "../../../src/dns/dnskey.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { succeed } from "../../support/run.js";
import { sshSignerOf } from "../../support/ssh-signer.js";
import { approvers, guardKey } from "../guards/guarded-key.js";
import { signCeremony, type CeremonyResult } from "../../../src/index.js";
import { failure } from "../../support/errors.js";
import { runThsm } from "../../support/commands.js";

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
    cluster = await TestCluster.start({ parties: 3, threshold: 2, daemon: false });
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
});
