/** @module Round tags on real nodes: for new keys, and for keys that release 0.6.0 has generated without them. */
import { generateKeyPairSync } from "node:crypto";
import { cp, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import type { HsmClient, KeyInfo } from "../../../src/client/index.js";
import type { ClusterStatus } from "../../../src/health/index.js";
import { packageFolder } from "../../../src/base/package.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { eventually } from "../../support/eventually.js";
import { reflectPoints } from "../../support/impostors.js";
import { needs, releasedBuild } from "../../support/needs.js";
import { configOf, startServing } from "../../support/new-nodes.js";
import { succeed } from "../../support/run.js";
import { signText } from "../../support/sign-text.js";
import { procedure } from "../../support/steps.js";
import { currentKey, guardKey } from "../guards/guarded-key.js";

const previous = "b90899f";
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

/** Generates a key with the previous release, from a copy of the client's files in which the tags are off. */
async function generateUntagged(
  algorithm: string,
  label: string,
  ...flags: string[]
): Promise<KeyInfo> {
  const folder = cluster.path(label);
  await cp(join(cluster.dir, "client"), folder, { recursive: true });
  const file = join(folder, "cluster.toml");
  const text = await readFile(file, "utf8");
  // That release does not know the second field.
  await writeFile(file, text.replaceAll(/^(roundTags|largeRequests) = true\n/gm, ""));
  const program = join(packageFolder, ".tools/released", previous, "dist/programs/thsm.js");
  const words = ["--json", "key", "generate", "--algorithm", algorithm, "--label", label, ...flags];
  const env = { ...cluster.env, THSM_CONFIG: join(folder, "client.toml") };
  const { stdout } = await succeed(process.execPath, [program, ...words], { env });
  return await currentKey(client, JSON.parse(stdout.toString()));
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

needs(releasedBuild(previous)).describe("ECDSA keys without round tags", function () {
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
    });
    client = await cluster.client();
    keys = [
      await generateUntagged("p256", "p256"),
      await generateUntagged("p384", "p384"),
      await generateUntagged("p256", "old"),
    ];
    // The first guard of any other key would refresh it.
    ksk = await guardKey(cluster, client, await generateUntagged("p256", "ksk", "--locked"));
    other = await generate("ed25519");
  });
  after(close);

  step("keep signing, and thsm status names them", async () => {
    const session = await client.openSession("dns", "untagged");
    for (const key of keys) await signText(session, key, key.label);
    await session.close();
    expect(await lacking()).to.have.members([...keys, ksk].map(({ keyId }) => keyId));
    expect(await attack(keys)).to.deep.equal(["shares", "shares", "shares"]);
    for (const node of ["n1", "n2"]) await startServing(cluster, node);
  });

  step(
    "get them from thsm key refresh --require-tags, which lists the keys that still lack them",
    async () => {
      const { code, text } = await cluster.thsm("key", "refresh", "--require-tags", "p384");
      expect(code, text).to.equal(3);
      expect(text).to.match(/left out: keys p256 .*, old .*, ksk .*token dns.*--require-tags/);
    },
  );

  step("get them in a daemon's scheduled refresh", async () => {
    await client.refreshKeys({ keyIds: [keys[0]!.keyId], isScheduled: true });
    expect(await currentKey(client, keys[0]!)).to.include({ requiresRoundTags: true });
  });

  step(
    "are all selected by --require-tags, including a guarded key, and no other key is",
    async () => {
      expect(await cluster.thsmJson("key", "refresh", "--require-tags")).to.have.lengthOf(2);
      expect(await cluster.thsmJson("key", "refresh", "--require-tags")).to.deep.equal([]);
      await eventually("no warning", async () => (await lacking()).length === 0, 60_000);
      const guarded = await currentKey(client, ksk);
      expect(guarded).to.deep.include({ requiresRoundTags: true, guard: ksk.guard });
      expect(await currentKey(client, other)).to.include({ epoch: 0 });
    },
  );

  step("keep them after a further refresh and a restart", async () => {
    await cluster.thsmJson("key", "refresh", "p256");
    await cluster.kill("n3");
    await cluster.startNode("n3");
    expect(await attack(keys)).to.deep.equal(keys.map(() => refusal));
  });
});
