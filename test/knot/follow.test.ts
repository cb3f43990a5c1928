/** @module What a signer tells Knot after it has applied the other signer's keys. */
import { expect } from "chai";
import { follow } from "../../src/knot/follow.js";
import type { Survey } from "../../src/knot/signer.js";

describe("a signer that gets new keys while Knot does not serve the zone", () => {
  async function commandsWith(changes: object = {}): Promise<string[]> {
    const { signed, offered, present, refused } = {
      signed: 7,
      offered: 8,
      present: [{}],
      refused: "",
      ...changes,
    };
    const commands: string[] = [];
    const survey = {
      state: { lists: new Map() },
      copies: new Map([["a.", { zone: "a.", since: 2, revision: 1, keys: [] }]]),
      served: new Map(),
      sourceSerials: new Map([["a.", offered]]),
      published: () => ({ versions: [], isAnswered: true }),
      kasp: { list: () => present, replace: () => true, sourceSerial: () => signed },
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

  it("keeps the zone's journal", async () => {
    expect(await commandsWith()).to.deep.equal(["zone-reload"]);
    expect(await commandsWith({ offered: 7 })).to.deep.equal(["zone-reload"]);
  });

  it("transfers the zone again if the stored serial may not be the source's", async () => {
    for (const one of [
      { present: [] },
      { signed: undefined },
      { signed: 9 },
      { offered: undefined },
    ])
      expect(await commandsWith(one), Object.entries(one).join()).to.deep.equal([
        "zone-retransfer",
      ]);
  });

  it("transfers the zone again if it has expired", async () => {
    expect(await commandsWith({ refused: "zone-reload" })).to.deep.equal([
      "zone-reload",
      "zone-retransfer",
    ]);
  });
});
