import { deserialize, serialize } from "node:v8";
import { expect } from "chai";
import { unlessRefused } from "../../src/base/errors.js";
import type { Cluster } from "../../src/identity/cluster.js";
import { proposalFor, proposalHash } from "../../src/identity/roster-change.js";
import type { KeyRecord, RedealRequest } from "../../src/keys/key-record.js";
import { neverHolders } from "../../src/keys/dealing.js";
import { KeyTracker, type TrackerState } from "../../src/keys/key-tracker.js";
import { planRecovery } from "../../src/keys/recovery.js";
import { isAutomaticMove, successionOf } from "../../src/keys/replacement.js";
import { refusalOf, warningsOn } from "../../src/node/keys/roster-review.js";
import { chainStart, signMessage, type StoredMessage } from "../../src/streams/wire/envelope.js";
import { keySubject } from "../../src/streams/wire/subjects.js";
import { failure } from "../support/errors.js";
import {
  adding,
  adoption,
  advance,
  clusterMessage,
  keyOf,
  rosterCluster,
  stepOf,
  type Change,
} from "../support/rosters.js";

const key = "a".repeat(32);
const nodes = ["n1", "n2", "n3", "n4", "n5"];
const clients = (...names: string[]): Change => ({ tokens: [{ name: "zones", clients: names }] });

/** THSM_KEY, and a member that has read each event when it was stored. */
class History {
  readonly cluster: Cluster = rosterCluster();
  readonly live = new KeyTracker(this.cluster);
  readonly messages: StoredMessage[] = [];

  get record(): KeyRecord {
    return this.live.get(key)!;
  }

  store(message: StoredMessage): void {
    this.messages.push({ ...message, seq: this.messages.length + 1 });
    unlessRefused(() => this.live.apply(message));
  }

  publish(sender: string, fields: object): void {
    const n = this.messages.length + 1;
    const time = new Date(1e12 + n).toISOString();
    const from = /^n\d/.test(sender) ? { node: sender, n, prev: chainStart } : { client: sender };
    const body = { version: 1, key, time, proposal: this.live.get(key)?.hash, ...from, ...fields };
    this.store({
      ...signMessage(keyOf(sender), "THSM_KEY", keySubject(body.key), body),
      seq: n,
      time,
    });
  }

  propose(client: string, parties = nodes): void {
    const scheme = {
      algorithm: "toy",
      scheme: "toy",
      public: "AAAA",
      encodings: ["digest"],
      hashes: ["sha256"],
      proofs: "always",
    };
    this.publish(client, {
      type: "proposed",
      epoch: 0,
      token: "zones",
      label: "ksk",
      id: "01",
      threshold: 3,
      minimum: 3,
      parties,
      ...scheme,
    });
  }

  generate(): this {
    this.propose("alice");
    for (const [index, node] of nodes.entries())
      this.publish(node, { type: "accepted", party: index + 1 });
    this.publish("alice", {
      type: "activated",
      accepted: [1, 2, 3, 4, 5],
      session: "A".repeat(22),
      rid: "A".repeat(22),
    });
    expect(this.record.state).to.equal("active");
    return this;
  }

  change(change: Change): void {
    const before = this.cluster.roster!;
    this.store(adoption(stepOf(before, change)));
    expect(this.cluster.roster?.version).to.equal(before.version + 1);
  }

  /** After a restart, and after the recovery of a lost store, members start with the newest roster. */
  expectSameVerdicts(): void {
    const { append, keys } = planRecovery(
      this.cluster,
      [{ name: "n1", messages: this.messages }],
      [],
    );
    expect(keys).to.deep.equal([this.record]);
    for (const messages of [this.messages, append]) {
      const replay = new KeyTracker(this.cluster);
      for (const message of messages) unlessRefused(() => replay.apply(message));
      expect(replay.get(key)).to.deep.equal(this.record);
    }
  }
}

