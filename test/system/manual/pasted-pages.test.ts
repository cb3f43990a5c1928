/** @module Pastes the tutorial and the drills into a shell, as their reader does, and checks the output that they promise. */
import { expect } from "chai";
import { natsServers } from "../../support/nats-servers.js";
import { needs, slow } from "../../support/needs.js";
import { pasteSections, sectionsOf } from "./pasted-page.js";

const expected: Readonly<Record<string, readonly RegExp[]>> = {
  "Start a development cluster": [],
  "Generate a key": [/^example\.com\. DS \d+ 13 2 [0-9A-F]{64}$/m],
  "Configure Knot": [],
  "Sign the zone": [/^Zone fully signed:/m],
  "Lose a node": [
    /^SIGNING WORKS; nodes: 3 of 4 work, none may fail, away: n1;/m,
    /^Zone fully signed:/m,
  ],
  "Verify the audit log": [
    /\(knotd\[\d+\]\) "csk" .* signed by n2,n3,n4 /,
    /^0 findings,/m,
    /^8 RRSIGs: 8 are recorded, 0 findings$/m,
  ],
  "Clean up": [],
};

const sections = sectionsOf("docs/start/tutorial.md").filter(({ script }) => script !== "");
expect(sections.map(({ title }) => title)).to.deep.equal(Object.keys(expected));

describe("the tutorial", function () {
  this.timeout(600_000);
  pasteSections({
    sections,
    // After bin/setup, the reader has Debian's server.
    environment: { THSM_NATS_SERVER: natsServers[0] },
    cleanUp: `cd tutorial || exit
PATH=$PATH:/usr/sbin knotc -c knot.conf stop
thsm dev down --dir cluster`,
    check({ title }, output) {
      for (const pattern of expected[title] ?? []) expect(output).to.match(pattern);
    },
  });
});

const drills = sectionsOf("docs/repair/drills.md");
// If the page's format changes, the drills must not silently go untested.
expect(drills.filter(({ script }) => script !== "")).to.have.length.at.least(9);

needs(slow).describe("the drills of the manual", function () {
  this.timeout(600_000);
  pasteSections({
    sections: drills,
    cleanUp: "thsm dev down --dir drill",
    check({ script }, output) {
      if (/^replace n/m.test(script)) expect(output).to.include("The change is complete.");
      if (script.includes("\nsame_key\n")) expect(output).to.match(/^SIGNING WORKS;/m);
    },
  });
});
