/** @module A key that is dealt anew, by the rules that nodes, clients and auditors apply. */
import { expect } from "chai";
import * as fc from "fast-check";
import { KeyHistory } from "../../src/audit/checks/key-history.js";
import { readKeyEvent } from "../../src/streams/wire/open.js";
import type { HsmErrorCode } from "../../src/base/errors.js";
import { HsmError } from "../../src/base/errors.js";
import { nodesWithShare } from "../../src/keys/dealing.js";
import { dealingsOf, redealsOf, type KeyRecord } from "../../src/keys/key-record.js";
import { KeyTracker } from "../../src/keys/key-tracker.js";
import { canRedealFromEarlier } from "../../src/keys/redeal.js";
import { erasureOf } from "../../src/node/keys/erasure-rule.js";
import { entryIn } from "../support/stored-key.js";
import { requireAllowed } from "../../src/node/signing/policy.js";
import { signRequest } from "../support/requests.js";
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
const identityOf = (node: string): string => keyOf(node).publicKey.text;

/** n1, n2 and n3 hold the key, and two of them sign. */
const first = say("alice", bodyOf("proposed"));
const made = [
  first,
  ...["n1", "n2", "n3"].map((node, i) => byNode("accepted", node, first.hash, { party: i + 1 })),
  byClient("activated", first.hash),
];

/** The wish for other holders, with all that follows it, step by step. */
interface Course {
  readonly redealRequest: StoredMessage;
  readonly dealt: StoredMessage;
  readonly approvals: readonly StoredMessage[];
  readonly releases: readonly StoredMessage[];
  readonly accepted: readonly StoredMessage[];
  readonly activated: StoredMessage;
  readonly confirmed: readonly StoredMessage[];
  /** To where the new shares sign. */
  readonly whole: readonly StoredMessage[];
}

function course(
  base: string,
  epoch: number,
  holders: readonly string[],
  parties: readonly string[],
  more: object = {},
): Course {
  const identities = parties.map(identityOf);
  const terms = {
    parties,
    identities,
    threshold: 2,
    lost: undefined,
    expires: at(60_000),
    ...more,
  };
  const redealRequest = byClient("redeal-proposed", base, "alice", terms);
  const approvals = holders.map((node) => byNode("redeal-approved", node, redealRequest.hash));
  const releases = holders.map((node) => byNode("redeal-released", node, redealRequest.hash));
  const { threshold } = terms;
  const numbers = parties.map(() => "AQAB");
  const record = { epoch, threshold, parties, minimum: parties.length, verificationKeys: numbers };
  const dealt = say("alice", bodyOf("redealt", { ...record, redeal: redealRequest.hash }));
  const ofParties = (type: string): StoredMessage[] =>
    parties.map((node, i) => byNode(type, node, dealt.hash, { party: i + 1 }));
  const accepted = ofParties("redealt-accepted");
  const activated = byClient("redealt-activated", dealt.hash);
  return {
    redealRequest,
    dealt,
    approvals,
    releases,
    accepted,
    activated,
    confirmed: ofParties("redealt-confirmed"),
    whole: [redealRequest, ...approvals, ...releases, dealt, ...accepted, activated],
  };
}

const next = course(first.hash, 1, ["n1", "n3"], ["n1", "n3", "n4"], { lost: ["n2"] });

function after(...messages: readonly StoredMessage[]): KeyTracker {
  const lives = new KeyTracker(cluster);
  for (const message of messages) lives.apply(message);
  return lives;
}
function recordAfter(...messages: readonly StoredMessage[]): KeyRecord {
  const record = after(...messages).get(keyId);
  if (record === undefined) throw new TypeError("no key");
  return record;
}
const refused = (code: HsmErrorCode, before: readonly StoredMessage[], one: StoredMessage) =>
  failure(() => after(...made, ...before).apply(one), code);

