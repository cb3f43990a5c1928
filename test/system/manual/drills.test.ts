/** @module The drills of docs/repair/drills.md, pasted into a shell one after the other, as their reader does it. */
import { expect } from "chai";
import { pasteSections, sectionsOf } from "./pasted-page.js";

const sections = sectionsOf("docs/repair/drills.md");
// If the page's format changes, the drills must not silently go untested.
expect(sections.filter(({ script }) => script !== "")).to.have.length.at.least(9);

describe("the drills of the manual", function () {
  this.timeout(600_000);
  pasteSections({
    sections,
    cleanUp: "thsm dev down --dir drill",
    check({ script }, output) {
      if (/^replace n/m.test(script)) expect(output).to.include("The change is complete.");
      if (script.includes("\nsame_key\n")) expect(output).to.match(/^SIGNING WORKS;/m);
    },
  });
});
