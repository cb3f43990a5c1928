import { expect } from "chai";
import * as fc from "fast-check";
import { Disputes } from "../../src/client/changes/disputes.js";
import { envelopeWaitMs } from "../../src/client/changes/joint.js";
import { dealingMs } from "../../src/client/changes/share-delivery.js";

const nodes = ["n1", "n2", "n3", "n4", "n5"];

describe("the choice of nodes after failed joint dealings", () => {
  it("prefers dealers that are on neither side of a complaint", () => {
    const disputes = new Disputes();
    disputes.addComplaint("n1", ["n2"]);
    expect(disputes.choose(nodes, 3)).to.deep.equal(["n3", "n4", "n5"]);
  });

  it("stops waiting for a slow node's backup envelope early enough to leave time for the test signature", () => {
    const stepMs = 20_000;
    const waitMs = envelopeWaitMs({ time: new Date(0).toISOString() }, stepMs, stepMs);
    expect(waitMs).to.be.within(1000, dealingMs(stepMs) - stepMs - 5000);
  });

  it("leaves out one faulty node, and no other, by the third attempt", async () => {
    const move = fc.record({ isComplainant: fc.boolean(), others: fc.shuffledSubarray(nodes) });
    await fc.assert(
      fc.property(fc.constantFrom(...nodes), fc.tuple(move, move), (faulty, moves) => {
        const disputes = new Disputes();
        for (const { isComplainant, others } of moves) {
          const { suspects } = disputes;
          if (suspects.includes(faulty)) break;
          const present = others.filter((node) => !suspects.includes(node));
          if (isComplainant) disputes.addComplaint(faulty, present);
          else disputes.addComplaint(present[0] ?? faulty, [faulty]);
          expect(disputes.suspects).to.have.length(1);
        }
        expect(disputes.suspects).to.deep.equal([faulty]);
        expect(disputes.choose(nodes, 4)).not.to.include(faulty);
      }),
    );
  });
});
