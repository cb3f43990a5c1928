/** @module Which keys are not refreshed, who deals after a failure, and who is named for it. */
import { expect } from "chai";
import { nextNumbers, whyNotRefreshable, WrongCommitments } from "../../src/client/refresh/plan.js";
import { Complaints } from "../../src/client/refresh/complaints.js";
import { toBase64url } from "../../src/util/encoding.js";
import type { Complaint } from "../../src/keys/dealing.js";
import type { KeyRecord } from "../../src/keys/key-record.js";
import { KeyTracker } from "../../src/keys/key-tracker.js";
import { bytesToNumber, numberToBytes } from "../../src/scheme/math/bytes.js";
import { schemeOf } from "../../src/scheme/index.js";
import { inverse } from "../../src/scheme/math/inverse.js";
import type { StoredMessage } from "../../src/streams/wire/envelope.js";
import { cluster, keyOf, say } from "../keys/members.js";
import { examples } from "../streams/examples.js";
import { failure } from "../support/errors.js";
import { timeFromNow } from "../support/ids.js";
import { numbersOf, testKey } from "../support/keys.js";
import { thresholdKeyOf } from "../../src/keys/threshold-key.js";

const dealt = testKey(1024);
const nodes = ["n1", "n2", "n3"];
const bodyOf = (type: string): object => ({ ...examples[type]?.body });
const first = say("alice", { ...bodyOf("proposed"), ...numbersOf(dealt) });
const { hash: proposal } = first;

/** Two of n1, n2 and n3 sign with it. */
function recordAfter(...messages: readonly StoredMessage[]): KeyRecord {
  const lives = new KeyTracker(cluster);
  const accepted = nodes.map((node, i) =>
    say(node, { ...bodyOf("accepted"), node, party: i + 1, proposal }),
  );
  const activated = say("alice", { ...bodyOf("activated"), proposal, accepted: [1, 2, 3] });
  for (const one of [first, ...accepted, activated, ...messages]) lives.apply(one);
  const [record] = lives.all();
  if (record === undefined) throw new TypeError("no key");
  return record;
}

describe("a client's coordination of a key refresh", () => {
  it("refuses to start once k holders have seen a pending redeal, but not while fewer have", () => {
    const identities = nodes.map((node) => keyOf(node).publicKey.text);
    const terms = { parties: nodes, identities, lost: undefined, expires: timeFromNow(60_000) };
    const request = say("alice", { ...bodyOf("redeal-proposed"), ...terms, proposal });
    const seen = nodes.map((node) =>
      say(node, { ...bodyOf("redeal-seen"), node, proposal: request.hash, time: timeFromNow(0) }),
    );
    expect(whyNotRefreshable(recordAfter())).to.equal(undefined);
    expect(whyNotRefreshable(recordAfter(request, ...seen.slice(0, 1)))).to.equal(undefined);
    expect(whyNotRefreshable(recordAfter(request, ...seen.slice(0, 2)))).to.equal(
      "a redeal of the key is in progress",
    );
  });

  it("blames a dealer with invalid commitments, or all dealers if only their combination is invalid", async () => {
    const record = recordAfter();
    const key = thresholdKeyOf(record.proposal);
    const contribution = await schemeOf(record.proposal)?.refresh?.contribute(key);
    const [honest = new Uint8Array()] = contribution?.commitments ?? [];
    const { modulus, modulusLength, verificationKeys } = dealt.group;
    // v_1' is v_1^(2·n!) times the square of all commitments: one of them can take the others back.
    const others = ((verificationKeys[0] ?? 1n) ** 6n * bytesToNumber(honest)) % modulus;
    const spiteful = numberToBytes(inverse(others, modulus) ?? 0n, modulusLength);
    const refused = async (said: [number, Uint8Array][]): Promise<WrongCommitments> => {
      const all = new Map(said.map(([party, one]) => [party, [toBase64url(one)]]));
      const error = await failure(() => nextNumbers(record, key, all), "ERR_INVALID_MESSAGE");
      if (error instanceof WrongCommitments) return error;
      throw error;
    };
    const together = await refused([
      [3, honest],
      [1, spiteful],
    ]);
    expect(together.dealers).to.deep.equal([3, 1]);
    expect(together.message).to.equal(
      "one of n3, n1 published invalid commitments: party 1 would have no share",
    );
    const nothing = await refused([
      [2, new Uint8Array(modulusLength)],
      [3, honest],
    ]);
    expect(nothing.dealers).to.deep.equal([2]);
  });
});

describe("disputes over sub-shares", () => {
  const base = recordAfter().dealing;
  const heard = (
    tracker: Complaints,
    party: number,
    { missing = [], wrong = [] }: Partial<Complaint>,
  ): void => tracker.add({ ...base, complaints: new Map([[party, { missing, wrong }]]) });

  it("exclude both sides from dealing while other nodes are available, the accused dealer first", () => {
    const tracker = new Complaints();
    expect(tracker.dealersOf(base)).to.deep.equal([1, 2]);
    heard(tracker, 3, { wrong: [1] });
    expect(tracker.dealersOf(base)).to.deep.equal([2, 3]);
    heard(tracker, 1, { missing: [3] });
    heard(tracker, 2, { missing: [3] });
    expect(tracker.dealersOf(base)).to.deep.equal([1, 2]);
  });

  it("blame a node only if it disagrees with k others, and never for a missing sub-share", () => {
    const tracker = new Complaints();
    heard(tracker, 3, { wrong: [1] });
    heard(tracker, 3, { wrong: [1] });
    heard(tracker, 1, { missing: [2] });
    expect(tracker.misbehavingAmong(base)).to.deep.equal([]);
    heard(tracker, 3, { wrong: [2] });
    expect(tracker.misbehavingAmong(base)).to.deep.equal(["n3"]);
  });
});
