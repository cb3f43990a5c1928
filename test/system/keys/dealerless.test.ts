/** @module Knot's default keys are generated, refreshed and moved to other nodes while it signs, and never exist in one place. */
import { readdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import { KeyStore } from "../../../src/node/vault/key-store.js";
import { schemeOf } from "../../../src/scheme/index.js";
import type { Proposal } from "../../../src/streams/wire/key-event.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { Knot, zone } from "../../support/knot.js";
import { procedure } from "../../support/steps.js";
import { auditAndClose } from "../../support/final-audit.js";
import { readWritableMemory } from "../../support/process-memory.js";
import { Needles, type Secret } from "../../support/needles.js";
import { needs, root, slow } from "../../support/needs.js";
import { addNodes, approveAll } from "../../support/new-nodes.js";
import { storedBodies } from "../../support/stored-bodies.js";
import { thresholdKeyOf } from "../../../src/keys/threshold-key.js";

const original = ["n1", "n2", "n3", "n4", "n5"];
const fresh = ["n6", "n7", "n8", "n9", "n10"];

describe("a zone that Knot signs with its default policy, and with keys that the nodes generate,", function () {
  this.timeout(600_000);
  const step = procedure();
  const approving = new AbortController();
  const secrets: Secret[] = [];
  let cluster: TestCluster;
  let knot: Knot;
  let dnskeys: string[];

  before(async () => {
    cluster = new TestCluster();
    for (const env of [process.env, cluster.env])
      env["THSM_TEST_DEALER_LOG"] = cluster.path("dealers");
    await writeFile(cluster.path("dealers"), "");
    await cluster.up();
    knot = await Knot.create(cluster, {
      kskSize: 0,
      zskSize: 0,
      delegations: 4,
      policy: "",
      hasDefaultTimers: true,
    });
  });
  after(async () => {
    delete process.env["THSM_TEST_DEALER_LOG"];
    approving.abort();
    await knot.stop();
    await auditAndClose(cluster);
  });

  const dataDir = (node: string) => join(cluster.dir, "nodes", node, "data");
  const served = async () =>
    (await knot.ctl("zone-read", zone, "@", "DNSKEY")).text.match(/DNSKEY .*/g)?.toSorted() ?? [];

  async function change(...words: string[]): Promise<void> {
    const { code, text } = await knot.whileSigning(() => cluster.thsm(...words));
    expect(code, text).to.equal(0);
    expect(await served()).to.deep.equal(dnskeys);
  }

  /** Reads the newest shares, with their subset keys, from the nodes' disks, and reconstructs the keys. */
  async function collectSecrets(): Promise<void> {
    const recorded = await storedBodies(cluster, "THSM_KEY", "joint-recorded");
    for (const body of new Map(recorded.map((one) => [one["key"], one])).values()) {
      const record = body as unknown as Proposal & { messageHash: string };
      const { key, epoch, parties, threshold, messageHash: proposal } = record;
      const shares = await Promise.all(
        parties.map(async (node, i) =>
          (await KeyStore.inspect(dataDir(node))).load({ key, epoch, party: i + 1, proposal }),
        ),
      );
      const whole = await schemeOf(record)!.recover!(
        thresholdKeyOf(record),
        shares.slice(0, threshold),
      );
      secrets.push({ name: `key ${key}`, bytes: Buffer.from(whole) });
      secrets.push(
        ...shares.map((one) => ({ name: `a share of epoch ${epoch}`, bytes: Buffer.from(one) })),
      );
    }
  }

  /** Only root can read the daemon's memory. */
  const stepAsRoot = needs(root).using(step);

  async function expectCleanMemory(): Promise<void> {
    const control = { name: "its directory", bytes: Buffer.from(cluster.root), isText: true };
    const needles = new Needles([control, ...secrets]);
    for (const pid of [await cluster.pidOf("pkcs11d"), knot.pid!]) {
      const found = new Set<string>();
      for (const { bytes } of readWritableMemory(pid))
        for (const name of needles.findSpelt(bytes)) found.add(name);
      expect([...found]).to.deep.equal([control.name]);
    }
  }

  step("is signed with two P-256 keys", async () => {
    knot.start();
    await knot.finishSigning();
    dnskeys = await served();
    expect(dnskeys.map((one) => one.slice(0, 15))).to.deep.equal([
      "DNSKEY 256 3 13",
      "DNSKEY 257 3 13",
    ]);
    await collectSecrets();
  });

  stepAsRoot("has neither private key in the name server's memory", expectCleanMemory);

  step("keeps its keys through a refresh", () => change("key", "refresh", "--all"));

  needs(slow).using(step)(
    "keeps its keys when they are reshared to 5 of 7 nodes, and then to 3 of 5 without any original node",
    async () => {
      await knot.whileSigning(() => addNodes(cluster, fresh));
      void approveAll(cluster, [...original, ...fresh], approving.signal);
      await change("key", "move", "n1", "n6");
      await change(
        "key",
        "redeal",
        "--all",
        "--nodes",
        ["n4", "n5", ...fresh].join(),
        "--threshold",
        "5",
      );
      await change("key", "redeal", "--all", "--nodes", fresh.join(), "--threshold", "3");
      for (const node of original) {
        expect(await readdir(join(dataDir(node), "keys")), node).to.deep.equal([]);
        await cluster.processes.stop(node);
      }
      await knot.beginSigning();
      await knot.finishSigning();
      const keys = await cluster.thsmJson<object[]>("key", "list");
      for (const key of keys)
        expect(key).to.deep.include({ epoch: 4, threshold: 3, parties: fresh });
    },
  );

  step("has left no share and no key in any file", async () => {
    await collectSecrets();
    const needles = new Needles(secrets);
    await writeFile(cluster.path("control"), secrets[0]!.bytes);
    const leaks: string[] = [];
    for (const file of await readdir(cluster.root, { recursive: true, withFileTypes: true })) {
      // Running programs replace their files.
      const bytes = file.isFile()
        ? await readFile(join(file.parentPath, file.name)).catch(() => undefined)
        : undefined;
      if (bytes !== undefined && needles.find(bytes).length > 0) leaks.push(file.name);
    }
    expect(leaks).to.deep.equal(["control"]);
  });

  stepAsRoot("has left no share and no key in the name server's memory", expectCleanMemory);

  step(
    "gets its keys without any dealer process, whereas a key import starts a dealer",
    async () => {
      const dealers = () => readFile(cluster.path("dealers"), "utf8");
      expect(await dealers()).to.equal("");
      await cluster.thsm("key", "import", "--label", "control", cluster.path("control"));
      expect(await dealers()).not.to.equal("");
    },
  );
});
