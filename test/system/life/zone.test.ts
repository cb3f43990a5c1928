/** @module A zone stays valid for as long as a quorum of nodes runs. A validating resolver is the only judge. */
import { expect } from "chai";
import { Machines } from "../../support/joined-cluster.js";
import { need, needs, slow } from "../../support/needs.js";
import { isInstalled, type Algorithm, type Program } from "../ceremony/site.js";
import { install, loseAllSpares, loseTwoNodes } from "./cluster.js";
import { LivingZone } from "./living-zone.js";
import { realTime, skippingTime } from "./policies.js";

describe("a zone on three NATS servers and five nodes", function () {
  this.timeout(600_000);
  let machines: Machines;

  beforeEach(() => install((machines = new Machines())));
  afterEach(() => machines.root.close());

  async function survive(
    failure: (machines: Machines) => Promise<void>,
    program: Program,
    algorithm: Algorithm,
    timers = skippingTime,
  ): Promise<void> {
    const zone = await LivingZone.start(machines.root, program, algorithm, timers);
    await zone.during(failure(machines));
    await zone.liveThroughRollovers();
  }

  describe("while two nodes, a NATS server, the auditor and the workstation are down", () => {
    it("validates while Knot rolls its P-256 keys and restarts", () =>
      survive(loseAllSpares, "Knot", "ecdsap256sha256"));

    needs(slow).it("validates while Knot rolls its RSA keys and restarts", () =>
      survive(loseAllSpares, "Knot", "rsasha256"),
    );

    needs(slow).it("validates on real clocks, with key and signature lifetimes of minutes", () =>
      survive(loseAllSpares, "Knot", "ecdsap256sha256", realTime),
    );
  });

  needs(slow, need(isInstalled("BIND"), "bin/setup --with-bind")).describe(
    "while two nodes are down",
    () => {
      it("validates while BIND rolls its P-256 keys and restarts", () =>
        survive(loseTwoNodes, "BIND", "ecdsap256sha256"));

      it("validates while BIND rolls its RSA keys and restarts", () =>
        survive(loseTwoNodes, "BIND", "rsasha256"));
    },
  );

  needs(slow).it(
    "has its signatures expire while three nodes are down, and the resolver reports the failure",
    async () => {
      const zone = await LivingZone.start(machines.root, "Knot", "ecdsap256sha256", skippingTime);
      await zone.during(Promise.all([loseTwoNodes(machines), machines.crash("n2")]));
      const verdict = await zone.liveThroughRollovers().then(() => "valid", String);
      expect(verdict).to.match(
        /a bogus or missing answer[^]*validation failure.*signature expired/,
      );
    },
  );
});
