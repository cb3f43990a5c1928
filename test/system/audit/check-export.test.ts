/** @module examples/check-export.py on the export of a real cluster, with every algorithm and encoding. */
import { randomBytes } from "node:crypto";
import { join } from "node:path";
import { expect } from "chai";
import type { SignInput } from "../../../src/client/index.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { checkExport, cryptography } from "../../support/export-checker.js";
import { bodyOf, readHistory } from "../../support/history.js";
import { needs } from "../../support/needs.js";
import { until } from "../../support/until.js";

needs(cryptography).describe(
  "the script examples/check-export.py, on a real cluster's exported audit log,",
  function () {
    this.timeout(180_000);
    let cluster: TestCluster;
    before(async () => {
      cluster = await TestCluster.start({ parties: 3, threshold: 3, daemon: false });
    });
    after(() => cluster?.close());

    it("verifies every signature, also of requests for several keys", async () => {
      const client = await cluster.client();
      const generate = async (options: object): Promise<string> =>
        (await client.generateKey({ token: "dns", label: "key", ...options })).keyId;
      let rounds = 0;
      try {
        const encodings = ["pkcs1v15", "pss", "pkcs1v15-opaque", "raw", "decrypt"];
        const rsa = await generate({ modulusBits: 1024, policy: { encodings } });
        const [data, block] = [randomBytes(32), randomBytes(128).fill(0, 0, 1)];
        const inputs: SignInput[] = [
          { keyId: await generate({ algorithm: "p384" }), encoding: "ecdsa", data },
          { keyId: await generate({ algorithm: "ed25519" }), encoding: "eddsa", data },
        ];
        // Only keys of one scheme share a request.
        for (const size of [32, 48, 32, 48]) {
          const keyId = await generate({ algorithm: "p256" });
          inputs.push({ keyId, encoding: "ecdsa", data: randomBytes(size) });
        }
        const session = await client.openSession("dns", "test");
        await session.sign({ keyId: rsa, encoding: "pss", hash: "sha384", data: randomBytes(48) });
        await session.sign({ keyId: rsa, encoding: "pkcs1v15-opaque", data });
        await session.sign({ keyId: rsa, encoding: "raw", data: block });
        await session.decrypt({ keyId: rsa, padding: "none", ciphertext: block });
        await until("a request has several keys", async () => {
          await Promise.all([...inputs, ...inputs].map((input) => session.sign(input)));
          rounds++;
          return (await readHistory(cluster)).some((one) => "parts" in bodyOf(one));
        });
        await session.close();
      } finally {
        await client.close();
      }

      const exported = await cluster.thsm("audit", "export", cluster.path("export"));
      expect(exported.code, exported.text).to.equal(0);
      const members = join(cluster.dir, "auditor/cluster.toml");
      const { code, text } = await checkExport(members, cluster.path("export"));
      expect(code, text).to.equal(0);
      // Each key also has a test signature.
      const each = 2 * rounds + 1;
      expect(text).to.include(
        `${each} ed25519 signatures, ${4 * each} p256 signatures, ${each} p384 signatures, 5 rsa signatures`,
      );
    });
  },
);
