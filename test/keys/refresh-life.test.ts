/** @module A key whose holders refresh its shares, by the rules that nodes, clients and auditors apply. */
import { expect } from "chai";
import * as fc from "fast-check";
import { HsmError, type HsmErrorCode } from "../../src/base/errors.js";
import { nodesWithShare } from "../../src/keys/dealing.js";
import { refreshesOf, type KeyRecord } from "../../src/keys/key-record.js";
import { KeyTracker } from "../../src/keys/key-tracker.js";
import { refreshCount } from "../../src/keys/refresh.js";
import { silentLogger } from "../../src/base/log.js";
import { IgnoredMessages } from "../../src/node/monitoring/ignored.js";
import { KeyDirectory } from "../../src/node/keys/key-directory.js";
import type { StoredMessage } from "../../src/streams/wire/envelope.js";
import { failure } from "../support/errors.js";
import { examples } from "../streams/examples.js";
import { cluster, keyOf, say } from "./members.js";
import { isSlow } from "../support/slow.js";

const keyId = String(examples["proposed"]?.body["key"]);
const start = Date.parse(String(examples["proposed"]?.body["time"]));
const at = (ms: number): string => new Date(start + ms).toISOString();
const bodyOf = (type: string, more: object = {}): object => ({ ...examples[type]?.body, ...more });
const byNode = (type: string, node: string, proposal: string, more: object = {}): StoredMessage =>
  say(node, bodyOf(type, { proposal, node, ...more }));
const byClient = (
  type: string,
  proposal: string,
  client = "alice",
  more: object = {},
): StoredMessage => say(client, bodyOf(type, { proposal, client, ...more }));

/** n1, n2 and n3 hold the key, and two of them sign. */
const nodes = ["n1", "n2", "n3"];
const first = say("alice", bodyOf("proposed"));
const made = [
  first,
  ...nodes.map((node, i) => byNode("accepted", node, first.hash, { party: i + 1 })),
  byClient("activated", first.hash),
];

interface Course {
  readonly wish: StoredMessage;
  readonly ready: readonly StoredMessage[];
  readonly dealt: readonly StoredMessage[];
  readonly record: StoredMessage;
  readonly accepted: readonly StoredMessage[];
  readonly activated: StoredMessage;
  readonly confirmed: readonly StoredMessage[];
  /** To where the new shares sign. */
  readonly whole: readonly StoredMessage[];
}

function course(base: string, epoch: number, client = "alice", more: object = {}): Course {
  const wish = byClient("refresh-proposed", base, client, { expires: at(60_000), ...more });
  const ready = nodes.map((node, i) =>
    byNode("refresh-ready", node, wish.hash, { sealingKey: "BCD"[i]?.repeat(42) + "A" }),
  );
  const dealt = ["n1", "n3"].map((node) => byNode("refresh-dealt", node, wish.hash));
  const record = say(client, bodyOf("refreshed", { client, epoch, refresh: wish.hash }));
  const ofParties = (type: string): StoredMessage[] =>
    nodes.map((node, i) => byNode(type, node, record.hash, { party: i + 1 }));
  const accepted = ofParties("refreshed-accepted");
  const activated = byClient("refreshed-activated", record.hash, client);
  const whole = [wish, ...ready, ...dealt, record, ...accepted, activated];
  return {
    wish,
    ready,
    dealt,
    record,
    accepted,
    activated,
    confirmed: ofParties("refreshed-confirmed"),
    whole,
  };
}

const next = course(first.hash, 1);
/** So many steps it takes until all dealers have said what they commit to. */
const toDealt = 1 + next.ready.length + next.dealt.length;
const erased = nodes.map((node, i) =>
  byNode("refreshed-erased", node, first.hash, { party: i + 1 }),
);

function after(...messages: readonly StoredMessage[]): KeyTracker {
  const lives = new KeyTracker(cluster);
  for (const message of messages) lives.apply(message);
  return lives;
}
function recordAfter(...messages: readonly StoredMessage[]): KeyRecord {
  const record = after(...made, ...messages).get(keyId);
  if (record === undefined) throw new TypeError("no key");
  return record;
}
const refused = (code: HsmErrorCode, before: readonly StoredMessage[], one: StoredMessage) =>
  failure(() => after(...made, ...before).apply(one), code);

