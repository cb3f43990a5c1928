/** @module What a signer tells Knot after it has applied the other signer's keys. */
import { expect } from "chai";
import { follow } from "../../src/knot/follow.js";
import type { Survey } from "../../src/knot/signer.js";

describe("a signer that gets new keys while Knot does not serve the zone", () => {
  const keys = ["aa", "bb"].map((id) => ({ id, dnskey: id }));

  async function commandsWith(present: object[], refused = ""): Promise<string[]> {
    const commands: string[] = [];
    const survey = {
      state: { lists: new Map([["a.", { zone: "a.", since: 1, revision: 1, keys }]]) },
      copies: new Map([["a.", { zone: "a.", since: 2, revision: 1, keys }]]),
      served: new Map(),
      published: () => ({ versions: [], isAnswered: true }),
      kasp: { list: () => present, replace: () => true },
      control: {
        run: (command: string) =>
          commands.push(command) && command === refused
            ? Promise.reject(new Error("operation not supported"))
            : Promise.resolve("OK"),
      },
    };
    await follow(survey as unknown as Survey, "a.");
    return commands;
  }

  it("keeps the zone's journal, also if the operator has deleted a key", async () => {
    expect(await commandsWith(keys)).to.deep.equal(["zone-reload"]);
    expect(await commandsWith(keys.slice(1))).to.deep.equal(["zone-reload"]);
  });

  it("transfers the zone again if its database is lost", async () => {
    expect(await commandsWith([])).to.deep.equal(["zone-retransfer"]);
  });

  it("transfers the zone again if it has expired", async () => {
    expect(await commandsWith(keys, "zone-reload")).to.deep.equal([
      "zone-reload",
      "zone-retransfer",
    ]);
  });
});

describe("a signer that rebuilds its lost database from its own list", () => {
  const keys = ["ksk", "zsk", "retired"].map((id) => ({ id, dnskey: id }));
  const published = { serial: 1, keySigners: ["ksk"], zoneSigners: ["zsk"] };

  for (const limit of keys.keys()) {
    it(`restores every key, although it is killed after ${limit} of the imports`, async () => {
      const present: object[] = [];
      const round = (imports: number): Promise<boolean> => {
        const replace = (_: string, before: object[], wanted: object[]): boolean => {
          const missing = wanted.filter((key) => !before.includes(key));
          present.push(...missing.slice(0, imports));
          if (missing.length > imports) throw new Error("killed");
          return true;
        };
        const survey = {
          state: { lists: new Map([["a.", { zone: "a.", since: 1, revision: 1, keys }]]) },
          copies: new Map(),
          served: new Map(),
          published: () => ({ versions: [published], isAnswered: true }),
          kasp: { list: () => [...present], replace },
          control: { run: () => Promise.resolve("OK") },
        };
        return follow(survey as unknown as Survey, "a.");
      };
      expect(await round(limit).catch(String)).to.equal("Error: killed");
      await round(Infinity);
      expect(present).to.have.members(keys);
    });
  }
});
