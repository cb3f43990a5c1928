/** @module P-384 keys among members of release 0.2.0, and in the largest cluster. */
import { readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import type { KeyInfo } from "../../../src/client/index.js";
import { packageFolder } from "../../../src/package.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { needs, releasedBuild, slow } from "../../support/needs.js";
import type { Outcome } from "../../support/run.js";
import { procedure } from "../../support/steps.js";
import { auditAndClose } from "../../support/final-audit.js";
import { approveAll, startServing, untilLogged } from "../../support/new-nodes.js";
import { signText } from "../../support/sign-text.js";

const released = join(packageFolder, ".tools/released/e811f41/dist");

async function textOf(running: Promise<Outcome>): Promise<string> {
  const { code, text } = await running;
  expect(code, text).to.equal(0);
  return text;
}

needs(slow, releasedBuild("e811f41")).describe(
  "a P-384 key, in a cluster where some members run release 0.2.0, which lacks P-384,",
  function () {
    this.timeout(300_000);
    const step = procedure();
    const oldModule = join(released, "module/libthsm-pkcs11.so");
    const generate = ["key", "generate", "--label", "large", "--algorithm", "p384", "--id", "02"];
    let cluster: TestCluster;
    let key: KeyInfo;

    const old = (...words: string[]): Promise<Outcome> =>
      cluster.run(process.execPath, join(released, "programs/thsm.js"), ...words);
    const tool = (module: string, ...words: string[]): Promise<Outcome> =>
      cluster.run(
        "env",
        "THSM_PKCS11_DEBUG=1",
        "pkcs11-tool",
        "--module",
        module,
        "--login",
        "--pin",
        cluster.pin,
        ...words,
      );
    const signWith = (module: string, id: string): Promise<Outcome> =>
      tool(module, "--sign", "--id", id, "-m", "ECDSA-SHA384", "-i", cluster.path("file"));
    const sign = (label: string): string[] => ["sign", "--key", label, cluster.path("file")];
    const hasShare = (node: string): boolean =>
      readdirSync(join(cluster.dir, "nodes", node, "data/keys")).some((file) =>
        file.startsWith(key.keyId),
      );

    async function upgrade(node: string): Promise<void> {
      await cluster.processes.stop(node);
      await startServing(cluster, node);
    }

    before(async () => {
      cluster = new TestCluster();
      const { stdout } = await old(
        "--json",
        "dev",
        "up",
        "--detach",
        "--parties",
        "5",
        "--threshold",
        "3",
        "--dir",
        cluster.dir,
      );
      Object.assign(cluster.env, JSON.parse(stdout.toString("utf8")));
      writeFileSync(cluster.path("file"), "a text");
      await textOf(old("key", "generate", "--label", "small", "--algorithm", "p256", "--id", "01"));
    });
    after(() => cluster.close());

    step("is generated without the one node that still runs the old release", async () => {
      await Promise.all(["n1", "n2", "n3", "n4"].map(upgrade));
      key = await cluster.thsmJson<KeyInfo>(...generate);
      expect(key.parties.filter(hasShare)).to.deep.equal(["n1", "n2", "n3", "n4"]);
      await textOf(cluster.thsm(...sign("large")));
    });

    step(
      "is not listed by an old client or verified by an old auditor, and an old daemon refuses to generate such a key",
      async () => {
        expect(await textOf(old("key", "list")))
          .to.contain("small")
          .and.not.to.contain("large");
        await textOf(old(...sign("small")));
        expect(await textOf(old("audit", "verify"))).to.contain("signatures were not verified");
        const module = join(packageFolder, "dist/module/libthsm-pkcs11.so");
        await textOf(signWith(module, "01"));
        const { text } = await tool(module, "--keypairgen", "--key-type", "EC:secp384r1");
        expect(text).to.contain("too old for P-384");
      },
    );

    step("is refused by an old module, which signs with other keys", async () => {
      await cluster.processes.stop("pkcs11d");
      await cluster.startDaemon();
      await textOf(signWith(oldModule, "01"));
      expect((await signWith(oldModule, "02")).text).to.contain("CKR_KEY_TYPE_INCONSISTENT");
    });

    step(
      "still signs after a redeal that includes an old node has failed, and can be redealt without that node",
      async () => {
        const approving = new AbortController();
        const approvals = approveAll(cluster, ["n1", "n2", "n3", "n4"], approving.signal);
        const redeal = (nodes: string): Promise<Outcome> =>
          cluster.thsm("key", "redeal", "large", "--nodes", nodes);
        try {
          const { code, text } = await redeal("n1,n2,n3,n4,n5");
          expect(text).to.contain("ERR_KEY_ABANDONED");
          expect(code, text).not.to.equal(0);
          await textOf(cluster.thsm(...sign("large")));
          await textOf(redeal("n1,n2,n3,n4"));
        } finally {
          approving.abort();
          await approvals;
        }
      },
    );

    step("keeps its share on a node that is downgraded, which signs with other keys", async () => {
      await cluster.processes.stop("n4");
      const args = [
        join(released, "programs/thsm-node.js"),
        "--config",
        join(cluster.dir, "nodes/n4/node.toml"),
      ];
      await untilLogged(cluster, "n4", '"serving"', () =>
        cluster.processes.start({ name: "n4", command: process.execPath, args }),
      );
      await textOf(cluster.thsm(...sign("large")));
      await Promise.all(["n1", "n2"].map((node) => cluster.processes.stop(node)));
      await textOf(cluster.thsm(...sign("small")));
      await Promise.all(["n2", "n4"].map(upgrade));
      await textOf(cluster.thsm(...sign("large")));
      await textOf(cluster.thsm("audit", "verify"));
    });
  },
);

needs(slow).describe("a P-384 key that needs all of nine nodes", function () {
  this.timeout(600_000);
  let cluster: TestCluster;
  before(async () => {
    cluster = await TestCluster.start({ parties: 9, threshold: 9, daemon: false });
  });
  after("leaves a clean history", () => auditAndClose(cluster));

  it("stays within the message size limits when it is generated, is refreshed and signs full batches", async () => {
    const client = await cluster.client();
    try {
      const key = await client.generateKey({
        token: "dns",
        label: "nine",
        algorithm: "p384",
        isDealerless: true,
      });
      expect(key.mayBeStolen).to.equal(4);
      const [result] = await client.refreshKeys({ keyIds: [key.keyId] });
      expect(result).to.deep.include({ epoch: 1, unconfirmed: [] });
      const session = await client.openSession("dns", "batches");
      await Promise.all(Array.from({ length: 200 }, (_, i) => signText(session, key, `${i}`)));
    } finally {
      await client.close();
    }
  });
});
