/** @module The product end to end: real nodes, the daemon and Knot, once for each algorithm. `npm test` only signs. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import type { HsmClient, KeyInfo } from "../src/client/index.js";
import type { ZoneReport } from "../src/audit.js";
import { writeTldZone } from "../tools/bench/tld-zone.js";
import { eventually } from "./support/eventually.js";
import { TestCluster } from "./support/dev-cluster.js";
import { Knot, zone } from "./support/knot.js";
import { AdminConsole } from "./support/console.js";
import { gate, needs, slow } from "./support/needs.js";
import { procedure } from "./support/steps.js";

const algorithms = [
  { name: "rsa", number: "8", algorithm: "rsasha256", size: 2048 },
  { name: "ed25519", number: "15", algorithm: "ed25519", size: 256 },
  { name: "p256", number: "13", algorithm: "ecdsap256sha256", size: 256 },
];
const writeZone = (file: string): Promise<void> => writeTldZone(file, zone, 10);

describe("a cluster behind Knot", function () {
  this.timeout(300_000);
  let cluster: TestCluster;
  let client: HsmClient;

  before(async () => {
    cluster = await TestCluster.start();
    client = await cluster.client();
  });
  after(async () => {
    await client.close();
    await cluster.close();
  });

  const signedZone = (): string => cluster.path("k", "out", `${zone}.zone`);
  const dnskeys = (): string[] =>
    readFileSync(signedZone(), "utf8").match(/(?<=\sDNSKEY\s+)25[67] 3 \d+ \S+/g) ?? [];
  const keysOf = async (algorithm: string): Promise<KeyInfo[]> =>
    (await client.keys("dns")).filter((key) => key.algorithm === algorithm);

  /** Moves the keys to n1 to n4, with the approval of three node administrators. */
  async function redeal(keys: readonly KeyInfo[], reason: string): Promise<void> {
    const nodes = ["n1", "n2", "n3", "n4"];
    const approve = async (node: string): Promise<void> => {
      const console = await AdminConsole.open(join(cluster.dir, "nodes", node, "node.toml"));
      const requests = await eventually(`the requests on ${node}`, async () => {
        const shown = (await console.state()).redeals.filter((one) => one.reason === reason);
        return shown.length === keys.length ? shown : undefined;
      });
      for (const { hash } of requests) await console.submit(hash, "approve");
    };
    const wishes = keys.map(({ keyId }) => ({ keyId, nodes }));
    const [results] = await Promise.all([
      client.redealKeys({ wishes, reason, timeoutMs: 120_000 }),
      ...nodes.slice(0, 3).map(approve),
    ]);
    expect(results.map(({ failure }) => failure)).to.deep.equal([undefined, undefined]);
    for (const result of results) expect(result.nodes).to.deep.equal(nodes);
  }

  for (const { name, number, algorithm, size } of algorithms) {
    needs(name === "ed25519" && gate).describe(`with ${name}`, () => {
      const step = procedure();
      let knot: Knot;
      let signatures: number;
      after(() => knot?.stop());

      async function signAgain(): Promise<number> {
        await knot.beginSigning();
        return await knot.finishSigning();
      }

      async function expectCleanAudit(): Promise<void> {
        const report = await cluster.thsmJson<ZoneReport>("audit", "zone", signedZone());
        expect(report).to.deep.include({ rrsigs: signatures, matched: signatures, findings: [] });
      }

      step("signs a zone, and has every signature in the audit log", async () => {
        const options = { algorithm, kskSize: size, zskSize: size, delegations: 10, writeZone };
        knot = await Knot.create(cluster, options);
        knot.start();
        signatures = await knot.finishSigning();
        expect(signatures).to.be.above(4);
        expect(dnskeys().map((key) => key.split(" ")[2])).to.deep.equal([number, number]);
        await expectCleanAudit();
      });

      // In the gate, system/keys/refresh.test.ts and redeal.test.ts do this with a shorter RSA key.
      needs(name === "rsa" ? slow : gate).using(step)(
        "signs after a refresh and a redeal, and passes the audit",
        async () => {
          const [published, keys] = [dnskeys(), await keysOf(name)];
          const results = await client.refreshKeys({ keyIds: keys.map(({ keyId }) => keyId) });
          expect(results.map(({ failure }) => failure)).to.deep.equal([undefined, undefined]);
          expect(await signAgain()).to.equal(signatures);
          await redeal(keys, `move the ${name} keys`);
          expect(await signAgain()).to.equal(signatures);
          expect(dnskeys()).to.deep.equal(published);
          expect((await keysOf(name)).map((key) => key.epoch)).to.deep.equal([2, 2]);

          await expectCleanAudit();
          const { code, text } = await cluster.thsm("audit", "verify");
          expect(code, text).to.equal(0);
          expect(text).to.match(/^0 findings/m);
        },
      );
    });
  }
});
