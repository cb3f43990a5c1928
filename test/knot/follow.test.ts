/** @module What a signer tells Knot after it has applied the other signer's keys. */
import { expect } from "chai";
import { follow } from "../../src/knot/follow.js";
import type { Survey } from "../../src/knot/signer.js";

describe("a signer that gets new keys while Knot does not serve the zone", () => {
  async function commandsWith(sourceSerial: number | undefined, refused = ""): Promise<string[]> {
    const commands: string[] = [];
    const survey = {
      state: { lists: new Map() },
      copies: new Map([["a.", { zone: "a.", since: 2, revision: 1, keys: [] }]]),
      served: new Map(),
      published: () => ({ versions: [], isAnswered: true }),
      kasp: { list: () => [], replace: () => true, sourceSerial: () => sourceSerial },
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
    expect(await commandsWith(7)).to.deep.equal(["zone-reload"]);
  });

  it("transfers the zone again if its database is lost, or if the zone has expired", async () => {
    expect(await commandsWith(undefined)).to.deep.equal(["zone-retransfer"]);
    expect(await commandsWith(7, "zone-reload")).to.deep.equal(["zone-reload", "zone-retransfer"]);
  });
});
