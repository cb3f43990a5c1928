/** @module What nobody is asked to approve, because it cannot be: said before any share leaves its node. */
import { expect } from "chai";
import { planRedeal } from "../../src/client/redeal/plan.js";
import { proposedNumbers } from "../../src/keys/group-key.js";
import type { KeyRecord } from "../../src/keys/key-record.js";
import { KeyTracker } from "../../src/keys/key-tracker.js";
import { dealOverIntegers } from "../../src/scheme/index.js";
import { ShoupKey } from "../../src/scheme/rsa/shoup.js";
import { cluster, say } from "../keys/members.js";
import { examples } from "../streams/examples.js";
import { failure } from "../support/errors.js";
import { ordinaryPrimes } from "../support/keys.js";
import { requireEffect } from "../../src/admin/key/redeal.js";

const keyId = String(examples["proposed"]?.body["key"]);

/** An imported key with exponent 3, which n1 and n2 hold. */
function oldKey(): KeyRecord {
  let primes = ordinaryPrimes(1024);
  for (let i = 0; primes.p % 3n !== 2n || primes.q % 3n !== 2n; i++) {
    primes = ordinaryPrimes(1024, `old ${i}`);
  }
  const { group } = dealOverIntegers({ ...primes, publicExponent: 3n, parties: 2, threshold: 2 });
  const { record } = new ShoupKey(group);
  const parties = ["n1", "n2"];
  const { scheme } = record;
  const terms = { scheme, ...proposedNumbers(record), threshold: 2, parties, minimum: 2 };
  const proposed = say("alice", { ...examples["proposed"]?.body, ...terms });
  const { hash: proposal } = proposed;
  const lives = new KeyTracker(cluster);
  lives.apply(proposed);
  for (const [i, node] of parties.entries()) {
    lives.apply(say(node, { ...examples["accepted"]?.body, node, party: i + 1, proposal }));
  }
  lives.apply(say("alice", { ...examples["activated"]?.body, proposal, accepted: [1, 2] }));
  const found = lives.get(keyId);
  if (found === undefined) throw new TypeError("no key");
  return found;
}

describe("a redeal request", () => {
  let record: KeyRecord;
  before(() => {
    record = oldKey();
  });

  it("is refused for more nodes than can sign with the key's exponent", async () => {
    const plan = (nodes: readonly string[]): unknown =>
      planRedeal(cluster, record, { keyId, nodes }, {});
    expect(plan(["n1", "n3"])).to.deep.include({ threshold: 2, needed: 2 });
    await failure(() => plan(["n1", "n2", "n3"]), "ERR_INVALID_ARGUMENT");
  });

  it("is refused if --lost names a node without a share", async () => {
    const keys = [{ parties: ["n1", "n2"], older: [{ epoch: 0, nodes: ["n3"] }] }];
    requireEffect(["n2", "n3"], keys);
    const refusal = await failure(() => requireEffect(["n3", "n4"], keys), "ERR_INVALID_ARGUMENT");
    expect(refusal.message).to.include("--lost n4 has no effect");
  });

  it("for an ECDSA key with too few nodes is refused with the number of nodes needed", async () => {
    const proposal = Object.assign({}, record.proposal, { algorithm: "p256", scheme: "prss" });
    const key = { ...record, proposal, dealing: { ...record.dealing, proposal, threshold: 3 } };
    const plan = (): unknown => planRedeal(cluster, key, { keyId, nodes: ["n1", "n3"] }, {});
    expect((await failure(plan, "ERR_INVALID_ARGUMENT")).message).to.include("at least 3 nodes");
  });

  it("is refused if a node that is declared lost would get a new share", async () => {
    const redealRequest = { keyId, nodes: ["n1", "n2"] };
    const refusal = await failure(
      () => planRedeal(cluster, record, redealRequest, { lost: ["n2"] }),
      "ERR_INVALID_ARGUMENT",
    );
    expect(refusal.message).to.match(/n2 is lost and cannot receive a new share/);
  });
});
