/** @module Key generation while only a quorum of the nodes runs. `life/zone.test.ts` has the name servers' rollovers. */
import { generateKeyPairSync } from "node:crypto";
import { appendFile, readdir, readFile, writeFile, mkdir } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import type { HsmClient } from "../../../src/client/index.js";
import { clusterStatus } from "../../../src/health/index.js";
import { readRequest } from "../../../src/keys/custodians/restore-request.js";
import { spawnNodeWith } from "../../node/harness.js";
import { createCustodians } from "../../support/custodians.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { auditAndClose } from "../../support/final-audit.js";
import { needs, slow } from "../../support/needs.js";
import { configOf, sayAt, startServing, addNodes, destroyNode } from "../../support/new-nodes.js";
import { procedure } from "../../support/steps.js";
import { storedBodies } from "../../support/stored-bodies.js";
import { until } from "../../support/until.js";
import { TestBed } from "../../support/test-bed.js";

describe("the three running nodes of a five-node cluster with custodians", function () {
  this.timeout(300_000);
  const absent = ["n2", "n4"];
  const present = ["n1", "n3", "n5"];
  const step = procedure();
  let scratch: TestBed;
  let cluster: TestCluster;
  let client: HsmClient;
  let config: string;

  before(async () => {
    scratch = new TestBed();
    cluster = await TestCluster.start({
      daemon: false,
      custodians: await createCustodians(scratch, ["anna", "bert"]),
      prepare: ({ dir }) => appendFile(join(dir, "client/client.toml"), "\nenrollmentMs = 10000\n"),
    });
    [client, config] = [await cluster.client(), cluster.env["THSM_CONFIG"]!];
    for (const node of absent) await cluster.kill(node);
  });
  after(async () => {
    await client?.close();
    await auditAndClose(cluster).finally(() => scratch.close());
  });

  async function keysWith(code: string, viewer = config): Promise<string[]> {
    const { findings } = await clusterStatus(viewer);
    return findings.flatMap((one) => (one.code === code ? (one.keys ?? []) : []));
  }
  const generate = (file: string, ...flags: string[]) =>
    cluster.thsm("key", "generate", "--config", file, "--label", "k", "--algorithm", ...flags);
  const incomplete = async (): Promise<string[]> =>
    (await client.keys("dns")).flatMap(({ keyId, lacking }) => (lacking.length > 0 ? keyId : []));

  step(
    "generate a P-256 key, and accept an RSA key from a dealer, each with a backup",
    async () => {
      await Promise.all([
        client.generateKey({ token: "dns", label: "p256", algorithm: "p256" }),
        client.generateKey({ token: "dns", label: "rsa", modulusBits: 1024 }),
      ]);
      const keys = (await client.keys("dns")).filter(({ lacking }) => lacking.length > 0);
      expect(keys.map(({ algorithm }) => algorithm)).to.have.members(["p256", "rsa"]);
      for (const key of keys) {
        expect(key).to.deep.include({ threshold: 3, lacking: absent });
        if (key.algorithm === "p256") expect(key.exposures).to.deep.equal([]);
        expect(await readdir(join(config, "../backup"))).to.include(
          `${key.keyId}-${key.epoch}.backup`,
        );
      }
      expect(await keysWith("key-lacks-shares")).to.have.members(await incomplete());
      for (const viewer of [config, cluster.env["THSM_AUDITOR_CONFIG"]])
        expect(await keysWith("rollover-blocked", viewer)).to.deep.equal([]);
    },
  );

  step(
    "refuse a new key that is locked, is imported, has no backup, or is configured to need more nodes",
    async () => {
      const text = await readFile(config, "utf8");
      const [bare, strict] = [join(config, "../bare.toml"), join(config, "../strict.toml")];
      await writeFile(bare, text.replace(/^automaticBackups.*\n/m, ""));
      await writeFile(strict, `${text}minimumAccepted = 4\n`);
      const { privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
      const pem = scratch.path("imported.pem");
      await writeFile(pem, privateKey.export({ type: "pkcs8", format: "pem" }), { mode: 0o600 });
      const outcomes = await Promise.all([
        cluster.thsm("key", "import", "--label", "imported", pem),
        generate(bare, "p256"),
        generate(strict, "p256"),
        generate(config, "p256", "--locked"),
      ]);
      for (const outcome of outcomes)
        expect(outcome.text).to.include("n2, n4 did not accept a share");
      for (const viewer of [bare, strict])
        expect(await keysWith("rollover-blocked", viewer)).to.include.members(await incomplete());
    },
  );

  step(
    "give the two returning nodes their shares in an approved redeal, and not before",
    async () => {
      await Promise.all(absent.map((node) => startServing(cluster, node)));
      const keyIds = await keysWith("key-lacks-shares");
      expect(keyIds).to.have.lengthOf(2);
      for (const keyId of keyIds) {
        const [{ code, text }] = await Promise.all([
          cluster.thsm("key", "redeal", keyId, "--reason", keyId),
          ...present.map((node) => sayAt(configOf(cluster, node), keyId)),
        ]);
        expect(code, text).to.equal(0);
      }
      expect([await incomplete(), await keysWith("key-lacks-shares")]).to.deep.equal([[], []]);
    },
  );

  needs(slow).using(step)(
    "retry a key generation to include a node that restarts during it",
    async () => {
      const attempts = async () => await storedBodies(cluster, "THSM_KEY", "joint-proposed");
      const before = (await attempts()).length;
      for (const node of absent) await cluster.kill(node);
      // The first attempt waits for the absent nodes, so n1 restarts within it.
      let restart: Promise<void> | undefined;
      const key = await client.generateKey({
        token: "dns",
        label: "again",
        algorithm: "ed25519",
        onProgress: (progress) => {
          if (progress.step === "ready" && progress.done === 3)
            restart ??= cluster.kill("n1").then(() => startServing(cluster, "n1"));
        },
      });
      await restart;
      expect(key.lacking).to.deep.equal(absent);
      expect((await attempts()).length).to.be.above(before + 1);
    },
  );

  needs(slow).using(step)(
    "generate an Ed25519 key with a warning that its first backup should be replaced",
    async () => {
      await Promise.all(absent.map((node) => startServing(cluster, node)));
      const [keyId = ""] = await keysWith("key-lacks-shares");
      const custodians = ["anna", "bert"].map((name) =>
        scratch.path(`custodians/${name}.custodian.toml`),
      );
      for (const [flags, approvers, warned] of [
        [[], present, [keyId]],
        [
          ["--custodians", ...custodians, "--backup", join(config, "../backup")],
          [...present, ...absent],
          [],
        ],
      ] as const) {
        const reason = `redeal with ${flags.length} flags`;
        const [{ code, text }] = await Promise.all([
          cluster.thsm("key", "redeal", keyId, "--reason", reason, ...flags),
          ...approvers.map((node) => sayAt(configOf(cluster, node), reason)),
        ]);
        expect(code, text).to.equal(0);
        // From then on, status reads the whole record only if the key's summary demands it.
        await until("the erasure of the old shares", async () => {
          const erasures = await storedBodies(cluster, "THSM_KEY", "joint-erased");
          const count = erasures.filter((one) => Reflect.get(one, "key") === keyId).length;
          return count >= (flags.length === 0 ? 3 : 8);
        });
        expect(await keysWith("key-lacks-shares")).to.deep.equal(warned);
      }
      for (const node of absent) await cluster.kill(node);
    },
  );

  needs(slow).using(step)(
    "exclude no working node from a key generation because of another node's false complaint",
    async () => {
      const preload = new URL("../../keys/wrong-sub-shares.js?complain", import.meta.url);
      const node = spawnNodeWith(preload, configOf(cluster, "n4"));
      try {
        await node.logged('"serving"');
        expect((await generate(config, "p256")).text).to.match(
          /no key was created: .*n4: received an invalid sub-share/,
        );
        const attempts = await storedBodies(cluster, "THSM_KEY", "joint-proposed");
        const sets = attempts.flatMap((one) => (one["redeal"] ? [] : [one["dealers"] as number[]]));
        expect(sets).to.deep.include([1, 3, 4, 5]);
        expect(sets.filter((one) => one.includes(4) && one.length < 4)).to.deep.equal([]);
        expect(await keysWith("rollover-blocked")).to.not.deep.equal([]);
      } finally {
        await node.stop();
      }
    },
  );

  needs(slow).using(step)(
    "generate keys whose backups restore them after the loss of a holder",
    async () => {
      const keys = await Promise.all([
        client.generateKey({ token: "dns", label: "later ed25519", algorithm: "ed25519" }),
        client.generateKey({ token: "dns", label: "later p256", algorithm: "p256" }),
        client.generateKey({ token: "dns", label: "later rsa", modulusBits: 1024 }),
      ]);
      for (const { lacking } of keys) expect(lacking).to.deep.equal(absent);
      for (const node of absent) await startServing(cluster, node);
      await destroyNode(cluster, "n1");
      await addNodes(cluster, ["n6"], ["n1"]);

      const exchange = scratch.path("exchange");
      await mkdir(exchange);
      let screen = "";
      const restore = [
        "backup",
        "restore",
        "--all",
        "--exchange",
        exchange,
        join(cluster.dir, "client/backup"),
      ];
      const restoring = cluster.thsmOnScreen((text) => (screen += text), ...restore);
      await Promise.race([
        restoring.then(({ text }) => expect.fail(text)),
        until("there is a request", () => /^ *fingerprint \S/m.test(screen)),
      ]);
      const file = join(
        exchange,
        (await readdir(exchange)).find((one) => one.endsWith(".request"))!,
      );
      const approve = ["approve", "--fingerprint", readRequest(await readFile(file)).fingerprint];
      for (const name of ["anna", "bert"]) {
        const [key, code] = [
          scratch.path(`custodians/${name}.custodian.key`),
          scratch.path(`${name}.code`),
        ];
        await cluster.thsmJson(
          "custodian",
          ...approve,
          "--key",
          key,
          "--passphrase-source",
          code,
          file,
        );
      }
      expect((await restoring).code, screen).to.equal(0);

      for (const node of ["n3", "n5"]) await cluster.kill(node);
      for (const { keyId } of keys) {
        const { code, text } = await cluster.thsm(
          "sign",
          "--key",
          keyId,
          join(cluster.dir, "plan.toml"),
        );
        expect(code, text).to.equal(0);
      }
    },
  );
});