const requests = (client: string, count: number): StoredMessage[] =>
  Array.from({ length: count }, (_, i) =>
    byClient("redeal-proposed", first.hash, client, { time: at(i + 1) }),
  );

describe("a flood of redeal requests", () => {
  it("still leaves exactly one audit finding for shares that were released for a cancelled redeal", () => {
    const codes: string[] = [];
    const history = new KeyHistory(cluster, ({ code }) => codes.push(code));
    const flood = requests("eve", 18);
    const released = [next.redealRequest, ...next.approvals, ...next.releases];
    const ended = byClient("redeal-ended", next.redealRequest.hash);
    for (const message of [
      ...made,
      ...flood.slice(0, 16),
      ...released,
      flood[16]!,
      ended,
      flood[17]!,
    ]) {
      history.add({ message, body: readKeyEvent(message)! });
    }
    expect(codes.filter((code) => code === "AUDIT_SHARES_RELEASED_UNUSED")).to.have.lengthOf(1);
  });

  it("leaves only the client's 16 newest requests in the key's record", () => {
    const flood = requests("eve", 40);
    const redeals = redealsOf(recordAfter(...made, ...flood, ...flood));
    expect(redeals.map(({ hash }) => hash)).to.deep.equal(flood.slice(-16).map(({ hash }) => hash));
  });

  it("displaces neither another client's request nor a request that a holder has approved", () => {
    const [request, approval, ...rest] = next.whole;
    const history = [
      request!,
      ...requests("eve", 17),
      approval!,
      ...requests("alice", 17),
      ...rest,
    ];
    expect(recordAfter(...made, ...history).dealing.hash).to.equal(next.dealt.hash);
  });
});

describe("a key for which another token's client has claimed epoch numbers under release 0.2.0", () => {
  const request = (base: string): StoredMessage =>
    byClient("redeal-proposed", base, "eve", {
      parties: ["n1", "n3", "n4"],
      identities: ["n1", "n3", "n4"].map(identityOf),
      threshold: 2,
      lost: undefined,
    });
  const claim = ({ hash }: StoredMessage, epoch: number): StoredMessage =>
    say("eve", {
      ...JSON.parse(Buffer.from(next.dealt.payload).toString()),
      client: "eve",
      redeal: hash,
      epoch,
    });
  const own = request(first.hash);
  const [ended, claimed] = [byClient("redeal-ended", own.hash, "eve"), claim(own, 1)];
  const second = request(claimed.hash);
  const histories = {
    "for a request that is forgotten": [2, own, ended, ...requests("eve", 16), claimed],
    "on the basis of an earlier claim": [3, own, ended, claimed, second, claim(second, 2)],
    "with a message that is stored twice": [2, own, claimed, ended, claimed],
  } as const;

  for (const [how, [epoch, ...claims]] of Object.entries(histories)) {
    it(`accepts the genuine redeal that follows an epoch claim ${how}`, () => {
      const real = course(first.hash, epoch, ["n1", "n3"], ["n1", "n3", "n4"]);
      const lives = new KeyTracker(cluster);
      for (const message of [...made, ...claims, ...real.whole])
        lives.judge(readKeyEvent(message)!, message.hash);
      expect(lives.get(keyId)?.dealing).to.include({ epoch, hash: real.dealt.hash });
    });
  }

  it("lets no unapproved dealing skip an epoch", () => {
    expect(recordAfter(...made, own, ended, claimed).claimedEpoch).to.equal(1);
    expect(recordAfter(...made, own, ended, claim(own, 2)).claimedEpoch).to.equal(0);
  });
});