describe("a member that reads key events and roster changes from THSM_KEY", () => {
  it("keeps a deletion cancelled after the cancelling client is retired, and refuses that client's later events", () => {
    const history = new History().generate();
    history.change(clients("alice", "bob", "eve"));
    history.publish("alice", { type: "let-go", ends: "2030-01-01T00:00:00.000Z" });
    expect(history.record.ends).to.be.a("string");
    history.publish("eve", { type: "kept" });
    history.change({ retire: ["eve"] });
    history.publish("eve", { type: "destroyed" });
    expect(history.record).to.include({ state: "active", ends: undefined });
    history.expectSameVerdicts();
  });

  it("still ignores an outside client's key destruction after that client is admitted, even if the event is stored again", () => {
    const history = new History().generate();
    history.publish("eve", { type: "destroyed" });
    const early = history.messages.at(-1)!;
    history.change(clients("alice", "eve"));
    history.store(early);
    expect(history.record.state).to.equal("active");
    history.expectSameVerdicts();
    history.publish("eve", { type: "destroyed" });
    expect(history.record.state).to.equal("destroyed");
  });

  it("lets a valid key reuse the id of a proposal whose client or node was admitted only later", () => {
    const history = new History();
    history.propose("carol");
    history.propose("bob", ["n1", "n2", "n6"]);
    history.generate();
    history.change(adding("client", "carol", clients("alice", "carol")));
    history.change(adding("node", "n6", { replaces: "n5" }));
    history.expectSameVerdicts();
  });

  it("applies a roster only from the stream position of its approvals, even if it already knows the roster", () => {
    const history = new History().generate();
    const step = stepOf(history.cluster.roster!, clients("eve"));
    history.store(adoption({ proposal: step.proposal, approvals: step.approvals.slice(1) }));
    history.publish("eve", { type: "destroyed" });
    history.store(adoption(step));
    expect(history.cluster.mayUse("eve", "zones")).to.equal(true);
    expect(history.record.state).to.equal("active");
    history.expectSameVerdicts();
  });

  it("applies a hand-edited roster only once a quorum of that roster's nodes has published it", () => {
    const history = new History();
    const step = stepOf(history.cluster.roster!, {
      ...clients("eve"),
      retire: ["n5"],
      byHand: true,
    });
    for (const node of ["n1", "n1", "n1", "n2", "n5"]) history.store(adoption(step, node));
    history.generate();
    history.cluster.adopt(history.cluster.roster!.successor(step, "own-file"));
    history.expectSameVerdicts();
    for (const node of ["n1", "n2", "n3"]) history.store(adoption(step, node));
    history.publish("eve", { type: "destroyed" });
    expect(history.record.state).to.equal("destroyed");
    history.expectSameVerdicts();
  });

  it("does not apply a roster that only the newly added node has published", () => {
    const history = new History();
    const step = stepOf(
      history.cluster.roster!,
      adding("node", "n6", { ...clients("eve"), quorum: 4 }),
    );
    history.store(adoption(step, "n6"));
    history.generate().store(adoption(step));
    history.expectSameVerdicts();
  });

  it("applies a hand-edited roster at the same stream position even if the nodes that publish it already name the next roster", () => {
    for (const ahead of [["n1"], ["n1", "n2", "n3"]]) {
      const history = new History().generate();
      const byHand = advance(history.cluster, { byHand: true, retire: ["bob"] });
      const later = stepOf(byHand, {});
      history.store(adoption(byHand.step!, "n1"));
      for (const node of ["n1", "n2", "n3"])
        history.store(
          adoption(
            byHand.step!,
            node,
            ahead.includes(node) ? proposalHash(later.proposal) : byHand.hash,
          ),
        );
      history.publish("bob", { type: "destroyed" });
      history.store(adoption(later));
      expect([history.record.state, history.live.rosters.inForce?.version]).to.deep.equal([
        "active",
        3,
      ]);
      history.expectSameVerdicts();
    }
  });

  it("applies a later hand-edited roster although too many nodes of the previous hand-edited roster are gone", () => {
    const cluster = rosterCluster();
    const rosters = [
      advance(cluster, { byHand: true }),
      advance(cluster, { byHand: true, retire: ["n4", "n5"], quorum: 2 }),
    ];
    const tracker = new KeyTracker(cluster);
    for (const roster of rosters) {
      for (const node of ["n1", "n2"])
        tracker.apply(adoption(roster.step!, node, cluster.roster!.hash));
      expect(tracker.rosters.inForce).to.equal(roster);
    }
  });

  it("never switches to a roster that conflicts with the roster it has accepted", async () => {
    const cluster = rosterCluster();
    const rival = adoption(stepOf(cluster.roster!, clients("eve")));
    const own = advance(cluster, clients("alice"));
    const tracker = new KeyTracker(cluster);
    await failure(() => tracker.apply(rival), "ERR_CONFLICT");
    expect(tracker.rosters.unrecorded).to.equal(own);
    tracker.apply(adoption(own.step!));
    tracker.apply(rival);
    expect([cluster.roster, tracker.rosters.inForce]).to.have.members([own, own]);
  });

  it("keeps one operator's roster proposals while another operator floods the stream, also in a snapshot", async () => {
    const history = new History();
    const propose = (operator: string): StoredMessage =>
      clusterMessage(operator, {
        type: "roster-proposed",
        operator,
        proposal: proposalFor(history.cluster.roster!, {}),
      });
    history.change({});
    history.store(propose("op"));
    for (let count = 0; count < 40; count++) history.store(propose("op2"));
    const restarted = new KeyTracker(history.cluster);
    restarted.restore(deserialize(serialize(history.live.snapshot())) as TrackerState);
    expect(restarted.rosters.inForce?.version).to.equal(2);
    expect([...restarted.rosters.proposals.values()].map(({ operator }) => operator))
      .to.include("op")
      .and.have.length(17);
    history.change({ retire: ["op2"] });
    expect(history.live.rosters.proposals.size).to.equal(0);
    await failure(() => history.live.apply(propose("op2")), "ERR_UNKNOWN_SENDER");
  });
});

