/** @module What `thsm cluster recover` appends to THSM_KEY, given honest and dishonest key logs. */
import { expect } from "chai";
import * as fc from "fast-check";
import { HsmError } from "../../src/base/errors.js";
import { oneHistory } from "../../src/keys/histories.js";
import { planRecovery, type RecoveryPlan } from "../../src/keys/recovery.js";
import { signMessage, type StoredMessage } from "../../src/streams/wire/envelope.js";
import { reasonAfter } from "../../src/streams/wire/erasures.js";
import { examples } from "../streams/examples.js";
import { cluster, keyOf, say } from "./members.js";

type Messages = readonly StoredMessage[];

const proposed = say("alice", { ...examples["proposed"]?.body });
const proposal = proposed.hash;
const byClient = (type: string, client: string, more: object = {}): StoredMessage =>
  say(client, { ...examples[type]?.body, proposal, client, ...more });
const byNode = (type: string, party: number): StoredMessage =>
  say(`n${party}`, { ...examples[type]?.body, proposal, node: `n${party}`, party });
const on = (subject: string, who: string, body: object): StoredMessage => ({
  ...proposed,
  ...signMessage(keyOf(who), "THSM_KEY", subject, body),
});
const announce = (n: number, ...clients: string[]): StoredMessage[] =>
  ["n1", "n2", "n3"].map((node) => {
    const { subject = "", body } = examples["node-settings"] ?? {};
    return on(subject, node, { ...body, node, n, members: clients.map((one) => `zones/${one}`) });
  });

const accepted = [1, 2, 3].map((party) => byNode("accepted", party));
const active = [proposed, ...accepted, byClient("activated", "alice")];
const letGo = byClient("let-go", "bob");
const kept = byClient("kept", "alice");
const due = byClient("destroyed", "bob", { reason: reasonAfter(letGo.hash, "it was let go") });
const destroyed = byClient("destroyed", "bob");
const revived = byClient("revived", "alice", { after: destroyed.hash });
const history = [...active, letGo, kept, due, destroyed, revived];

function plan(logs: readonly Messages[], stored: Messages = []): RecoveryPlan {
  const sources = logs.map((messages, i) => ({ name: `log${i + 1}`, messages }));
  return planRecovery(cluster, sources, stored);
}
const hashes = (messages: Messages): string[] => messages.map(({ hash }) => hash);
const isInUse = ({ keys: [key] }: RecoveryPlan): boolean =>
  key?.state === "active" && key.ends === undefined;

