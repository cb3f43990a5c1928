/** @module Runs docs/start/tutorial.md, and checks the output that it tells its reader to expect. */
import { expect } from "chai";
import { pasteSections, sectionsOf } from "./pasted-page.js";
import { natsServers } from "../../support/nats-servers.js";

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
  "Archive the audit log": [/^wrote .*; its receipt is on THSM_KEY$/m],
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