describe("a node administrator's approval of a node's replacement", () => {
  it("also covers a key's resharing, but only one that swaps the replaced nodes for their successors and changes nothing else", () => {
    const history = new History().generate();
    const { cluster, record } = history;
    const request = {
      type: "reshare-proposed",
      proposal: record.hash,
      threshold: 3,
      parties: nodes,
    };
    const covers = (more: object, approved = cluster.rosters): boolean =>
      isAutomaticMove(
        cluster,
        record,
        { ...request, ...more } as RedealRequest,
        new Set(approved.map(({ hash }) => hash)),
        () => true,
      );
    expect(covers({})).to.equal(false);
    history.change(adding("node", "n6", { replaces: "n2" }));
    history.change(adding("node", "n7", { replaces: "n6" }));
    history.change(adding("node", "n8", { quorum: 4 }));
    request.parties = nodes.with(1, "n7");
    expect(covers({})).to.equal(true);
    for (const at of [1, 2]) expect(covers({}, cluster.rosters.toSpliced(at, 1))).to.equal(false);
    for (const more of [
      { type: "redeal-proposed" },
      { proposal: chainStart },
      { threshold: 5 },
      { custodians: ["eve"] },
      { clients: ["alice"] },
      { parties: nodes.with(1, "n6") },
      { parties: nodes.with(1, "n8") },
      { parties: request.parties.slice(0, 3) },
      { parties: [...request.parties, "n8"] },
    ]) {
      expect(covers(more), JSON.stringify(more)).to.equal(false);
    }
    history.change({ retire: ["n5"] });
    expect(successionOf(cluster, record)).to.equal(undefined);
  });

  for (const [what, holders, isCovered] of [
    ["the replaced node", [1, 3, 4, 5], true],
    ["another node", [1, 2, 3, 4], false],
    ["the replaced node and another", [1, 3, 4], false],
  ] as const) {
    it(`${isCovered ? "covers" : "does not cover"} the resharing of a key of which ${what} never got a share`, () => {
      const history = new History().generate();
      const { cluster, record: whole } = history;
      const record = { ...whole, dealing: { ...whole.dealing, holders, everHolders: holders } };
      history.change(adding("node", "n6", { replaces: "n2" }));
      const request = {
        type: "reshare-proposed",
        proposal: record.hash,
        threshold: 3,
        parties: nodes.with(1, "n6"),
        absent: neverHolders(record.dealing).filter((node) => node !== "n2"),
      };
      const approved = new Set([cluster.roster!.hash]);
      expect(
        isAutomaticMove(cluster, record, request as unknown as RedealRequest, approved, () => true),
      ).to.equal(isCovered);
    });
  }
});