describe("a key that is redealt", () => {
  it("signs with its old shares until all new holders have theirs, and then with the new ones", () => {
    const almost = recordAfter(...made, ...next.whole.slice(0, -1));
    expect(almost.dealing).to.include({ epoch: 0, state: "active" });
    const record = recordAfter(...made, ...next.whole);
    expect(record).to.include({ state: "active", hash: first.hash });
    expect(record.dealing).to.deep.include({ epoch: 1, holders: [1, 2, 3], threshold: 2 });
    expect(record.proposal.parties).to.deep.equal(["n1", "n3", "n4"]);
    // Whoever has left the token since, the key's holders have said that it is theirs.
    expect(record.isAuthorised).to.equal(true);
  });

  it("keeps the old shares until all new holders have confirmed, without waiting for lost nodes", () => {
    const [one, ...rest] = next.confirmed;
    const early = recordAfter(...made, ...next.whole, ...rest);
    expect(early.others.map(({ state }) => state)).to.deep.equal(["active"]);
    const early2 = byNode("redealt-erased", "n1", first.hash, { party: 1 });
    expect(() => after(...made, ...next.whole, ...rest).apply(early2)).to.throw(HsmError);
    const all = [...made, ...next.whole, ...rest, ...(one === undefined ? [] : [one])];
    const [old] = recordAfter(...all).others;
    expect(old?.state).to.equal("retired");
    expect(old === undefined ? [] : nodesWithShare(old)).to.deep.equal(["n1", "n3"]);
    const receipts = [1, 3].map((party) =>
      byNode("redealt-erased", `n${party}`, first.hash, { party }),
    );
    const [gone] = recordAfter(...all, ...receipts).others;
    expect(gone === undefined ? ["?"] : nodesWithShare(gone)).to.deep.equal([]);
    // One that comes back although it was declared lost erases as well.
    after(...all).apply(byNode("redealt-erased", "n2", first.hash, { party: 2 }));
  });

  it("needs k holders' approvals of the same request before any share is released", async () => {
    const { redealRequest, approvals, releases, dealt } = next;
    const [a1 = first, a3 = first] = approvals;
    const [r1 = first, r3 = first] = releases;
    await refused("ERR_CONFLICT", [redealRequest], r1);
    await refused("ERR_CONFLICT", [redealRequest, a1], r1);
    await refused("ERR_CONFLICT", [redealRequest, a1, a3, r1], dealt);
    await refused(
      "ERR_UNKNOWN_SENDER",
      [redealRequest],
      byNode("redeal-approved", "n4", redealRequest.hash),
    );
    // An approval for another roster is none for this one.
    const other = course(first.hash, 1, ["n1", "n3"], ["n2", "n3", "n4"]);
    const [, b3 = first] = other.approvals;
    await refused("ERR_CONFLICT", [redealRequest, other.redealRequest, a1, b3], r1);
    await refused("ERR_UNKNOWN_KEY", [redealRequest, a1], b3);
    expect(
      redealsOf(recordAfter(...made, redealRequest, a1, a3, r1, r3))[0]?.released.size,
    ).to.equal(2);
  });

  it("needs all holders' approvals to lower the threshold", async () => {
    const holders = ["n1", "n2", "n3"];
    const wide = course(first.hash, 1, ["n1", "n2"], ["n1", "n2", "n3", "n4"], { threshold: 3 });
    const before = [...wide.whole];
    const narrow = course(wide.dealt.hash, 2, [...holders, "n4"], holders);
    const [r1 = first] = narrow.releases;
    await refused(
      "ERR_CONFLICT",
      [...before, narrow.redealRequest, ...narrow.approvals.slice(0, 3)],
      r1,
    );
    expect(recordAfter(...made, ...before, ...narrow.whole).dealing.epoch).to.equal(2);
  });

  it("has its redeal cancelled by one holder's veto, by the requester, or by any client after expiry", async () => {
    const { redealRequest, approvals, releases, dealt, accepted, activated } = next;
    const veto = byNode("redeal-vetoed", "n3", redealRequest.hash);
    const all = [...approvals, ...releases, dealt, ...accepted, activated];
    // What follows was under way: it changes nothing, and nobody is blamed for it.
    for (let come = 0; come < all.length; come++) {
      // Without k released shares there is no dealing that a node could accept.
      const end = come < all.indexOf(dealt) ? all.indexOf(dealt) + 1 : all.length;
      const record = recordAfter(
        ...made,
        redealRequest,
        ...all.slice(0, come),
        veto,
        ...all.slice(come, end),
      );
      expect(record.dealing.epoch, `after ${come} steps`).to.equal(0);
      expect(redealsOf(record)[0]?.end).to.match(/administrator of n3/);
      for (const one of record.others) expect(one.state).to.equal("abandoned");
    }
    const end = (client: string, time: string): StoredMessage =>
      byClient("redeal-ended", redealRequest.hash, client, { time });
    await refused("ERR_UNKNOWN_SENDER", [redealRequest], end("bob", at(59_999)));
    await refused("ERR_UNKNOWN_SENDER", [redealRequest], end("eve", at(60_000)));
    for (const [one, reason] of [
      [end("alice", at(1)), "Ctrl-C"],
      [end("bob", at(60_000)), "client bob: Ctrl-C"],
    ] as const) {
      expect(redealsOf(recordAfter(...made, redealRequest, one))[0]?.end).to.equal(reason);
    }
    const late = byNode("redeal-approved", "n1", redealRequest.hash, { time: at(60_000) });
    expect(redealsOf(recordAfter(...made, redealRequest, late))[0]?.approved.size).to.equal(0);
    const tooLate = byNode("redeal-vetoed", "n3", redealRequest.hash);
    expect(recordAfter(...made, ...next.whole, tooLate).dealing.epoch).to.equal(1);
  });

  it("needs no answer from a node that is declared lost, so that an attacker on that node cannot keep the old shares in use", async () => {
    const { redealRequest, approvals } = next;
    for (const type of ["redeal-vetoed", "redeal-approved", "redeal-released"]) {
      const said = byNode(type, "n2", redealRequest.hash);
      await refused("ERR_UNKNOWN_SENDER", [redealRequest, ...approvals], said);
    }
    // Nobody is silenced so who is to have a share again.
    const silenced = course(first.hash, 1, ["n1", "n3"], ["n1", "n2", "n4"], { lost: ["n2"] });
    await refused("ERR_CONFLICT", [], silenced.redealRequest);
  });

  it("keeps its public key and policy, and increments its epoch", async () => {
    const { redealRequest, approvals, releases } = next;
    const before = [redealRequest, ...approvals, ...releases];
    const dealt = (more: object): StoredMessage =>
      say("alice", {
        ...(JSON.parse(Buffer.from(next.dealt.payload).toString()) as object),
        ...more,
      });
    for (const wrong of [
      { modulus: "AQAC" },
      { encodings: ["raw"] },
      { maxInputs: 1 },
      { clients: ["alice"] },
      { token: "other" },
      { epoch: 1_000_001 },
      { threshold: 3 },
      { parties: ["n2", "n3", "n4"] },
      { minimum: 2 },
      { verificationKeys: ["AQAB"] },
    ]) {
      await refused("ERR_CONFLICT", before, dealt(wrong));
    }
    await refused(
      "ERR_UNKNOWN_SENDER",
      before,
      say("bob", bodyOf("redealt", { client: "bob", redeal: redealRequest.hash })),
    );
    // One that was given up has had its epoch.
    const veto = byNode("redeal-vetoed", "n1", redealRequest.hash);
    const again = course(first.hash, 2, ["n1", "n2"], ["n1", "n2", "n4"]);
    const tries = [...next.whole.slice(0, -1), veto, ...again.whole];
    const record = recordAfter(...made, ...tries);
    expect(dealingsOf(record).map(({ epoch, state }) => `${epoch} ${state}`)).to.deep.equal([
      "0 active",
      "1 abandoned",
      "2 active",
    ]);
  });

  it("skips no epoch number because a client claims that epoch without any approval", () => {
    const claim = course(first.hash, 1, [], ["n1", "n2", "n4"]);
    const claimed = [
      claim.redealRequest,
      byClient("redeal-ended", claim.redealRequest.hash),
      claim.dealt,
    ];
    const record = recordAfter(...made, ...claimed, ...next.whole);
    expect(record.dealing).to.include({ epoch: 1, hash: next.dealt.hash });
    // Release 0.2.0 counted the claim, so its histories continue with epoch 2.
    const released = course(first.hash, 2, ["n1", "n3"], ["n1", "n3", "n4"]);
    expect(recordAfter(...made, ...claimed, ...released.whole).dealing.epoch).to.equal(2);
  });

  it("can be redealt again from its old shares if too many new holders are lost before they confirm", () => {
    const failed = course(first.hash, 1, ["n1", "n2"], ["n2", "n3"]);
    const before = recordAfter(...made, ...failed.whole);
    expect(canRedealFromEarlier(before, before.others[0]!, [])).to.equal(false);
    const rescue = course(first.hash, 2, ["n1", "n2"], ["n1", "n2"], { lost: ["n3"] });
    const record = recordAfter(...made, ...failed.whole, ...rescue.whole, ...rescue.confirmed);
    expect(record.dealing).to.include({ epoch: 2, base: first.hash });
    const erasures = record.others.map((dealing) => {
      const shown = { record, dealing, party: 1 };
      const unprotected = {
        isUndestroyable: false,
        isClosed: () => false,
        isClient: () => true,
        lacksShareOf: () => false,
        isUnproven: () => false,
      };
      return erasureOf({ isUnused: false, shown, wasActive: true, ...unprotected }).when;
    });
    // The new shares do not descend from those of the failed handover.
    expect(erasures).to.deep.equal(["now", "by-administrator"]);
  });

  it("cannot be taken over by holders of old shares who reach the old threshold but not the current threshold", async () => {
    const grown = course(first.hash, 1, ["n1", "n2"], ["n1", "n2", "n3", "n4"], { threshold: 3 });
    const theft = course(first.hash, 2, ["n1", "n2"], ["n1", "n2"], { lost: ["n3", "n4"] });
    await refused(
      "ERR_CONFLICT",
      [...grown.whole, theft.redealRequest, ...theft.approvals],
      theft.releases[0]!,
    );
  });

  it("can be redealt from old shares whose holders an earlier request has declared lost", () => {
    const moved = course(first.hash, 1, ["n1", "n3"], ["n3", "n4"], { lost: ["n2"] });
    const record = recordAfter(...made, ...moved.whole);
    expect(canRedealFromEarlier(record, record.others[0]!, ["n3", "n4"])).to.equal(true);
  });

  it("gets a different list of allowed clients only if all its holders approve", async () => {
    const { parties, identities } = JSON.parse(
      Buffer.from(next.redealRequest.payload).toString(),
    ) as Record<string, unknown>;
    const none = {
      custodians: undefined,
      custodianKeys: undefined,
      opening: undefined,
      restores: undefined,
      lost: undefined,
    };
    const terms = {
      ...none,
      parties,
      identities,
      threshold: 2,
      expires: at(60_000),
      clients: ["bob"],
    };
    const redealRequest = byClient("redeal-wished", first.hash, "alice", terms);
    const steps = (type: string, ...nodes: string[]): StoredMessage[] =>
      nodes.map((node) => byNode(type, node, redealRequest.hash));
    const [release] = steps("redeal-released", "n1");
    await refused(
      "ERR_CONFLICT",
      [redealRequest, ...steps("redeal-approved", "n1", "n2")],
      release!,
    );
    const given = [
      redealRequest,
      ...steps("redeal-approved", "n1", "n2", "n3"),
      ...steps("redeal-released", "n1", "n2"),
    ];
    const dealt = (clients: string[]): StoredMessage =>
      say("alice", {
        ...(JSON.parse(Buffer.from(next.dealt.payload).toString()) as object),
        redeal: redealRequest.hash,
        clients,
      });
    await refused("ERR_CONFLICT", given, dealt(["alice", "bob"]));
    const { hash } = dealt(["bob"]);
    const accepted = next.accepted.map((_, i) =>
      byNode("redealt-accepted", ["n1", "n3", "n4"][i] ?? "", hash, { party: i + 1 }),
    );
    const record = recordAfter(
      ...made,
      ...given,
      dealt(["bob"]),
      ...accepted,
      byClient("redealt-activated", hash),
    );
    expect(record.proposal.clients).to.deep.equal(["bob"]);
    // The earlier shares are still there, and no longer sign for the client that was removed.
    const earlier = entryIn(record, record.others[0]!.hash, "n1");
    const ask = (client: string) => (): void =>
      requireAllowed(
        signRequest({ client, key: keyId, inputs: ["00".repeat(32)] }),
        earlier,
        cluster,
      );
    expect(ask("bob")).to.not.throw();
    await failure(ask("alice"), "ERR_REFUSED_BY_POLICY");
  });

  it("follows the first of two concurrent redeals", () => {
    const other = course(first.hash, 2, ["n1", "n2"], ["n1", "n2", "n4"]);
    const both = [...next.whole.slice(0, -1), ...other.whole.slice(0, -1)];
    const record = recordAfter(...made, ...both, other.activated, next.activated);
    expect(record.dealing.epoch).to.equal(2);
    expect(record.others.map(({ state }) => state)).to.deep.equal(["active", "abandoned"]);
    const late = course(first.hash, 3, ["n1", "n2"], ["n1", "n2", "n3"]);
    const after2 = recordAfter(...made, ...both, other.activated, late.redealRequest);
    expect(redealsOf(after2).at(-1)?.end).to.match(/changed the key.s shares first/);
  });

  it("is still relabelled and destroyed by events that name its first proposal, and then has old and new shares erased", () => {
    const record = recordAfter(...made, ...next.whole, byClient("relabelled", first.hash));
    expect(record.label).to.equal("other");
    const lives = after(...made, ...next.whole, byClient("destroyed", first.hash, "bob"));
    expect(lives.get(keyId)?.state).to.equal("destroyed");
    lives.apply(byNode("redealt-erased", "n4", next.dealt.hash, { party: 3 }));
    lives.apply(byNode("erased", "n2", first.hash, { party: 2 }));
  });

  it("always has one dealing that signs, for any events in any order", async () => {
    const other = course(first.hash, 1, ["n1", "n2", "n3"], ["n1", "n2"]);
    const third = course(next.dealt.hash, 2, ["n1", "n3", "n4"], ["n2", "n3", "n4"]);
    const courses = [next, other, third];
    const anything = courses.flatMap((one) => [
      ...one.whole,
      ...one.confirmed,
      byNode("redeal-vetoed", "n1", one.redealRequest.hash),
      byClient("redeal-ended", one.redealRequest.hash),
      ...one.confirmed.map((_, i) =>
        byNode("redealt-erased", `n${i + 1}`, one.dealt.hash, { party: i + 1 }),
      ),
    ]);
    const erased = [1, 2, 3].map((party) =>
      byNode("redealt-erased", `n${party}`, first.hash, { party }),
    );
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
            const record = lives.get(keyId);
            if (record === undefined) throw new TypeError("no key");
            const { dealing, others } = record;
            epochs.add(dealing.epoch);
            expect(dealing.state).to.equal("active");
            expect(dealing.holders.length).to.be.at.least(dealing.threshold);
            // Nothing is erased while it may be needed.
            const isSettled = dealing.confirmed.size === dealing.parties.length;
            const isNeeded = dealing.epoch > 0 && !isSettled;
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
