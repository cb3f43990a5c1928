/** @module When the active signer lets Knot generate keys. */
import { expect } from "chai";
import { KnotSettings } from "../../src/knot/settings.js";
import { Roles } from "../../src/knot/roles.js";
import { setupIn } from "../../src/knot/setup.js";
import type { Signer } from "../../src/knot/signer.js";

const reference = `zone.domain = even.signer.invalid.
zone[even.signer.invalid.].file = /var/lib/knot/thsm/keys.zone
zone[even.signer.invalid.].notify = peer
zone.domain = odd.signer.invalid.
zone[odd.signer.invalid.].master = peer
server.automatic-acl = on
remotes[secondaries].remote = secondary
submission[parent].parent = parent
policy[p].comment = thsm-automatic
policy[p].manual = on
policy[p].delete-delay = 86400
policy[p].ksk-submission = parent
zone.domain = a.
zone[a.].dnssec-signing = on
zone[a.].dnssec-policy = p
zone[a.].serial-modulo = 0/2
zone[a.].journal-content = all
zone[a.].master = source
`;

const idle = { configure: () => Promise.resolve(), raiseSerials: () => Promise.resolve() };

describe("the active signer of a pair", () => {
  /** No secondary has the zone, so only the parent may know its keys. */
  async function rollsWith(keys: object[], settings: string = ""): Promise<boolean> {
    const changes: string[] = [];
    const survey = {
      setup: setupIn(KnotSettings.running(reference + settings)),
      state: { claims: new Map([["a.", 2]]), lists: new Map(), save: () => Promise.resolve() },
      served: new Map([["a.", { serial: 2 }]]),
      published: () => ({ versions: [], silent: [], isAnswered: true }),
      copies: new Map(),
      sourceSerials: new Map(),
      problems: [],
      kasp: { list: () => keys },
      control: { attempt: () => "" },
      transactions: {
        ...idle,
        configure: async (all: string[][]) => changes.push(...all.map(String)),
      },
    };
    const signer = {
      socket: "",
      survey: () => survey,
      send: () => undefined,
      repeatLostReload: () => undefined,
    };
    await new Roles(signer as unknown as Signer).round();
    return changes.includes("conf-set,policy[p].manual,off");
  }
  const keys = [{ dnskey: "", active: 1 }];

  it("lets Knot roll a zone's keys, but not replace those that its database has lost", async () => {
    expect(await rollsWith(keys)).to.equal(true);
    expect(await rollsWith([])).to.equal(false);
  });

  it("resumes its latest takeover after a restore, so that the standby accepts its lists", async () => {
    const state = { claims: new Map([["a.", 2]]), lists: new Map(), save: () => Promise.resolve() };
    const survey = {
      setup: setupIn(KnotSettings.running(reference)),
      state,
      served: new Map([["a.", { serial: 3_000_010 }]]),
      published: () => ({ versions: [], silent: [], isAnswered: true }),
      copies: new Map([["a.", { since: 3_000_004 }]]),
      sourceSerials: new Map(),
      problems: [],
      kasp: { list: () => keys },
      control: { attempt: () => "" },
      transactions: idle,
    };
    const signer = { socket: "", survey: () => survey, send: () => undefined };
    await new Roles(signer as unknown as Signer).round();
    expect(state.lists.get("a.").since).to.equal(3_000_004);
  });

  it("names a lost state.json and the takeover, if the secondaries still serve its serials", async () => {
    const causeWith = async (serial: number): Promise<unknown> => {
      const version = { serial, keys: [], zoneSigners: [], keySigners: [] };
      const survey = {
        setup: setupIn(KnotSettings.running(reference)),
        state: {
          claims: new Map(),
          lists: new Map([["a.", { since: 2, keys }]]),
          save: () => Promise.resolve(),
        },
        served: new Map([["a.", version]]),
        published: () => ({ versions: [version], silent: [], isAnswered: true }),
        copies: new Map(),
        sourceSerials: new Map(),
        problems: [],
        transactions: idle,
      };
      const signer = { socket: "", survey: () => survey, send: () => undefined };
      const { problems } = await new Roles(signer as unknown as Signer).round();
      return problems.find(({ zone }) => zone === "a.")?.cause;
    };
    expect([await causeWith(4), await causeWith(5)]).to.deep.equal(["state-lost", "no-news"]);
  });

  it("keeps the policy manual while a zone whose keys it does not check may use it", async () => {
    const outside = "zone.domain = b.\nzone[b.].dnssec-signing = on\nzone[b.].dnssec-policy = p";
    expect(await rollsWith(keys, outside)).to.equal(false);
    expect(await rollsWith(keys, "zone.domain = c.\nzone[c.].catalog-role = interpret")).to.equal(
      false,
    );
  });
});
