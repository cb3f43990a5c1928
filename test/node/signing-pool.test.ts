import { createHash } from "node:crypto";
import { expect } from "chai";
import { HsmError } from "../../src/base/errors.js";
import { SigningPool, type PoolKey, type ShareJob } from "../../src/node/vault/signing-pool.js";
import { p256 } from "../../src/scheme/ecdsa/curves.js";
import { prssOn } from "../../src/scheme/ecdsa/prss.js";
import {
  encodeMessage,
  openKey,
  serializeKeyShare,
  ShareSigner,
  ShoupKey,
} from "../../src/scheme/index.js";
import { testKey } from "../support/keys.js";
import { rejection } from "../support/errors.js";
import { replacements } from "../support/replace.js";

const dealt = testKey(2048);
const [share] = dealt.shares;
if (share === undefined) throw new Error("no share");
const messages = Array.from({ length: 64 }, (_, i) =>
  encodeMessage(dealt.group, {
    encoding: "pkcs1v15",
    hash: "sha256",
    data: createHash("sha256").update(`message ${i}`).digest(),
  }),
);

describe("a node's pool of signing threads", function () {
  this.timeout(120_000);
  const replace = replacements();
  let pool: SigningPool;
  let key: PoolKey;
  beforeEach(() => {
    pool = new SigningPool(2, 80);
    key = pool.addKey(new ShoupKey(dealt.group), serializeKeyShare(share, dealt.group));
  });
  afterEach(() => pool.close());

  const job = (count: number, more: Partial<ShareJob> = {}): ShareJob => ({
    owner: "zones",
    key,
    encodedMessages: messages.slice(0, count),
    attempt: { request: "", parties: [1] },
    abortReason: () => undefined,
    ...more,
  });

  it("computes the same signature shares as a direct call of the scheme, in the order of the inputs", async () => {
    const signer = new ShareSigner(dealt.group, share);
    const { shares, proofs } = await pool.sign(job(10));
    expect(proofs).to.deep.equal([]);
    expect(shares).to.have.length(10);
    for (const [i, one] of shares.entries()) {
      const wanted = signer.sign(messages[i] ?? new Uint8Array());
      expect(Buffer.from(one).equals(wanted)).to.equal(true);
    }
  });

  it("wipes the caller's copy of a key share that is added to the pool", () => {
    const bytes = serializeKeyShare(share, dealt.group);
    pool.addKey(new ShoupKey(dealt.group), bytes);
    expect(bytes.every((byte) => byte === 0)).to.equal(true);
  });

  it("spreads even a small request over the idle threads", async () => {
    let portions = 0;
    const abortReason = (): undefined => void portions++;
    const { shares } = await pool.sign(job(8, { abortReason }));
    expect(shares).to.have.length(8);
    expect(portions).to.equal(2);
  });

  /** Whether it is over before the event loop has turned, which no other thread's answer is. */
  const isAtOnce = async (work: Promise<unknown>): Promise<boolean> => {
    let isOver = false;
    work.finally(() => (isOver = true)).catch(() => undefined);
    for (let i = 0; i < 100; i++) await Promise.resolve();
    const found = isOver;
    await work;
    return found;
  };

  it("signs a lone input on the main thread, and concurrent ones on worker threads", async () => {
    const [first, second] = [pool.sign(job(1)), pool.sign(job(1))];
    expect(await Promise.all([first, second].map(isAtOnce))).to.deep.equal([true, false]);
    expect((await first).shares.map((one) => [...one])).to.deep.equal(
      (await second).shares.map((one) => [...one]),
    );
  });

  it("disables a key in every thread when one thread finds a fault with it, and disables no other key", async () => {
    // Only the main thread sees the replacement.
    replace.value(ShareSigner.prototype, "signAll", () => {
      throw new HsmError("ERR_INVALID_KEY_SHARE", "a fault");
    });
    const [faulty, concurrent] = [pool.sign(job(1)), pool.sign(job(2))];
    const errors = await Promise.all([faulty, concurrent].map((one) => rejection(one, HsmError)));
    replace.restore();
    errors.push(await rejection(pool.sign(job(2)), HsmError));
    for (const error of errors) {
      expect(error).to.include({ code: "ERR_INVALID_KEY_SHARE", message: "a fault" });
    }
    expect(pool.waiting).to.equal(0);
    const other = pool.addKey(new ShoupKey(dealt.group), serializeKeyShare(share, dealt.group));
    expect((await pool.sign(job(2, { key: other }))).shares).to.have.length(2);
  });

  it("starts single ECDSA inputs for many keys on the main thread, and fails only the key with a faulty share", async () => {
    const deal = await prssOn(p256).prepare(0, () => undefined);
    const jobs = Array.from({ length: 8 }, (_, i) => {
      const [one, other] = [deal(3, 3), deal(3, 3)];
      const secret = (i === 3 ? other : one).secretOf(1);
      return job(1, {
        key: pool.addKey(openKey(one.record), secret),
        encodedMessages: [new Uint8Array(32)],
        attempt: { request: String(i), parties: [1, 2, 3] },
      });
    });
    const busy = pool.sign(job(2));
    const outcomes = Promise.allSettled(jobs.map((one) => pool.open(one)));
    expect(await isAtOnce(outcomes)).to.equal(true);
    expect(pool.progress).to.deep.equal({ isWaiting: true, done: 0 });
    const isFaulty = jobs.map((_, i) => i === 3);
    expect((await outcomes).map(({ status }) => status === "rejected")).to.deep.equal(isFaulty);
    expect(jobs.map((one) => pool.isStopped(one.key))).to.deep.equal(isFaulty);
    await busy;
    const burst = Array.from({ length: 100 }, (_, i) =>
      pool.open({ ...jobs[0]!, attempt: { request: `burst ${i}`, parties: [1, 2, 3] } }),
    );
    expect(await isAtOnce(Promise.all(burst))).to.equal(false);
    const [round] = await Promise.all(burst);
    await round!.sign([]).catch(() => undefined);
    expect((await rejection(round!.sign([]), HsmError)).message).to.equal("the round is over");
  });

  it("keeps slow work off the main thread", async () => {
    expect(await isAtOnce(pool.sign(job(2)))).to.equal(false);
    const proof = { keyId: "0".repeat(32), epoch: 1 };
    expect(await isAtOnce(pool.sign(job(1, { proof })))).to.equal(false);
  });

  it("lets a single signature overtake a batch", async () => {
    await pool.sign(job(2));
    const order: string[] = [];
    const batch = pool.sign(job(64)).then(() => order.push("batch"));
    const single = pool.sign(job(1)).then(() => order.push("single"));
    await Promise.all([batch, single]);
    expect(order).to.deep.equal(["single", "batch"]);
  });

  it("refuses a job that would wait too long, and counts the queued work", async () => {
    const batch = pool.sign(job(64));
    // Two threads have taken two portions each.
    expect(pool.waiting).to.equal(32);
    const { code } = await rejection(pool.sign(job(64)), HsmError);
    expect(code).to.equal("ERR_DEADLINE");
    await batch;
    expect(pool.waiting).to.equal(0);
    await pool.sign(job(64));
  });

  it("gives each token a fair part of the threads and the queue, however much another token has queued", async () => {
    await pool.close();
    pool = new SigningPool(2, 1024);
    key = pool.addKey(new ShoupKey(dealt.group), serializeKeyShare(share, dealt.group));
    await pool.sign(job(2));
    const portions: string[] = [];
    const of = (owner: string, count: number): Promise<unknown> => {
      const abortReason = (): undefined => void portions.push(owner);
      return pool.sign(job(count, { owner, abortReason }));
    };
    const greedy = Array.from({ length: 9 }, () => of("greedy", 64));
    const { code } = await rejection(of("greedy", 64), HsmError);
    expect(code).to.equal("ERR_DEADLINE");
    // Each of its requests waits behind two portions at most in work, and one between two of its own.
    portions.splice(0);
    const shared = [of("modest", 64), of("modest", 64)];
    await Promise.all(shared);
    // What went to the other thread while the last one was computed tells how fast the threads are.
    const turns = portions.slice(0, portions.lastIndexOf("modest") + 1);
    const others = turns.filter((owner) => owner === "greedy").length;
    const own = turns.length - others;
    expect(others).to.be.within(own - 2, own + 4);
    await Promise.all(greedy);
  });

  it("aborts a job midway once signing is no longer permitted", async () => {
    let asked = 0;
    const abortReason = (): HsmError | undefined =>
      ++asked > 5 ? new HsmError("ERR_EXPIRED", "too late") : undefined;
    const { code } = await rejection(pool.sign(job(64, { abortReason })), HsmError);
    expect(code).to.equal("ERR_EXPIRED");
    expect(asked).to.equal(6);
    expect(pool.waiting).to.equal(0);
    await pool.sign(job(1));
  });

  it("preserves the error code of a worker thread", async () => {
    const block = new Uint8Array(256).fill(0xff);
    const { code } = await rejection(pool.sign(job(1, { encodedMessages: [block] })), HsmError);
    expect(code).to.equal("ERR_INVALID_ARGUMENT");
    await pool.sign(job(1));
  });

  it("signs nothing with a key that is erased", async () => {
    // The main thread has met it, too, and has rested from that.
    await pool.sign(job(1));
    const now = performance.now.bind(performance);
    replace.value(performance, "now", () => now() + 3_600_000);
    await pool.sign(job(4));
    await pool.eraseKey(key);
    for (const count of [1, 4]) {
      const { code } = await rejection(pool.sign(job(count)), HsmError);
      expect(code).to.equal("ERR_INVALID_KEY_SHARE");
    }
  });
});