describe("a key whose shares are refreshed", () => {
  it("signs with its old shares until all holders have new shares, and has the old shares erased once all holders confirm", () => {
    expect(recordAfter(...next.whole.slice(0, -1)).dealing).to.include({
      epoch: 0,
      state: "active",
    });
    const active = recordAfter(...next.whole);
    expect(active.dealing).to.deep.include({ epoch: 1, kind: "refresh", holders: [1, 2, 3] });
    expect(active.others.map(({ state }) => state)).to.deep.equal(["active"]);
    const almost = [...next.whole, ...next.confirmed.slice(1)];
    expect(recordAfter(...almost).others[0]?.state).to.equal("active");
    const [old] = recordAfter(...almost, ...next.confirmed.slice(0, 1)).others;
    expect(old).to.include({ state: "retired", retiredBy: "refresh" });
    const [gone] = recordAfter(...next.whole, ...next.confirmed, ...erased).others;
    expect(gone === undefined ? ["?"] : nodesWithShare(gone)).to.deep.equal([]);
  });

  it("causes as many key change notifications on a node at its fiftieth refresh as at its second", () => {
    let steps = 0;
    const ignored = new IgnoredMessages(silentLogger);
    const directory = new KeyDirectory({ cluster, node: "n1", ignored, onChange: () => steps++ });
    for (const message of made) directory.apply(message);
    const stepsOf = (epoch: number): number => {
      const base = directory.find(keyId)?.record.dealing.hash ?? "";
      const { whole, confirmed } = course(base, epoch);
      const gone = nodes.map((node, i) => byNode("refreshed-erased", node, base, { party: i + 1 }));
      steps = 0;
      for (const message of [...whole, ...confirmed, ...gone]) directory.apply(message);
      return steps;
    };
    const all = Array.from({ length: 50 }, (_, i) => stepsOf(i + 1));
    expect(directory.find(keyId)?.record.dealing.epoch).to.equal(50);
    expect(all.at(-1)).to.equal(all[1]);
    directory.apply(byClient("destroyed", first.hash));
    expect(directory.find(keyId, 49)?.state).to.equal("destroyed");
    expect(directory.find(keyId, 1)).to.equal(undefined);
  });

  it("accepts each step of the refresh only in order, and only from an authorised sender", async () => {
    const { wish, ready, dealt, record, accepted, activated } = next;
    await refused(
      "ERR_CONFLICT",
      [],
      byClient("refresh-proposed", first.hash, "alice", { dealers: [1] }),
    );
    await refused(
      "ERR_CONFLICT",
      [],
      byClient("refresh-proposed", first.hash, "alice", { dealers: [1, 4] }),
    );
    await refused("ERR_UNKNOWN_SENDER", [wish], byNode("refresh-ready", "n4", wish.hash));
    await refused("ERR_CONFLICT", [wish, ...ready.slice(1)], dealt[0] ?? first);
    await refused("ERR_UNKNOWN_SENDER", [wish, ...ready], byNode("refresh-dealt", "n2", wish.hash));
    const long = byNode("refresh-dealt", "n1", wish.hash, { commitments: ["AQAB", "AQAB"] });
    await refused("ERR_CONFLICT", [wish, ...ready], long);
    await refused("ERR_CONFLICT", [wish, ...ready, ...dealt.slice(1)], record);
    await refused(
      "ERR_CONFLICT",
      [wish, ...ready, ...dealt, record, ...accepted.slice(1)],
      activated,
    );
    const before = [wish, ...ready, ...dealt];
    for (const wrong of [
      { parties: ["n1", "n2", "n4"] },
      { threshold: 3 },
      { modulus: "AQAC" },
      { minimum: 2 },
    ]) {
      const other = bodyOf("refreshed", { refresh: wish.hash, ...wrong });
      await refused("ERR_CONFLICT", before, say("alice", other));
    }
    const others = say("bob", bodyOf("refreshed", { client: "bob", refresh: wish.hash }));
    await refused("ERR_UNKNOWN_SENDER", before, others);
    // A dealing's words are its own: earlier releases must be able to skip them.
    await refused(
      "ERR_CONFLICT",
      [...before, record],
      byNode("redealt-accepted", "n1", record.hash),
    );
  });

  it("abandons the refresh if a holder refuses, sends conflicting events or restarts", () => {
    const { wish, ready, dealt } = next;
    const ends = [
      byNode("refresh-refused", "n2", wish.hash),
      byNode("refresh-ready", "n2", wish.hash, { sealingKey: "Z".repeat(42) + "A" }),
      byClient("refresh-ended", wish.hash),
    ];
    const twice = byNode("refresh-dealt", "n1", wish.hash, { commitments: ["AQAC"] });
    for (const [i, end] of [...ends, twice].entries()) {
      const earliest = end === twice ? 1 + ready.length + dealt.length : i === 1 ? 3 : 1;
      for (let come = earliest; come < next.whole.length; come++) {
        // Its client says no record before all have dealt.
        const late = next.whole.slice(come, come < toDealt ? toDealt : undefined);
        const messages = [...next.whole.slice(0, come), end, ...late];
        const record = recordAfter(...messages);
        expect(record.dealing.epoch, `${i} after ${come}`).to.equal(0);
        expect(refreshesOf(record)[0]?.end).to.not.equal(undefined);
        for (const one of record.others) expect(one.state).to.equal("abandoned");
      }
      expect(recordAfter(...next.whole, end).dealing.epoch).to.equal(1);
    }
  });

  it("cannot have its refresh blocked by other clients, or invalidated by later changes to its token", async () => {
    const { wish } = next;
    for (const client of ["bob", "eve"]) {
      const late = byClient("refresh-ended", wish.hash, client, { time: at(1e12) });
      await refused("ERR_UNKNOWN_SENDER", [wish], late);
    }
    // eve has no such token: no node is ready for her, and what she says hinders nobody.
    const eves = byClient("refresh-proposed", first.hash, "eve", { expires: at(1e12) });
    expect(recordAfter(eves, ...next.whole).dealing.epoch).to.equal(1);
    const left = course(first.hash, 1, "eve");
    expect(recordAfter(...left.whole).dealing.epoch).to.equal(1);
    const both = course(first.hash, 2, "bob");
    const record = recordAfter(...next.whole.slice(0, -1), ...both.whole, next.activated);
    expect(record.dealing.epoch).to.equal(2);
    expect(refreshesOf(record).map(({ end }) => end)).to.deep.equal([
      "another operation changed the key's shares first",
      "it is done",
    ]);
  });

  it("signs with the previous shares when too few of the new ones are left", async () => {
    const third = course(next.record.hash, 2);
    const gone = nodes.map((node, i) =>
      byNode("refreshed-erased", node, next.record.hash, { party: i + 1 }),
    );
    const [gone1 = first, gone2 = first, gone3 = first] = gone;
    const one = recordAfter(...next.whole, gone3);
    expect(one.dealing).to.deep.include({ epoch: 1, holders: [1, 2] });
    // What was under way with the new shares ends with them.
    const both = recordAfter(...next.whole, third.wish, gone3, gone2);
    expect(both.dealing).to.deep.include({ epoch: 0, state: "active", holders: [1, 2, 3] });
    expect(both.proposal).to.deep.equal(recordAfter().proposal);
    expect(both.others.map(({ state }) => state)).to.deep.equal(["retired"]);
    expect(refreshesOf(both).at(-1)?.end).to.match(/changed the key.s shares first/);
    const again = course(first.hash, 2, "alice", { expires: at(70_000) });
    expect(recordAfter(...next.whole, gone3, gone2, ...again.whole).dealing.epoch).to.equal(2);
    // Who has confirmed made others erase theirs: it has a share, whatever it says.
    await refused("ERR_CONFLICT", [...next.whole, ...next.confirmed], gone1);
    const late = [...next.whole, gone3, ...next.accepted.slice(2)];
    await refused("ERR_CONFLICT", late.slice(0, -1), next.accepted[2] ?? first);
  });

  it("does not sign with shares that a holder has erased, even if their activation is stored later", async () => {
    const early = byNode("refreshed-erased", "n2", next.record.hash, { party: 2 });
    const before = [...next.whole.slice(0, -1), early];
    await refused("ERR_CONFLICT", before, next.activated);
    expect(recordAfter(...before).dealing.epoch).to.equal(0);
    // Of a key that is destroyed nothing comes back.
    const dead = [...next.whole, byClient("destroyed", first.hash)];
    const erased1 = nodes.map((node, i) =>
      byNode("refreshed-erased", node, next.record.hash, { party: i + 1 }),
    );
    expect(recordAfter(...dead, ...erased1).dealing.epoch).to.equal(1);
  });

  it("is not slowed down by refresh requests that are never completed", async () => {
    const asked = Array.from({ length: 40 }, (_, i) =>
      byClient("refresh-proposed", first.hash, "eve", { expires: at(60_000 + i) }),
    );
    const record = recordAfter(...asked);
    expect(refreshesOf(record)).to.have.length(17);
    expect(refreshesOf(record).at(-1)?.end).to.equal(undefined);
    const given = say("eve", bodyOf("refreshed", { client: "eve", refresh: asked[38]?.hash }));
    await refused("ERR_CONFLICT", asked, given);
    expect(recordAfter(...asked, ...next.whole).dealing.epoch).to.equal(1);
  });

  it("can be refreshed, redealt and refreshed again, and a finished attempt cannot be reopened", () => {
    const wish = byClient("redeal-proposed", next.record.hash, "alice", {
      parties: nodes,
      identities: nodes.map((node) => keyOf(node).publicKey.text),
      lost: undefined,
      expires: at(60_000),
    });
    const some = ["n1", "n3"];
    const asked = ["redeal-approved", "redeal-released"].flatMap((type) =>
      some.map((node) => byNode(type, node, wish.hash)),
    );
    const dealt = say("alice", bodyOf("redealt", { epoch: 2, parties: nodes, redeal: wish.hash }));
    const accepted = nodes.map((node, i) =>
      byNode("redealt-accepted", node, dealt.hash, { party: i + 1 }),
    );
    const redeal = [wish, ...asked, dealt, ...accepted, byClient("redealt-activated", dealt.hash)];
    const inOrder = recordAfter(...next.whole, ...redeal);
    expect(inOrder.dealing).to.include({ epoch: 2, kind: "redeal" });
    expect(refreshCount(inOrder)).to.equal(0);
    const stale = course(next.record.hash, 3);
    const beaten = recordAfter(
      ...next.whole,
      ...stale.whole.slice(0, toDealt),
      ...redeal,
      ...stale.whole.slice(toDealt),
    );
    expect(beaten.dealing.epoch).to.equal(2);
    const again = recordAfter(...next.whole, ...redeal, ...course(dealt.hash, 3).whole);
    expect(again.dealing).to.include({ epoch: 3, kind: "refresh" });
    expect(refreshCount(again)).to.equal(1);
  });

  it("always has one dealing that signs, for any events in any order", async () => {
    const other = course(first.hash, 1, "bob");
    const third = course(next.record.hash, 2);
    const anything = [next, other, third].flatMap((one) => [
      ...one.whole,
      ...one.confirmed,
      byNode("refresh-refused", "n1", one.wish.hash),
      byClient("refresh-ended", one.wish.hash),
      ...nodes.flatMap((node, i) =>
        ["refreshed-erased", "refreshed-rejected"].map((type) =>
          byNode(type, node, one.record.hash, { party: i + 1 }),
        ),
      ),
    ]);
    const epochs = new Set<number>();
    await fc.assert(
      fc.property(
        fc.array(fc.constantFrom(...anything, ...erased), { maxLength: 60 }),
        fc.tuple(fc.nat(next.whole.length), fc.nat(third.whole.length)),
        (messages, [some, more]) => {
          const lives = after(...made);
          const begun = [...next.whole.slice(0, some), ...third.whole.slice(0, more)];
          for (const message of [...begun, ...messages]) {
            try {
              lives.apply(message);
            } catch (error) {
              expect(error).to.be.instanceOf(HsmError);
            }
            const { dealing, others } = lives.get(keyId) ?? recordAfter();
            epochs.add(dealing.epoch);
            expect(dealing.state).to.equal("active");
            expect(dealing.holders.length).to.be.at.least(2);
            // Nothing is erased while it may be needed.
            const isNeeded = dealing.epoch > 0 && dealing.confirmed.size < 3;
            const last = others.findLast(
              ({ state, epoch }) => epoch < dealing.epoch && /^active|^retired/.test(state),
            );
            if (isNeeded) expect(last?.state).to.equal("active");
            for (const party of dealing.holders) expect(dealing.erased.has(party)).to.equal(false);
          }
        },
      ),
      { numRuns: isSlow ? 5000 : 60, seed: 7 },
    );
    expect(epochs.size).to.equal(3);
  });
});