describe("the recovery of THSM_KEY from the nodes' key logs", () => {
  const honest = [history, history, history];

  it("continues wherever the stream ends, so it can be repeated after a crash", () => {
    for (let length = 0; length <= history.length; length++) {
      const { append } = plan(honest, history.slice(0, length));
      expect(hashes(append)).to.deep.equal(hashes(history.slice(length)));
    }
  });

  it("publishes nothing if the stream is ahead of the logs, or has their events in a harmlessly different order", () => {
    expect(plan([active, active], history).append).to.deep.equal([]);
    const other = [proposed, ...accepted.toReversed(), ...history.slice(4)];
    expect(plan(honest, other).append).to.deep.equal([]);
  });

  it("keeps a cancelled deletion or a key's revival even if only one log has that event", () => {
    for (const last of [kept, revived]) {
      const whole = history.slice(0, history.indexOf(last) + 1);
      expect(isInUse(plan([whole.slice(0, -1), whole, whole.slice(0, -1)]))).to.equal(true);
    }
  });

  it("keeps a key active if one log reorders events to destroy or reject it and two logs disagree, and refuses to run on a tie", () => {
    const whole = [...active, letGo, kept, due];
    const early = [...active, letGo, due, kept];
    const rejecting = [...active.slice(0, -1), byNode("rejected", 3), ...whole.slice(4)];
    for (const hostile of [early, rejecting]) {
      expect(isInUse(plan([hostile, whole, whole]))).to.equal(true);
      expect(() => plan([hostile, whole, [proposed]])).to.throw(
        /disagree about the order.* by log1; active .* by log2/,
      );
    }
  });

  it("destroys a key only if two nodes' logs show that, not one", () => {
    for (const end of [destroyed, letGo]) {
      const ended = [...active, end];
      expect(() => plan([ended, active, active])).to.throw(
        /only by log1, and in use by log2, log3/,
      );
      const agreed = plan([ended, ended, active]);
      expect([isInUse(agreed), agreed.warnings]).to.deep.equal([false, []]);
    }
  });

  it("refuses to run if one log moves a key's revival before its destruction, even if that log adds a second destruction", () => {
    const hostile = [...active, revived, destroyed, byClient("destroyed", "alice"), ...accepted];
    expect(() => plan([hostile, active, [...active, destroyed, revived]])).to.throw(/disagree/);
  });

  it("warns if it follows two logs that destroy a key, while a third log has the deletion cancelled in time", () => {
    const late = [...active, letGo, due, kept];
    const { warnings } = plan([late, late, [...active, letGo, kept, due]]);
    expect(warnings.join()).to.match(/is destroyed, but in use by log3: .*thsm key keep/);
  });

  it("either keeps an active key active or refuses to run, whatever one log holds and however outdated a second log is", async () => {
    const pool = [
      ...history,
      byNode("rejected", 3),
      byClient("destroyed", "alice"),
      byClient("abandoned", "alice"),
    ];
    const lengths = fc.integer({ min: 0, max: history.length });
    const forgery = fc.tuple(lengths, fc.shuffledSubarray(pool));
    let recovered = 0;
    const property = fc.property(forgery, lengths, ([agreeing, rest], outdated) => {
      const hostile = [...history.slice(0, agreeing), ...rest];
      let result;
      try {
        result = plan([hostile, history.slice(0, outdated), history]);
      } catch (error) {
        return error instanceof HsmError && error.code === "ERR_CONFLICT";
      }
      recovered++;
      return isInUse(result);
    });
    await fc.assert(property, { numRuns: 150 });
    expect(recovered).to.be.above(0);
  });

  it("leaves out forged messages, other subjects, oversized messages and endless repeats", () => {
    const forged = { ...destroyed, payload: kept.payload };
    const elsewhere = on("thsm.v1.beat.n3", "n3", {});
    const long = on(proposed.subject, "n3", { type: "later", more: "x".repeat(66_000) });
    const repeats = Array.from({ length: 1000 }, () => proposed);
    const { append, warnings } = plan([
      [...active, forged, elsewhere, long, ...repeats],
      active,
      active,
    ]);
    expect(new Set(hashes(append))).to.deep.equal(new Set(hashes(active)));
    expect(append.length).to.be.below(20);
    expect(warnings.join()).to.match(/^log1: 3 of its messages are not signed/);
  });

  it("republishes the nodes' acceptances that were stored before the key's proposal, and the key also survives a second recovery", () => {
    const first = plan(honest, accepted);
    expect(isInUse(first)).to.equal(true);
    // The log of a node that joins afterwards.
    const joined = [...accepted, ...first.append];
    expect(isInUse(plan([joined, joined]))).to.equal(true);
    expect(isInUse(plan([joined, [...history, ...accepted]]))).to.equal(true);
  });

  it("keeps the copy of an event that took effect, however many premature copies a node has published", () => {
    const early = Array.from({ length: 20 }, () => byNode("accepted", 3));
    const log = [...early, ...active];
    expect(isInUse(plan([log, log, log]))).to.equal(true);
  });

  it("refuses to bring a key's deletion forward on the evidence of one log, and warns of a key's destruction that is in the stream but in no log", () => {
    const later = [...active, byClient("let-go", "alice", { ends: "2099-01-01T00:00:00.000Z" })];
    expect(() => plan([[...later, letGo], later, later])).to.throw(/only by log1/);
    const { warnings } = plan([active, active, active], [...active, destroyed]);
    expect(warnings.join()).to.match(/is destroyed by the store alone/);
  });

  it("warns if k nodes have confirmed a dealing that the recovered stream lacks", () => {
    const confirmed = [1, 2].map((party) => {
      const own = { proposal: "1".repeat(64), node: `n${party}`, party };
      return say(own.node, { ...examples["refreshed-confirmed"]?.body, ...own });
    });
    const log = [...active, ...confirmed];
    expect(plan([log, log, log]).warnings.join()).to.match(
      /confirmed shares that this history lacks/,
    );
  });

  it("refuses a stream in which a client destroyed a key because the deletion's cancellation was lost, and succeeds on an empty stream", () => {
    const logged = [...active, letGo, kept, due];
    expect(() => plan([logged, logged], [...active, letGo, due])).to.throw(
      /would be destroyed, but should be active.*move the store/,
    );
    expect(isInUse(plan([logged, logged]))).to.equal(true);
  });

  it("refuses a stream that already has the nodes' newest member lists only if they would void a former client's cancellation of a deletion", () => {
    const newest = announce(2, "alice", "bob");
    const former = [
      ...announce(1, "alice", "bob", "eve"),
      ...active,
      letGo,
      byClient("kept", "eve"),
      ...newest,
    ];
    expect(() => plan([former, former], newest)).to.throw(/to be destroyed at .*move the store/);
    expect(isInUse(plan([former, former]))).to.equal(true);
    const same = [...announce(1, "alice", "bob"), ...history];
    expect(isInUse(plan([same, same], newest))).to.equal(true);
  });

  it("restores the events of PKCS#11 objects in their original order, and adds those that an earlier recovery left out", () => {
    const object = (client: string, type: string): StoredMessage =>
      on(`thsm.v1.key.object.${client}.zones.${"1".repeat(32)}`, client, { type });
    const [stored, removed] = [object("alice", "object-stored"), object("bob", "object-removed")];
    const whole = [stored, ...active, removed];
    expect(hashes(plan([whole, whole]).append)).to.deep.equal(hashes(whole));
    expect(hashes(plan([whole, whole], active).append)).to.deep.equal(hashes([stored, removed]));
    expect(plan([whole, whole], [...active, stored, removed]).append).to.deep.equal([]);
  });
});

