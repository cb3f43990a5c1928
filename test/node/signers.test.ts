import { expect } from "chai";
import { Signers, type KeyMaterial } from "../../src/node/vault/signers.js";
import { serializeKeyShare, ShoupKey } from "../../src/scheme/index.js";
import { testKey } from "../support/keys.js";
import { holdSecret } from "../../src/base/native/secrets.js";

describe("a signing thread", () => {
  it("caches a thousand keys that sign in turn, and bounds its cache", async () => {
    const { group, shares } = testKey(1024);
    const [first] = shares;
    if (first === undefined) throw new Error("no share");
    const bytes = serializeKeyShare(first, group);
    const share = holdSecret(bytes);
    const material: KeyMaterial = { record: new ShoupKey(group).record, share, roundTags: false };
    const signers = new Signers();
    const attempt = { request: "", parties: [1] };
    const task = { type: "sign", encodedMessages: [], first: 0, attempt, rounds: [] } as const;
    const meet = async (from: number, to: number): Promise<void> => {
      for (let handle = from; handle < to; handle++)
        await signers.run({ ...task, handle, material });
    };
    await meet(0, 1000);
    expect(await signers.run({ ...task, handle: 0 })).to.have.property("shares");
    await meet(1000, 1100);
    expect(await signers.run({ ...task, handle: 0 })).to.have.property("shares");
    expect(await signers.run({ ...task, handle: 1 })).to.equal(undefined);
  });
});
