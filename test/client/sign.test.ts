/** @module A request that cannot be sent. */
import { expect } from "chai";
import { signRequest, type SignContext } from "../../src/client/signing/sign.js";
import type { Work } from "../../src/client/signing/work.js";
import { QuorumError } from "../../src/base/errors.js";
import { dealFrostKey } from "../../src/scheme/frost/frost.js";
import { openKey } from "../../src/scheme/index.js";

describe("the client's request for a signature", () => {
  it("fails at once if fewer nodes have a share than a round needs", () => {
    const dealing = { parties: ["n1", "n2", "n3", "n4", "n5"], holders: [1, 2] };
    const work = { key: openKey(dealFrostKey(5, 3).record), record: { state: "active", dealing } };
    const health = {
      rank: (nodes: string[]) => nodes,
      disputes: { recent: [] },
      isAlive: () => true,
      isReady: () => true,
    };
    const bus = { health, book: { isCulprit: () => false } };
    const context = { bus, signal: new AbortController().signal } as unknown as SignContext;
    expect(() => signRequest(context, [work as unknown as Work])).to.throw(
      QuorumError,
      "only 2 nodes have a share",
    );
  });
});