const numbered = (messages: Messages): Messages =>
  messages.map((one, i) => Object.assign({}, one, { seq: i + 1 }));
const reduced = (...histories: Messages[]): string[] =>
  hashes(oneHistory(cluster, histories.flatMap(numbered)));

describe("the recovery from a key log that holds several diverging versions of THSM_KEY", () => {
  const other = say("bob", { ...examples["proposed"]?.body, client: "bob" });

  it("prefers an active key to a destroyed key with the same id", () => {
    const about = { proposal: other.hash };
    const second = [
      other,
      ...[1, 2, 3].map((party) =>
        say(`n${party}`, { ...examples["accepted"]?.body, ...about, node: `n${party}`, party }),
      ),
      byClient("activated", "bob", about),
      byClient("destroyed", "bob", about),
    ];
    expect(reduced(active, second)).to.deep.equal(hashes(active));
    expect(reduced(second, active)).to.deep.equal(hashes(active));
  });

  it("keeps the key proposal that was activated, whichever version has it", () => {
    expect(reduced([other], active)).to.deep.equal(hashes(active));
    expect(reduced(active, [other])).to.deep.equal(hashes(active));
  });

  it("keeps a deletion's cancellation that a rollback has lost, and drops a destruction that a rollback has undone", () => {
    const whole = [...active, letGo, kept];
    expect(reduced(whole, [...active, letGo, due])).to.deep.equal(hashes(whole));
    expect(reduced([...active, destroyed], active)).to.deep.equal(hashes(active));
  });

  it("uses the later version if it only adds events to the earlier version", () => {
    const ended = [...active, destroyed];
    expect(reduced(active, ended)).to.deep.equal(hashes(ended));
  });
});
