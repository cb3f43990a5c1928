/** @module Which process ever has a key that is dealt anew: one that has no other key, and ends with it. */
import { expect } from "chai";
import { ReleasedShares } from "../../src/client/redeal/released-shares.js";
import { Redealer } from "../../src/client/dealer/redealer.js";
import { silentLogger } from "../../src/base/log.js";
import { serializeKeyShare } from "../../src/scheme/index.js";
import { ShoupKey } from "../../src/scheme/rsa/shoup.js";
import type { EncryptedShare } from "../../src/streams/wire/deals.js";
import { encryptShare } from "../../src/streams/wire/sealing.js";
import { failure } from "../support/errors.js";
import { testKey } from "../support/keys.js";

const dealt = testKey(1024);
const { record } = new ShoupKey(dealt.group);
const key = "0".repeat(32);

describe("shares that nodes release for a redeal", function () {
  this.timeout(60_000);
  const { signal } = new AbortController();
  let relay: Redealer;
  let shares: ReleasedShares;
  let sealingKey: string;

  before(async () => {
    relay = new Redealer();
    sealingKey = await relay.listen(key, signal);
    shares = new ReleasedShares({ key, record, relay, log: silentLogger, signal });
  });
  after(() => {
    shares.end();
    relay.end();
  });

  async function give(party: number, secretOf = party): Promise<EncryptedShare> {
    const share = dealt.shares[secretOf - 1];
    if (share === undefined) throw new TypeError(`no party ${secretOf}`);
    const about = { key, epoch: 0, client: "alice", proposal: "a".repeat(64) };
    const to = { ...about, node: `n${party}`, party, sealingKey };
    return await encryptShare(to, serializeKeyShare(share, dealt.group));
  }

  it("reconstruct the key in a separate process once k of them are valid", async () => {
    shares.add(await give(1, 2));
    expect(await shares.quorum()).to.deep.equal([]);
    shares.add(await give(2));
    expect(await shares.quorum()).to.deep.equal([]);
    await failure(() => shares.dealer, "ERR_KEY_ABANDONED");
    // A second one of the same node is not asked for.
    shares.add(await give(1));
    expect(await shares.quorum()).to.deep.equal([]);
    shares.add(await give(3));
    expect(await shares.quorum()).to.deep.equal(["n2", "n3"]);
    const { dealer } = shares;
    const next = await dealer.redeal(key, 4, 3, signal);
    expect(next).to.include({ parties: 4, threshold: 3 });
    expect(next.numbers["modulus"]).to.deep.equal(record.numbers["modulus"]);
    shares.end();
    await failure(() => dealer.redeal(key, 4, 3, signal), "ERR_KEY_ABANDONED");
  });

  it("leave no key material in the relay process that waits for other keys", async () => {
    expect(relay.isAlive).to.equal(true);
    const error = await failure(() => relay.redeal(key, 3, 2, signal), "ERR_INTERNAL");
    expect(error.message).to.match(/received no shares or backup parts/);
  });
});
