/** @module Round tags on real nodes: in a new cluster, and in one that turns them on. upgrade/round-tags.test.ts has the keys of 0.4.0. */
import { generateKeyPairSync } from "node:crypto";
import { writeFile } from "node:fs/promises";
import { expect } from "chai";
import type { HsmClient, KeyInfo } from "../../../src/client/index.js";
import type { ClusterStatus } from "../../../src/diagnosis/index.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { eventually } from "../../support/eventually.js";
import { reflectPoints } from "../../support/impostors.js";
import { configOf } from "../../support/new-nodes.js";
import { procedure } from "../../support/steps.js";
import { currentKey, guardKey } from "../guards/guarded-key.js";

const refusal = "the nodes' round messages for this request are inconsistent";
let cluster: TestCluster, client: HsmClient;

const generate = (algorithm: "p256" | "p384" | "ed25519", label: string = algorithm) =>
  client.generateKey({ token: "dns", label, algorithm });

/** The last node's answer for each key, while an attacker takes the place of all other nodes. */
async function attack(keys: readonly KeyInfo[]): Promise<string[]> {
  const [victim = "", ...others] = keys[0]!.parties.toReversed();
  for (const node of others) await cluster.kill(node);
  const nodes = others.map((node) => configOf(cluster, node));
  const where = { client: cluster.env["THSM_CONFIG"]!, pin: cluster.pin, nodes, victim };
  const answers = [];
  for (const { keyId } of keys) answers.push(await reflectPoints({ ...where, keyId }));
  return answers;
}

async function importKey(): Promise<KeyInfo> {
  const { privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
  const file = cluster.path("key.pem");
  await writeFile(file, privateKey.export({ type: "pkcs8", format: "pem" }), { mode: 0o600 });
  return await currentKey(client, await cluster.thsmJson("key", "import", file, "--label", "old"));
}

async function close(): Promise<void> {
  await client.close();
  await cluster.close();
}

describe("round tags, which authenticate ECDSA round messages, in a new cluster", function () {
  this.timeout(180_000);
  after(close);

  it("keep a node from answering an attacker that has only the identity keys of all other nodes", async () => {
    cluster = await TestCluster.start({ daemon: false });
    client = await cluster.client();
    const keys = [await generate("p256"), await generate("p384"), await importKey()];
    expect(await attack(keys)).to.deep.equal([refusal, refusal, refusal]);
  });
});

describe("round tags, which authenticate ECDSA round messages, in a cluster that was created without them", function () {
  this.timeout(180_000);
  const step = procedure();
  let keys: KeyInfo[], ksk: KeyInfo, other: KeyInfo;

  async function lacking(): Promise<string[]> {
    const { stdout } = await cluster.thsm("--json", "status");
    const { findings } = JSON.parse(stdout.toString()) as ClusterStatus;
    return findings.flatMap(({ code, keys: ids = [] }) => (code === "key-lacks-tags" ? ids : []));
  }

  before(async () => {
    cluster = await TestCluster.start({
      parties: 3,
      threshold: 2,
      daemon: false,
      roundTags: false,
    });
    client = await cluster.client();
    keys = [await generate("p256"), await generate("p384"), await importKey()];
    ksk = await guardKey(cluster, client, await generate("p256", "ksk"));
    other = await generate("ed25519");
  });
  after(close);

  step(
    "stay off after an ordinary refresh, and thsm status names the keys that lack them",
    async () => {
      await cluster.thsmJson("key", "refresh", "p256");
      expect(await lacking()).to.have.members([...keys, ksk].map(({ keyId }) => keyId));
      expect(await attack(keys)).to.deep.equal(["shares", "shares", "shares"]);
    },
  );

  step("cannot be turned on while a node is down", async () => {
    await cluster.startNode("n1");
    const { code, text } = await cluster.thsm("key", "refresh", "--require-tags");
    expect(code, text).to.equal(2);
    expect(text).to.include("start or upgrade n2");
    await cluster.startNode("n2");
  });

  step(
    "are turned on for future keys by thsm key refresh --require-tags for one key, which lists the existing keys that still lack tags",
    async () => {
      const { code, text } = await cluster.thsm("key", "refresh", "--require-tags", "p384");
      expect(code, text).to.equal(3);
      expect(text).to.match(/left out: keys p256 .*, old .*, ksk .*token dns.*--require-tags/);
      keys.push(await generate("p256", "next"));
      expect(keys.at(-1)).to.include({ requiresRoundTags: true });
    },
  );

  step(
    "are turned on by --require-tags for every ECDSA key, including a guarded key, and for no other key",
    async () => {
      expect(await cluster.thsmJson("key", "refresh", "--require-tags")).to.have.lengthOf(3);
      expect(await cluster.thsmJson("key", "refresh", "--require-tags")).to.deep.equal([]);
      await eventually("no warning", async () => (await lacking()).length === 0, 60_000);
      const guarded = await currentKey(client, ksk);
      expect(guarded).to.deep.include({ requiresRoundTags: true, guard: ksk.guard });
      expect(await currentKey(client, other)).to.include({ epoch: 0 });
    },
  );

  step("stay required after a further refresh and a restart", async () => {
    await cluster.thsmJson("key", "refresh", "p256");
    await cluster.kill("n3");
    await cluster.startNode("n3");
    expect(await attack(keys)).to.deep.equal(keys.map(() => refusal));
  });
});
