/** @module P-256 and Ed25519 keys: OpenSSL verifies what `thsm` signs, and signing goes on while shares change. */
import { expect } from "chai";
import { randomBytes } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import type { HsmClient, KeyInfo } from "../../src/client/index.js";
import { TestCluster } from "../e2e/cluster.js";
import { Knot, zone } from "../e2e/knot.js";
import { approveAll } from "./new-nodes.js";
import { signText } from "./sign-text.js";
import { until } from "../support/until.js";
import { auditAndClose } from "./final-audit.js";
import { smallZone } from "./small-zone.js";
import { fixture } from "../support/steps.js";

interface Listed {
  readonly keyId: string;
  readonly algorithm: string;
  readonly label: string;
}

describe("elliptic keys on a cluster", function () {
  this.timeout(300_000);
  let cluster: TestCluster;

  before(async () => {
    cluster = await TestCluster.start();
  });
  after("leaves a clean history", () => auditAndClose(cluster));

  describe("thsm", () => {
    for (const [called, algorithm, verify] of [
      ["15", "ed25519", ["pkeyutl", "-verify", "-rawin", "-pubin", "-inkey", "PEM", "-sigfile"]],
      ["ECDSAP256SHA256", "p256", ["dgst", "-sha256", "-verify", "PEM", "-signature"]],
    ] as const) {
      it(`makes a key called ${called}, and OpenSSL verifies what it signs`, async () => {
        const data = cluster.path("data");
        const [pem, signature] = [`${data}.pem`, `${data}.sig`];
        const made = ["--algorithm", called, "--label", algorithm];
        const { keyId } = await cluster.thsmJson<Listed>("key", "generate", ...made);
        const keys = await cluster.thsmJson<Listed[]>("key", "list");
        expect(keys.find((key) => key.keyId === keyId)).to.deep.include({
          algorithm,
          label: algorithm,
        });
        writeFileSync(pem, (await cluster.thsm("key", "show", algorithm, "--pem")).stdout);
        // As long as what an Ed25519 key signs may be.
        writeFileSync(data, randomBytes(24 * 1024));
        const signed = await cluster.thsm("sign", "--key", algorithm, "-o", signature, data);
        expect(signed.code, signed.text).to.equal(0);
        const command = verify.map((one) => (one === "PEM" ? pem : one));
        const input = algorithm === "ed25519" ? ["-in", data] : [data];
        const checked = await cluster.run("openssl", ...command, signature, ...input);
        expect(checked.code, checked.text).to.equal(0);
        const text = readFileSync(signature).toString("base64");
        const explained = await cluster.thsm("audit", "explain", text);
        expect(explained.code, explained.text).to.equal(0);
      });
    }

    it("Knot signs with a key that keeps to its zone, and nobody gets anything else signed", async () => {
      const named = ["--label", "kept", "--algorithm", "15", "--zone", zone.toUpperCase()];
      const made = await cluster.thsm("key", "generate", ...named);
      expect(made.code, made.text).to.equal(0);
      expect(made.text).to.not.contain("did not confirm that they enforce the key's zone");
      const shown = await cluster.thsm("key", "show", "kept");
      expect(shown.text).to.match(new RegExp(`^zone +${zone}\\.$`, "m"));
      const client = await cluster.client();
      const key = (await client.keys("dns")).find(({ label }) => label === "kept");
      await client.close();
      if (key === undefined) throw new Error("no key");
      const policy = "algorithm: ed25519";
      const knot = await Knot.create(cluster, { ...smallZone(4), policy, key });
      knot.start();
      expect(await knot.finishSigning()).to.be.above(4);
      await knot.stop();
      writeFileSync(cluster.path("data"), "a text");
      const refused = await cluster.thsm("sign", "--key", "kept", cluster.path("data"));
      const why = `the key signs only RRsets of ${zone}., and this is not an RRset`;
      expect([refused.code, refused.text.includes(why)], refused.text).to.deep.equal([2, true]);
    });
  });

  describe("New shares", () => {
    let client: HsmClient;
    before(async () => {
      client = await cluster.client();
    });
    after(() => client.close());

    /**
     * Signs with the key, four at once, for as long as `work` takes and then some. Once new shares are active, nodes
     * idle for seconds before they erase the old ones. The signers slow down then, or they would flood the history.
     */
    async function signMeanwhile(
      key: KeyInfo,
      work: (onProgress: (progress: { step: string }) => void) => Promise<void>,
    ): Promise<void> {
      const session = await client.openSession("dns", "meanwhile");
      const ending = new AbortController();
      let [texts, signed, isSettling] = [0, 0, false];
      const sign = async (): Promise<void> => {
        while (!ending.signal.aborted) {
          await signText(session, key, `text ${++texts}`);
          signed += 1;
          await sleep(isSettling ? 1000 : 150);
        }
      };
      const signing = Promise.all(Array.from({ length: 4 }, sign));
      // Whoever fails is heard of in the end.
      signing.catch(() => undefined);
      try {
        await work(({ step }) => (isSettling = step === "active"));
        isSettling = false;
        const before = signed;
        await until("it signs on", () => signed > before + 20);
      } finally {
        ending.abort();
        await signing;
        await session.close();
      }
    }

    async function refreshEd25519(): Promise<void> {
      const wish = { token: "dns", label: "refreshed", algorithm: "ed25519" } as const;
      const key = await client.generateKey(wish);
      await signMeanwhile(key, async (onProgress) => {
        for (let epoch = 1; epoch <= 3; epoch++) {
          const [result] = await client.refreshKeys({ keyIds: [key.keyId], onProgress });
          expect(result).to.deep.equal({ keyId: key.keyId, epoch, pending: [], unconfirmed: [] });
        }
      });
    }

    async function redealP256(): Promise<void> {
      const key = await client.generateKey({ token: "dns", label: "redealt", algorithm: "p256" });
      const approving = new AbortController();
      const approvals = approveAll(cluster, key.parties, approving.signal);
      await signMeanwhile(key, async (onProgress) => {
        for (const nodes of [["n2", "n3", "n4", "n5"], key.parties]) {
          const wishes = [{ keyId: key.keyId, nodes, threshold: 3 }];
          const wish = { wishes, reason: nodes.join(), timeoutMs: 120_000, onProgress };
          const [result] = await client.redealKeys(wish);
          expect(result).to.deep.include({ nodes, pending: [] });
        }
      }).finally(() => approving.abort());
      await approvals;
    }

    // Both spend most of their time waiting for the nodes, so they run side by side.
    const outcomes = fixture(() => Promise.allSettled([refreshEd25519(), redealP256()]));

    it("of an Ed25519 key come while it signs, again and again", async () => {
      const [outcome] = await outcomes();
      if (outcome.status === "rejected") throw outcome.reason;
    });

    it("of a P-256 key come while it signs, when it is dealt anew", async () => {
      const [, outcome] = await outcomes();
      if (outcome.status === "rejected") throw outcome.reason;
    });
  });
});
