/** @module The first ceremony of docs/keys/ceremony.md, followed with Knot and BIND on a 3-of-5 cluster. */
import { expect } from "chai";
import { TestCluster } from "../../support/dev-cluster.js";
import { need, needs, slow } from "../../support/needs.js";
import { startServing } from "../../support/new-nodes.js";
import { bundlesOf, firstPlan, programs, withEachProgram } from "./each-program.js";
import { isInstalled, Site } from "./site.js";

describe(`key ceremonies with ${programs.join(" and ")}`, function () {
  this.timeout(900_000);
  let cluster: TestCluster;
  let site: Site;

  before(async () => {
    cluster = await TestCluster.start();
    site = await Site.start(cluster);
  });
  after(() => cluster?.close());

  // The tests below run all installed programs side by side.
  needs(need(isInstalled("BIND"), "bin/setup --with-bind")).note("with BIND");
  needs(slow, need(isInstalled("Knot 3.4"), "bin/setup --with-knot")).note("with Knot 3.4");

  it("produce, with an RSA KSK, a partial SKR that ends at the guard's look-ahead limit", async () => {
    await site.generateKsk("rsa", "rsasha256");
    await withEachProgram(
      site,
      "rsasha256",
      { ksk1: "rsa", "120d": "250d", "90d": "400d", P90D: "P400D" },
      async (zone) => {
        const { screens, signed } = await zone.holdCeremony(1, firstPlan, ["bob", "carol"]);
        expect(screens[0]).to.include("origin: dealt by client").and.include("has been WHOLE");
        // The key set of day 180 expires on day 201.
        expect(signed).to.include("18 of 26 key sets").and.include("the SKR is partial");
        expect(await bundlesOf(zone, 1)).to.have.length(18);
        expect(await zone.verify()).to.include("Algorithm: RSASHA256: KSKs: 1 active");
      },
    );
  });

  needs(slow).it("work with P-256 while two nodes are down", async () => {
    await site.generateKsk("p256", "ecdsap256sha256");
    const down = ["n1", "n4"];
    try {
      for (const node of down) await cluster.kill(node);
      // Three nodes can sign, but do not generate keys.
      const zsksInFiles = { "keystore: hsm": "", 'sk key-store "thsm"': "sk" };
      await withEachProgram(
        site,
        "ecdsap256sha256",
        { ksk1: "p256", ...zsksInFiles },
        async (zone) => {
          await zone.holdCeremony(1, firstPlan, ["alice", "carol"]);
          expect(await zone.verify()).to.include("Algorithm: ECDSAP256SHA256: KSKs: 1 active");
        },
      );
    } finally {
      for (const node of down) await startServing(cluster, node);
    }
  });
});
