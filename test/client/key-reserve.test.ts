/** @module Which of a client's events may use the reserve of THSM_KEY. */
import { expect } from "chai";
import { claimOf, claims, type Claim } from "../../src/client/changes/key-reserve.js";
import { isKeyEventType, isStep, keyEventTypes } from "../../src/streams/wire/keys.js";

function claimFor(event: object, state = "active", requires: string[] = []): Claim | undefined {
  const keys = { record: () => ({ state, dealing: { requires } }) };
  return claimOf({ key: "0".repeat(32), ...event } as never, keys as never);
}

describe("the reserve of THSM_KEY", () => {
  it("lets every change that has begun finish or be cancelled", () => {
    for (const type of Object.keys(keyEventTypes).filter(isKeyEventType)) {
      if (type !== "proposed" && isStep({ type }, "deal", "back-up", "activate", "cancel"))
        expect(claimFor({ type }), type).to.equal(undefined);
    }
    expect(claimFor({ type: "joint-proposed", redeal: "approved" })).to.equal(undefined);
    for (const type of ["joint-proposed", "undestroyable", "bound"])
      expect(claimFor({ type }, "proposed"), type).to.equal(undefined);
  });

  it("takes only the first refresh after a guard", () => {
    const refresh = { type: "joint-proposed", guard: "id" };
    expect(claimFor(refresh)).to.equal(claims.rescue);
    expect(claimFor(refresh, "active", ["guard"])).to.equal(claims.dealing);
    expect(claimFor({ type: "joint-proposed" })).to.equal(claims.dealing);
  });

  it("takes a restore, but not its rehearsal", () => {
    const restore = { type: "redeal-wished", restores: "hash" };
    for (const reason of ["a rehearsal", "a rehearsal: yearly", "locks 0123abcd; a rehearsal"])
      expect(claimFor({ ...restore, reason }), reason).to.equal(claims.rehearsal);
    expect(claimFor({ ...restore, reason: "a rehearsal failed" })).to.equal(claims.rescue);
    expect(claimFor({ type: "reshare-proposed", reason: "a rehearsal" })).to.equal(claims.rescue);
  });
});
