/** @module Custodians bring keys back when too few nodes are left: every kind of key, under the same public key. */
import {
  appendFileSync,
  chmodSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import type { KeyOperation } from "../../../src/audit/index.js";
import { startNats } from "../../../src/admin/dev/cluster.js";
import { openCustodian } from "../../../src/keys/custodians/key-file.js";
import type { RestoreOptions } from "../../../src/client/index.js";
import type { ClusterStatus } from "../../../src/health/index.js";
import { failure } from "../../support/errors.js";
import { answerText, readRequest } from "../../../src/keys/custodians/restore-request.js";
import { readCluster } from "../../../src/identity/cluster.js";
import { succeed, type Outcome } from "../../support/run.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { auditOf, readHistory } from "../../support/history.js";
import {
  addNodes,
  approveAll,
  configOf,
  destroyNode,
  sayAt,
  shownAt,
} from "../../support/new-nodes.js";
import { until } from "../../support/until.js";
import { procedure } from "../../support/steps.js";
import { signText } from "../../support/sign-text.js";

const people = ["anna", "bert", "carla"];

interface Listed {
  readonly keyId: string;
  readonly label: string;
  readonly epoch: number;
  readonly modulus?: string;
  readonly point?: string;
  readonly custodians?: string[];
}

describe("keys with a custodian backup", function () {
  this.timeout(600_000);
  let cluster: TestCluster;
  let backups: string;
  let made: readonly Listed[];

  before(async () => {
    cluster = await TestCluster.start({
      parties: 3,
      threshold: 2,
      daemon: false,
    });
    backups = cluster.path("backups");
    await Promise.all(
      people.map(async (name) => {
        const where = cluster.path(name);
        mkdirSync(where);
        const code = ["--passphrase-out", cluster.path(`${name}.code`)];
        await run("custodian", "create", "--name", name, "--out", where, ...code);
      }),
    );
  });
  after(() => cluster.close());

  const run = async (...parameters: string[]): Promise<string> => {
    const { code, text } = await cluster.thsm(...parameters);
    expect(code, text).to.equal(0);
    return text;
  };
  const keyFile = (name: string): string => cluster.path(name, `${name}.custodian.key`);
  const opening = (name: string): string[] => [
    "--key",
    keyFile(name),
    "--passphrase-source",
    cluster.path(`${name}.code`),
  ];
  const guarded = (): string[] => [
    "--custodians",
    ...people.map((name) => cluster.path(name, `${name}.custodian.toml`)),
    "--backup",
    backups,
  ];
  const listed = (): Promise<Listed[]> => cluster.thsmJson<Listed[]>("key", "list");
  const signs = async (): Promise<void> => {
    const client = await cluster.client();
    try {
      const session = await client.openSession("dns", "after the restore");
      const keys = await client.keys("dns");
      for (const key of keys) await signText(session, key, key.label);
      const { keyId } = keys.find(({ label }) => label === "rsa") ?? expect.fail("no key rsa");
      await run("sign", "--key", keyId, join(cluster.dir, "plan.toml"));
    } finally {
      await client.close();
    }
  };
  /** Custodians who answer what is asked on a stick, which is away meanwhile. Each is read the operator's fingerprint. */
  const answer = async (
    restore: readonly string[],
    exchange: string,
    meanwhile: () => Promise<void> = async () => {},
    exitCode = 0,
  ): Promise<string> => {
    let screen = "";
    const restoring = cluster.thsmOnScreen((text) => (screen += text), ...restore);
    await Promise.race([
      restoring.then(({ text }) => expect.fail(text)),
      until("there is a request", () => /^ *fingerprint \S/m.test(screen)),
    ]);
    const request = readdirSync(exchange).find((name) => name.endsWith(".request")) ?? "";
    const away = `${exchange}.away`;
    renameSync(exchange, away);
    await meanwhile();
    const file = join(away, request);
    const { fingerprint } = readRequest(readFileSync(file));
    const approve = (name: string, ...more: string[]): Promise<Outcome> =>
      cluster.thsm("custodian", "approve", ...opening(name), ...more, file);
    const hasty = await approve("anna", "--zone", "example.com");
    expect(hasty.text).to.match(/DS {7}example\.com\. DS \d+ \d+ 2 [0-9A-F]{64}/);
    expect(hasty.text).not.to.contain(fingerprint);
    const other = fingerprint.replace(/^./, (digit) => (digit === "0" ? "1" : "0"));
    const misled = await approve("anna", "--fingerprint", other);
    expect(misled.text).to.contain("do not approve the request");
    for (const name of ["carla", "anna"]) {
      const given = await approve(name, "--fingerprint", fingerprint.toUpperCase());
      expect(given.code, given.text).to.equal(0);
    }
    renameSync(away, exchange);
    const { code, text } = await restoring;
    expect(code, text).to.equal(exitCode);
    expect(text).to.contain(`fingerprint ${fingerprint}`);
    expect(readdirSync(exchange)).not.to.include(request);
    return text;
  };
  const exchangeIn = (name: string): string => {
    mkdirSync(cluster.path(name));
    return cluster.path(name);
  };

  const step = procedure();

  step("can be generated for every algorithm, and their backup files are recognised", async () => {
    for (const [label, ...kind] of [
      ["rsa", "--bits", "1024"],
      ["ed", "--algorithm", "ed25519"],
      ["ec", "--algorithm", "p256"],
    ]) {
      await run("key", "generate", "--label", label ?? "", ...kind, ...guarded());
    }
    const pem = cluster.path("old.pem");
    await succeed("openssl", ["genrsa", "-out", pem, "2048"]);
    await run("key", "import", "--label", "imported", pem, ...guarded());
    await run("key", "generate", "--label", "plain", "--bits", "1024");
    // What programs make has custodians when the name server's configuration names them.
    const files = people.map((name) => `"${cluster.path(name, `${name}.custodian.toml`)}"`);
    const settings = `custodians = [${files.join(", ")}]\nbackupDirectory = "${backups}"\n`;
    appendFileSync(cluster.env["THSM_CONFIG"] ?? "", settings);
    await cluster.startDaemon();
    const token = ["--keypairgen", "--key-type", "rsa:1024", "--label", "token", "--id", "77"];
    const generated = await cluster.pkcs11Tool(...token);
    expect(generated.code, generated.text).to.equal(0);

    made = await listed();
    const guards = made.map(({ label, custodians = [] }) => `${label} ${custodians.length}`);
    expect(guards).to.deep.equal(["rsa 3", "ed 3", "ec 3", "imported 3", "plain 0", "token 3"]);
    expect(made[0]?.custodians?.join()).to.match(/^anna \(([0-9a-f]{4} ?){4}\),bert \(/);
    expect(await run("key", "list")).to.contain("(backup: any 2 of 3 custodians)");

    expect(await run("backup", "verify", backups)).to.match(/^none .*key plain/m);
    // On a stick without owners everybody may read it.
    chmodSync(keyFile("bert"), 0o755);
    const checked = await run("custodian", "check", ...opening("bert"), backups);
    expect(checked.match(/^right/gm)).to.have.length(5);
    const [first = ""] = readdirSync(backups);
    const damaged = cluster.path("damaged");
    mkdirSync(damaged);
    const text = readFileSync(join(backups, first), "utf8");
    writeFileSync(join(damaged, first), text.replace(/"label": "./, '"label": "x'));
    const verified = await cluster.thsm("backup", "verify", damaged);
    expect(verified.code, verified.text).to.equal(3);
    expect(verified.text)
      .to.match(/^UNKNOWN/m)
      .and.match(/^MISSING .*key ed/m);
  });

  step("keep their backups when their shares are refreshed or redealt", async () => {
    expect(await run("key", "refresh", "--all")).to.match(/only if you name them.*: imported$/m);
    await run("key", "refresh", "imported");
    const redealing = run("key", "redeal", "ec", "--reason", "newer shares");
    for (const node of ["n1", "n2", "n3"]) await sayAt(configOf(cluster, node), "newer shares");
    await redealing;
    expect((await listed()).map(({ epoch }) => epoch)).to.deep.equal([1, 1, 2, 1, 1, 1]);
    const verified = await run("backup", "verify", backups);
    expect(verified.match(/^good/gm)).to.have.length(5);
    const { text: status } = await cluster.thsm("status");
    expect(status).to.match(
      /backup: any 2 of anna \(.*can restore keys rsa, ed, ec, imported, token, even after a refresh/,
    );
  });

  step(
    "are restored after too many nodes are lost, and an attacker cannot use the old shares",
    async () => {
      await destroyNode(cluster, "n1");
      await destroyNode(cluster, "n2");
      await addNodes(cluster, ["n4", "n5"], ["n1", "n2"]);
      const exchange = exchangeIn("exchange");
      const restore = ["backup", "restore", "--all", "--exchange", exchange, backups];
      const shown = shownAt(configOf(cluster, "n3"), "too many nodes are lost");
      const text = await answer(restore, exchange, async () => {
        expect(await shown).to.deep.include({ isRestore: true, opening: 2 });
        // Custodians take days: servers are updated meanwhile.
        await cluster.kill("nats");
        const { dir, processes } = cluster;
        await startNats(
          dir,
          await readCluster(join(dir, "provisioner", "cluster.toml")),
          processes,
        );
      });
      expect(text.match(/now signs with \d of n3, n4, n5 \(epoch [23]\)/g)).to.have.length(5);
      expect(text).to.not.include("no older share is left");
      expect(text).to.match(/never erased theirs \(n1, n2\); TOGETHER THESE SHARES REVEAL THE KEY/);
      const now = await listed();
      const publicOf = ({ keyId, modulus, point }: Listed): string =>
        `${keyId} ${modulus ?? point}`;
      expect(now.map(publicOf)).to.deep.equal(made.map(publicOf));
      await run("key", "destroy", "plain");
      await signs();
    },
  );

  step("can be restored even after their destruction, with their names and policy", async () => {
    const gone = made.filter(({ label }) => label === "rsa" || label === "imported");
    for (const { label } of gone) {
      const destroyed = await run("key", "destroy", label);
      expect(destroyed).to.contain("custodians can still restore this key");
      expect(destroyed).to.not.contain("never sign again");
    }
    expect((await cluster.thsm("backup", "verify", backups)).text).to.match(/^DESTROYED/m);
    const exchange = exchangeIn("again");
    const files = gone.map(({ keyId }) => join(backups, `${keyId}-0.backup`));
    const restore = ["backup", "restore", "--all", "--exchange", exchange];
    // A directory may have many that nobody wants back.
    for (const wish of [files, ["--as-new", backups]]) {
      const { code, text } = await cluster.thsm(...restore, ...wish);
      expect(code, text).to.equal(2);
      expect(text).to.contain("skipped, because its key is destroyed");
    }
    const narrower = await cluster.thsm(...restore, "--as-new", "--nodes", "n1,n2", ...files);
    expect(narrower.text).to.match(/gives shares to all nodes.*ERR_INVALID_ARGUMENT/);
    await answer([...restore, "--as-new", ...files], exchange);
    const now = await listed();
    for (const { label, modulus, keyId } of gone) {
      const found = now.find((one) => one.label === label);
      expect(found).to.deep.include({ modulus });
      expect(found?.custodians).to.have.length(3);
      expect(found?.keyId).not.to.equal(keyId);
    }
    await signs();
  });

  step("keep their signing limits when they are restored as new keys", async () => {
    const limits = ["--zone", "example.com", "--types", "DNSKEY,TYPE65534", "--max-validity", "2w"];
    const kind = ["--label", "limited", "--bits", "1024", "--hash", "sha512"];
    const { keyId } = await cluster.thsmJson<Listed>("key", "generate", ...kind, ...limits);
    await run("key", "destroy", "limited");
    const exchange = exchangeIn("limited");
    const file = join(backups, `${keyId}-0.backup`);
    await answer(
      ["backup", "restore", "--all", "--exchange", exchange, "--as-new", file],
      exchange,
    );
    expect(await cluster.thsmJson("key", "show", "limited")).to.deep.include({
      zone: "example.com.",
      dnssecAlgorithm: 10,
      types: ["DNSKEY", "TYPE65534"],
      maxValidity: 14 * 86_400,
    });
    const restored = await cluster.thsmJson<Listed>("key", "destroy", "limited");
    // Later steps verify the directory, which must have no backup of a destroyed key.
    for (const id of [keyId, restored.keyId]) rmSync(join(backups, `${id}-0.backup`));
  });

  step("can have a custodian removed by a redeal that all of their nodes approve", async () => {
    await run("key", "refresh", "--all");
    const client = await cluster.client();
    try {
      const keys = await client.keys("dns");
      const [key] = keys;
      if (key === undefined) throw new TypeError("no key");
      const wishes = keys.map(({ keyId, parties }) => ({ keyId, nodes: parties }));
      const custodians = (key.backup?.custodians ?? []).filter(({ name }) => name !== "bert");
      const backup = { custodians, opening: 2, directory: backups };
      const approving = new AbortController();
      const running = client.redealKeys({ wishes, backup, reason: "bert leaves" });
      void approveAll(cluster, key.parties, approving.signal);
      const results = await running.finally(() => approving.abort());
      expect(results.flatMap((one) => one.failure ?? [])).to.deep.equal([]);
      const after = await client.keys("dns");
      const names = after.map((one) => one.backup?.custodians.map(({ name }) => name).join());
      expect(new Set(names)).to.deep.equal(new Set(["anna,carla"]));
    } finally {
      await client.close();
    }
    expect(await run("backup", "verify", backups)).to.match(/^older .*key ed/m);
  });

  const rehearse = (exchange: string, ...more: string[]): string[] => [
    "backup",
    "restore",
    "--rehearse",
    "--exchange",
    exchange,
    ...more,
  ];
  const passedIn = (text: string): number => text.match(/can be restored;/g)?.length ?? 0;
  const keyEvents = async (): Promise<string[]> =>
    (await readHistory(cluster))
      .filter(({ stream }) => stream === "THSM_KEY")
      .map(({ payload }) => Buffer.from(payload).toString());
  const requests = async (): Promise<number> =>
    (await keyEvents()).filter((one) => one.includes('"redeal-wished"')).length;
  const statusNow = async (): Promise<ClusterStatus> =>
    JSON.parse((await cluster.thsm("status", "--json")).stdout.toString()) as ClusterStatus;

  /** The library's options for a rehearsal that anna and carla answer. Carla's parts do not open if `isSpoilt`. */
  const answered = (name: string, isSpoilt = false): RestoreOptions => {
    const exchange = exchangeIn(name);
    const give = async (who: string, content: Uint8Array): Promise<void> => {
      const code = readFileSync(cluster.path(`${who}.code`), "utf8").trim();
      const custodian = await openCustodian(keyFile(who), () => Promise.resolve(code));
      const asked = readRequest(content);
      for (const { request } of isSpoilt && who === "carla" ? asked.restores : [])
        Object.assign(request, { sealingKey: Buffer.alloc(32, 9).toString("base64url") });
      const text = await answerText(custodian, asked, Date.now());
      writeFileSync(join(exchange, `${who}.answer`), text);
    };
    return {
      backups: readdirSync(backups).flatMap((one) =>
        one.endsWith(".backup") ? join(backups, one) : [],
      ),
      exchange,
      reason: "the yearly check",
      isRehearsal: true,
      onRequest: ({ content }) => void give("anna", content).then(() => give("carla", content)),
    };
  };

  step(
    "are refreshed and redealt beside the open requests of a rehearsal, which take one line of status",
    async () => {
      const client = await cluster.client();
      const stop = new AbortController();
      const rehearsing = client.restoreKeys({ ...answered("stuck", true), signal: stop.signal });
      const stopped = rehearsing.catch(() => undefined);
      try {
        const keys = await client.keys("dns");
        const warnings = async () =>
          (await statusNow()).findings.filter(({ code }) => code === "restore-in-progress");
        const seen = until("the nodes have seen the requests", async () => {
          const events = await keyEvents();
          const since = events.slice(events.findIndex((one) => one.includes("the yearly check")));
          return since.filter((one) => one.includes('"redeal-seen"')).length === 3 * keys.length;
        });
        await Promise.race([seen, rehearsing]);
        expect((await warnings()).map((one) => one.keys?.length)).to.deep.equal([keys.length]);
        await run("key", "refresh", "ed");
        const redealing = run("key", "redeal", "ec", "--reason", "beside a rehearsal");
        for (const node of ["n3", "n4", "n5"])
          await sayAt(configOf(cluster, node), "beside a rehearsal");
        await redealing;
        expect((await warnings()).map((one) => one.keys?.length)).to.deep.equal([keys.length - 2]);
      } finally {
        stop.abort();
        await stopped;
        await client.close();
      }
    },
  );

  step("can be rehearsed without the keys that were not imported", async () => {
    // The nodes back a new key up only for the cluster's custodians, so this one gets its backup in a resharing.
    const config = cluster.env["THSM_CONFIG"] ?? "";
    const settings = readFileSync(config, "utf8");
    writeFileSync(config, settings.replaceAll(/^(custodians|backupDirectory) .*\n/gm, ""));
    await run("key", "generate", "--label", "fresh", "--algorithm", "ed25519", "--dealerless");
    writeFileSync(config, settings);
    const approving = new AbortController();
    void approveAll(cluster, ["n3", "n4", "n5"], approving.signal);
    await run("key", "redeal", "fresh", "--reason", "a backup", ...guarded()).finally(() =>
      approving.abort(),
    );
    const exchange = exchangeIn("imported");
    const text = await answer(rehearse(exchange, "--imported", backups), exchange);
    expect(passedIn(text)).to.equal(1);
    expect(text).to.match(/key "imported" \S+ can be restored/);
  });

  step(
    "are rehearsed only if this client has held them, and a refresh meanwhile spoils only its key",
    async () => {
      const [exchange, before] = [exchangeIn("rehearsal"), await requests()];
      const meanwhile = async (): Promise<void> => {
        expect(await requests()).to.equal(before);
        const file = join(`${exchange}.away`, readdirSync(`${exchange}.away`)[0] ?? "");
        const { text: screen } = await cluster.thsm(
          "custodian",
          "approve",
          ...opening("anna"),
          file,
        );
        expect(screen).to.include("a rehearsal with 4 keys").and.not.include("DNSKEY");
        const all = await cluster.thsm("custodian", "approve", "--list", ...opening("anna"), file);
        expect(all.text.match(/^key /gm)).to.have.length(4);
        await run("key", "refresh", "ed");
      };
      const text = await answer(rehearse(exchange, backups), exchange, meanwhile, 2);
      expect(text)
        .to.match(/skipped key fresh .*never held/)
        .and.match(/key "ed" \S+ has NOT passed/);
      expect([passedIn(text), await requests()]).to.deep.equal([3, before + 3]);
      expect(await run("key", "show", "fresh")).to.match(/^exposure +none/m);
    },
  );

  step("are rehearsed only once, which is logged and changes nothing", async () => {
    const [exchange, before] = [exchangeIn("repeated"), await listed()];
    expect(passedIn(await answer(rehearse(exchange, backups), exchange))).to.equal(1);
    const rehearsed = await listed();
    const exceptExposures = (key: Listed): object => ({
      ...key,
      exposures: undefined,
      isRehearsed: undefined,
    });
    expect(rehearsed.map(exceptExposures)).to.deep.equal(before.map(exceptExposures));
    expect(JSON.stringify(rehearsed).match(/"kind":"rehearsed"/g)).to.have.length(5);
    const { events = [] } = await statusNow();
    expect(events.filter(({ kind }) => kind === "rehearsal")).to.have.length(5);
    const spent = await requests();
    expect(passedIn(await run(...rehearse(exchange, backups)))).to.equal(0);
    expect(await requests()).to.equal(spent);
  });

  step(
    "are rehearsed by name only while no zone uses them, and only with their current backup",
    async () => {
      const keys = await listed();
      const [fresh = "", outdated = ""] = [
        ["fresh", 1],
        ["ed", 0],
      ].map(([name, epoch]) =>
        join(backups, `${keys.find(({ label }) => label === name)?.keyId}-${epoch}.backup`),
      );
      const client = await cluster.client();
      try {
        const restore = (name: string, file: string, more: Partial<RestoreOptions>) =>
          client.restoreKeys({ ...answered(name), backups: [file], named: [file], ...more });
        const [used, unused] = [() => Promise.resolve("in use"), () => Promise.resolve(undefined)];
        await failure(restore("unknown", fresh, {}), "ERR_REFUSED_BY_POLICY");
        await failure(restore("used", fresh, { findUse: used }), "ERR_REFUSED_BY_POLICY");
        const unnamed = { findUse: unused, named: [] };
        await failure(restore("unnamed", fresh, unnamed), "ERR_REFUSED_BY_POLICY");
        await failure(restore("outdated", outdated, {}), "ERR_REFUSED_BY_POLICY");
        const disguised = { isRehearsal: false, reason: "a rehearsal" };
        await failure(restore("disguised", fresh, disguised), "ERR_INVALID_ARGUMENT");
        let looks = 0;
        const findUse = () => (looks++ === 0 ? unused() : used());
        expect((await restore("later", fresh, { findUse }))[0]?.failure).to.include("in use");
      } finally {
        await client.close();
      }
      expect(await run("key", "show", "fresh")).to.match(/^exposure +none/m);
      const exchange = exchangeIn("named");
      expect(passedIn(await answer(rehearse(exchange, fresh), exchange))).to.equal(1);
    },
  );

  step("are listed in the audit report with every import, restore and destruction", async () => {
    const { operations } = await cluster.thsmJson<{ operations: KeyOperation[] }>(
      "audit",
      "report",
    );
    const of = (label: string): KeyOperation[] => operations.filter((one) => one.label === label);
    const kinds = of("imported").map(({ kind }) => kind);
    expect(kinds[0]).to.equal("import");
    expect(kinds).to.include.members(["backup", "redeal", "restore", "rehearsal", "destruction"]);
    const [restore, ...later] = of("rsa").filter(({ kind }) => kind === "restore");
    expect(restore?.approvedBy).to.have.length(2);
    expect(restore?.text).to.include("Declared lost: n1, n2");
    expect(later.map(({ text }) => text).join()).to.include(`key ${restore?.key} under a new id`);
  });

  step("leave an audit log that passes the audit after all restores", async () => {
    const { findings } = await auditOf(cluster);
    const wrong = findings.filter(({ severity }) => severity === "finding");
    expect(wrong.map(({ text }) => text)).to.deep.equal([]);
  });
});
