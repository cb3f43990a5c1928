/** @module Which keys are not refreshed. */
import { expect } from "chai";
import { whyNotRefreshable } from "../../src/client/refresh/plan.js";
import type { KeyRecord } from "../../src/keys/key-record.js";
import { KeyTracker } from "../../src/keys/key-tracker.js";
import type { StoredMessage } from "../../src/streams/wire/envelope.js";
import { cluster, keyOf, say } from "../keys/members.js";
import { examples } from "../streams/examples.js";
import { timeFromNow } from "../support/ids.js";
import { numbersOf, testKey } from "../support/keys.js";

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
});
