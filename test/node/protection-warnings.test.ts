/** @module Nodes without the elliptic addon or without locked memory work with the others, and warn. */
import { randomBytes } from "node:crypto";
import { appendFile } from "node:fs/promises";
import { expect } from "chai";
import { connect } from "../../src/client/index.js";
import { keyAlgorithms } from "../../src/scheme/types.js";
import { startCluster } from "../support/cluster.js";
import { spawnNode, spawnNodeBy, spawnNodeWith } from "./harness.js";
import { clusterStatus } from "../../src/diagnosis/index.js";

/** Root ignores the limit unless it drops the capability. */
const unprivileged =
  process.getuid?.() === 0 ? ["setpriv", "--bounding-set=-ipc_lock", "--inh-caps=-ipc_lock"] : [];

describe("nodes whose hosts lack some protections for shares, such as constant-time arithmetic,", function () {
  this.timeout(120_000);

  it("generate keys and sign with the other nodes, and warn once", async () => {
    const cluster = await startCluster({ nodes: ["n1", "n2", "n3"], keys: [] });
    const nodes = [
      spawnNodeWith(
        new URL("without-addon.js", import.meta.url),
        await cluster.configure("n1", "requireConstantTime = false"),
      ),
      spawnNodeBy([...unprivileged, "prlimit", "--memlock=0"], await cluster.configure("n2")),
      spawnNode(await cluster.configure("n3")),
    ];
    const algorithms = keyAlgorithms.filter((one) => one !== "rsa");
    try {
      await Promise.all(nodes.map((node) => node.logged('"serving"')));
      const client = await connect({ configFile: await cluster.clientConfig("eve") });
      try {
        const session = await client.openSession("other", "test");
        for (const algorithm of algorithms) {
          const { keyId } = await client.generateKey({
            token: "other",
            label: algorithm,
            algorithm,
          });
          const encoding = algorithm === "ed25519" ? "eddsa" : "ecdsa";
          const sign = () => session.sign({ keyId, encoding, data: randomBytes(32) });
          await Promise.all(Array.from({ length: 20 }, sign));
        }
      } finally {
        await client.close();
      }
    } finally {
      for (const node of nodes) await node.kill();
      await cluster.stop();
    }
    const warnings = nodes.map((node) =>
      node.output().match(/elliptic-addon-unavailable|memory-not-locked/g),
    );
    expect(warnings).to.deep.equal([
      algorithms.map(() => "elliptic-addon-unavailable"),
      ["memory-not-locked"],
      null,
    ]);
  });

  it("refuse to generate or use ECDSA keys if their settings require constant time", async () => {
    const cluster = await startCluster({ nodes: ["n1", "n2", "n3"], keys: [] });
    const configs = await Promise.all(["n1", "n2", "n3"].map((name) => cluster.configure(name)));
    for (const file of configs) await appendFile(file, "\nrequireConstantTime = true\n");
    const nodes = configs.map((file) => spawnNode(file));
    const configFile = await cluster.clientConfig("eve");
    const client = await connect({ configFile });
    try {
      await Promise.all(nodes.map((node) => node.logged('"serving"')));
      const options = { token: "other", label: "csk", algorithm: "p256" } as const;
      const { keyId } = await client.generateKey(options);
      await nodes[0]!.kill();
      nodes[0] = spawnNodeWith(new URL("without-addon.js", import.meta.url), configs[0]!);
      await nodes[0].logged('"serving"');

      const session = await client.openSession("other", "test");
      const signing = session.sign({ keyId, encoding: "ecdsa", data: randomBytes(32) });
      expect(await signing.catch(String)).to.include("requireConstantTime");
      expect(await client.generateKey(options).catch(String)).to.include("requireConstantTime");
      const { margins, warnings, findings } = await clusterStatus(configFile);
      expect(margins[0]?.lacking).to.deep.equal([{ node: "n1", cause: "variable-time" }]);
      expect(
        findings.filter(({ code }) => code === "variable-time").map(({ node }) => node),
      ).to.deep.equal(["n1"]);
      expect(warnings.join()).to.include("no constant-time arithmetic");
      await client.generateKey({ ...options, algorithm: "ed25519" });
    } finally {
      await client.close();
      for (const node of nodes) await node.kill();
      await cluster.stop();
    }
  });
});
