/** @module Which signer takes a zone that no secondary serves. The system test signers/catalog has the parent's answers. */
import { expect } from "chai";
import { judgeAdditions } from "../../src/knot/additions.js";
import type { Zone } from "../../src/knot/setup.js";
import type { Survey } from "../../src/knot/signer.js";

describe("a zone that no secondary serves", () => {
  /** Whether the signer asks the parent, which is the step before it takes the zone. */
  async function asks(
    roles: string[],
    { parity = 0, hasPeer = true, claims = [] as string[], isFed = false } = {},
  ): Promise<boolean> {
    const survey = {
      setup: { parity, pair: { peerZone: "peer" } },
      state: { isActive: true, claims: new Set(claims), lists: new Map() },
      copies: new Map(),
      served: new Set(claims),
      sourceSerials: new Set(hasPeer ? ["peer"] : []),
      published: () => ({ isAnswered: true, versions: [] }),
    } as unknown as Survey;
    const zone = { name: "a.", isFed, policy: { parents: [] } } as unknown as Zone;
    return (await judgeAdditions(survey, [zone], new Set(roles))).has("a.");
  }

  it("goes to only one of two signers that have both taken over an empty catalog", async () => {
    expect([
      await asks([]),
      await asks([], { parity: 1 }),
      await asks([], { parity: 1, hasPeer: false }),
    ]).to.deep.equal([true, false, true]);
  });

  it("goes to the signer that the secondaries follow", async () => {
    expect([await asks(["standby"]), await asks(["active"], { parity: 1 })]).to.deep.equal([
      false,
      true,
    ]);
  });

  it("is compared with its parent again when it returns to the same signer", async () => {
    expect([
      await asks(["active"], { claims: ["a."] }),
      await asks(["active"], { claims: ["a."], isFed: true }),
    ]).to.deep.equal([true, false]);
  });
});
