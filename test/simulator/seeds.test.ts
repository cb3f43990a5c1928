import { expect } from "chai";
import { gate, needs } from "../support/needs.js";
import { runsAll } from "../support/slow.js";
import { allSeedsOf, limitMsFor } from "./batches.js";
import { Dice } from "./dice.js";
import { drawSeed, familyNames, isOf } from "./families.js";
import { passing } from "./passing.js";

describe("the cluster simulator's random seeds", () => {
  it("mostly select the settings of a real installation, and cover every kind of simulation", () => {
    const dice = new Dice(1);
    const drawn = Array.from({ length: 1000 }, () => drawSeed(dice));
    for (const seeds of [allSeedsOf("gate"), allSeedsOf("all"), allSeedsOf("long"), drawn]) {
      expect(seeds.filter((one) => isOf("installed", one)).length).to.be.above(seeds.length / 2);
      expect(familyNames.filter((family) => !seeds.some((one) => isOf(family, one)))).to.deep.equal(
        [],
      );
    }
  });

  needs(gate)
    .it("give the same run each time", async () => {
      const words = runsAll
        ? ["1", "5", "--also", "1000001,1000003,3000001,4000050"]
        : ["1", "--also", "4000050"];
      const [one, again] = await Promise.all([passing(words), passing(words)]);
      expect(one.reached).to.include.keys("generated");
      expect(again).to.deep.equal(one);
    })
    .timeout(limitMsFor(18));
});