describe("a resharing that gives a share to a node that has missed the generation", () => {
  function coverage(
    missed: readonly number[],
    { terms = {}, key: facts = {}, change, isKnown = true }: Variation = {},
  ): boolean {
    const history = new History().generate();
    const { cluster, record: whole } = history;
    const holders = [1, 2, 3, 4, 5].filter((party) => !missed.includes(party));
    const ed25519 = { algorithm: "ed25519", scheme: "frost" };
    const proposal = Object.assign(whole.proposal, ed25519);
    const sharing = { holders, everHolders: holders, requires: ["resharing"] };
    const dealing = { ...whole.dealing, proposal, ...sharing };
    const record = { ...whole, dealing, ...facts };
    if (change !== undefined) history.change(change);
    const request = {
      type: "reshare-proposed",
      proposal: record.hash,
      threshold: 3,
      parties: nodes,
      absent: neverHolders(dealing),
      ...terms,
    };
    return isAutomaticMove(cluster, record, request as RedealRequest, new Set(), () => isKnown);
  }
  interface Variation {
    readonly terms?: object;
    readonly key?: Partial<KeyRecord>;
    readonly change?: Change;
    readonly isKnown?: boolean;
  }

  it("needs no approval for one node, but does for none or for two", () => {
    expect([[2], [], [2, 3]].map((missed) => coverage(missed))).to.deep.equal([true, false, false]);
  });

  for (const [what, variation] of Object.entries<Variation>({
    "the asked node knows that it had a share": { isKnown: false },
    "the key is guarded or locked": { key: { wasGuarded: true } },
    "that node is retired": { change: { retire: ["n2"] } },
    "another node is retired": { change: { retire: ["n5"] } },
    "a holder proves no share either": { terms: { absent: ["n1", "n2"] } },
    "the threshold changes": { terms: { threshold: 4 } },
    "the clients change": { terms: { clients: ["alice"] } },
    "it makes a backup": { terms: { custodians: ["eve"] } },
    "a holder is left out": { terms: { parties: nodes.slice(0, 4) } },
    "the generation did not name a receiver": {
      change: adding("node", "n6", { quorum: 4 }),
      terms: { parties: [...nodes, "n6"] },
    },
    "it has a dealer": { terms: { type: "redeal-proposed" } },
  })) {
    it(`needs approvals if ${what}`, () => {
      expect(coverage([2], variation)).to.equal(false);
    });
  }
});

describe("a node's review of a proposed roster", () => {
  const [ann, eve] = ["a", "e"].map((name) => ({
    name,
    key: Buffer.alloc(64, name).toString("base64url"),
  }));
  const keys = { threshold: 4, custodians: [ann!], custodianThreshold: 3 };

  it("refuses starting settings for a new node that are weaker than its own, and an overlong handover period", () => {
    const cluster = rosterCluster({ keys });
    const refusal = (settings: object, more: Change = {}): string | undefined => {
      const change = adding("node", "n6", {
        replaces: "n2",
        settings: { destroyDelayDays: 7, keys, ...settings },
        ...more,
      });
      const next = cluster.roster!.preview(proposalFor(cluster.roster!, change));
      return refusalOf({ cluster, destroyDelaySeconds: 7 * 86_400, now: () => 0 }, next.change!);
    };
    expect(refusal({}, { loginUntil: "1970-01-08T00:00:00.000Z" })).to.equal(undefined);
    expect(refusal({ destroyDelayDays: 30, keys: { threshold: 5 } })).to.equal(undefined);
    expect(refusal({ destroyDelayDays: 6.9 })).to.include("deletion delay");
    expect(refusal({ keys: undefined })).to.include("without the section");
    expect(refusal({ keys: { ...keys, threshold: undefined } })).to.include("at least 4");
    expect(refusal({ keys: { ...keys, custodians: [ann, eve] } })).to.include("custodian e");
    expect(refusal({ keys: { ...keys, custodianThreshold: 2 } })).to.include("custodian threshold");
    expect(refusal({}, { loginUntil: "1970-01-10T00:00:00.000Z" })).to.include("login");
  });

  it("warns if keys would stop signing, or if the retired nodes' disks would suffice to approve another roster", () => {
    const { cluster, record } = new History().generate();
    const warnings = (change: Change): string =>
      warningsOn(cluster, cluster.roster!.preview(proposalFor(cluster.roster!, change)), [
        record,
      ]).join("\n");
    expect(warnings(adding("node", "n6", { replaces: "n2" }))).to.equal("");
    expect(warnings(clients())).to.match(/ksk.*no client may use/);
    expect(warnings({ retire: ["op", "op2"] })).to.include("no operator remains");
    expect(warnings({ dealers: ["alice", "bob"] })).to.equal("");
    expect(warnings({ dealers: ["eve"] })).to.include("no dealer may use token zones");
    const shrinking = warnings({ retire: ["n3", "n4", "n5"], quorum: 2 });
    for (const text of [
      "only 2 stay",
      "the threshold is 3",
      "every node must approve",
      "Wipe their disks",
    ])
      expect(shrinking).to.include(text);
  });
});
