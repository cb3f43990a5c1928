import { expect } from "chai";
import { isOutOfOrder, type MarginView } from "../../src/client/keys/margins.js";
import { exclusionOf, findingsOfMembers } from "../../src/health/cluster/members.js";
import type { KeyRecord } from "../../src/keys/key-record.js";
import { KeyTracker } from "../../src/keys/key-tracker.js";
import { idsNeedingRestore } from "../../src/admin/key/select.js";
import { resharedBytes, resharingsLeft, resharingStep } from "../../src/scheme/rsa/reshared.js";
import { toBase64url } from "../../src/base/util/encoding.js";
import { rosterCluster } from "../support/rosters.js";
import { numbersOf, testKey } from "../support/keys.js";
import {
  maxListedKeys,
  type NodeHealthReport,
  type ShareGaps,
} from "../../src/streams/wire/beats.js";
import { clusterDigest, hashGrant } from "../../src/streams/wire/cluster-digest.js";
import type { StoredMessage } from "../../src/streams/wire/envelope.js";
import { cluster, clusterWith, say, withoutEve } from "../keys/members.js";
import { examples } from "../streams/examples.js";
import { clusterFaultsOf } from "../../src/streams/layout/faults.js";
import { judgeCluster } from "../../src/health/cluster/health.js";
import { countSpares, listMargins } from "../../src/health/cluster/reserves.js";
import { deletionRules } from "../../src/health/cluster/rules/deletions.js";
import { describeOlder, keyRules } from "../../src/health/cluster/rules/keys.js";
import { applyRules } from "../../src/health/cluster/rules/rule.js";
import { shareRules } from "../../src/health/cluster/rules/shares.js";
import { View } from "../../src/health/cluster/view.js";
import { findInKeys } from "./view-fixture.js";

const keyId = String(examples["proposed"]?.body["key"]);
const proposed = say("alice", {
  ...examples["proposed"]?.body,
  modulus: Buffer.alloc(128, 0xff).toString("base64url"),
});
const event = (type: string, who: string, more: object): StoredMessage =>
  say(who, { ...examples[type]?.body, proposal: proposed.hash, ...more });
const parties = [1, 2, 3];
const production = Object.defineProperty(clusterWith([]), "isProduction", { value: true });

function recordsAfter(...messages: StoredMessage[]): KeyRecord[] {
  const lives = new KeyTracker(cluster);
  const accepted = parties.map((party) =>
    event("accepted", `n${party}`, { node: `n${party}`, party }),
  );
  for (const message of [proposed, ...accepted, event("activated", "alice", {}), ...messages])
    lives.apply(message);
  return [...lives.all()];
}

function lacking(keys: string[], cause = "missing"): Partial<ShareGaps> {
  return { unusable: keys.map((key) => ({ key, cause })) };
}

/** All nodes work, and those in `nodes` have sent a report with these changes. */
function viewOf(nodes: string[], changes: Partial<NodeHealthReport> = {}): MarginView {
  const lists = { unusable: [], unrecorded: [], findings: [] };
  const report = { cluster: clusterDigest(cluster), lifetimeMs: 120_000, ...lists, ...changes };
  return { cluster, reports: new Map(nodes.map((node) => [node, report])), isWorking: () => true };
}

/** The same in a cluster whose nodes have this host's roster. */
function memberViewOf(nodes: string[], changes: Partial<NodeHealthReport>): MarginView {
  const own = rosterCluster();
  const same = { cluster: clusterDigest(own), rosterVersion: 1, rosterHash: own.roster!.hash };
  return { ...viewOf(nodes, { ...same, ...changes }), cluster: own };
}

/** What the rules on shares and destroyed keys find. */
function sharesOf(records: KeyRecord[], { cluster: own, reports, isWorking, client }: MarginView) {
  const view = new View(own, {
    records,
    tracker: new KeyTracker(own),
    greetings: [{ server: "nats://host:4222", name: "s1" }],
    nodes: parties.map((party) => ({ node: `n${party}`, alive: isWorking(`n${party}`) })),
    nodeReports: reports,
    ...(client && { name: client, role: "client" }),
  });
  const { findings } = applyRules([...shareRules, ...deletionRules], view);
  return { view, findings, margins: listMargins(view) };
}

function findingsOnKeys(records: KeyRecord[], nowMs = 0, own = cluster) {
  return findInKeys(keyRules, own, records, { nowMs }).findings;
}

/** The warnings on one key's older shares. */
function textsOn(older: Parameters<typeof describeOlder>[0], nodes: View["nodes"] = []): string[] {
  return [...describeOlder(older, new View(cluster, { nodes }))];
}

describe("thsm status, when it evaluates the nodes' reports on their shares,", () => {
  function look(records: KeyRecord[], nodes: string[], gaps: Partial<ShareGaps>): [string, string] {
    const { view, findings } = sharesOf(records, viewOf(nodes, gaps));
    const warnings = findings.map(({ text }) => text);
    return [judgeCluster(view, findings).words, warnings.join("\n")];
  }
  const other = "f".repeat(32);

  it("does not call a key lost because it, or many others, reached a rate limit", () => {
    const nodes = ["n1", "n2", "n3"];
    const missing = Array.from({ length: maxListedKeys }, (_, i) =>
      i.toString(16).padStart(32, "0"),
    );
    expect(look(recordsAfter(), nodes, lacking(missing, "rate-limited"))[0]).to.equal(
      "SIGNING WORKS",
    );
    const [verdict, warnings] = look(recordsAfter(), nodes, lacking([keyId], "rate-limited"));
    expect(verdict).to.equal("NO SIGNING");
    expect(warnings).to.include("cannot sign for now").and.not.include("lost");
  });

  it("counts only holders that have their share", () => {
    expect(look(recordsAfter(), [], {})).to.deep.equal(["SIGNING WORKS", ""]);
    expect(look(recordsAfter(), ["n1"], lacking([keyId]))[0]).to.equal("SIGNING WORKS");
    const [verdict, warnings] = look(recordsAfter(), ["n1", "n2"], lacking([keyId]));
    expect(verdict).to.equal("NO SIGNING");
    expect(warnings).to.match(/n2 lacks its share .* thsm cluster recover/);
    const cutShort = Array.from({ length: maxListedKeys }, () => other);
    expect(look(recordsAfter(), ["n1", "n2"], lacking(cutShort))[0]).to.equal("NO SIGNING");
  });

  it("selects no keys for a restore from a list of missing shares that is cut short", () => {
    const select = (missing: string[], lost: string[], token = "zones"): string[] => {
      const view = viewOf(["n1", "n2"], lacking(missing));
      const { margins } = sharesOf(recordsAfter(), view);
      const backedUp = margins.map((one) => Object.assign({}, one, { hasBackup: true }));
      return idsNeedingRestore(backedUp, lost, [token]);
    };
    const cutShort = Array.from({ length: maxListedKeys }, () => other);
    expect(select([other], [])).to.deep.equal([]);
    expect(() => select(cutShort, [])).to.throw(/cannot tell.*backup restore --all/);
    expect(select(cutShort.with(0, keyId), []), "listed").to.deep.equal([keyId]);
    expect(select(cutShort, ["n1", "n2"]), "declared lost").to.deep.equal([keyId]);
    expect(select(cutShort, [], "other"), "left to another client").to.deep.equal([keyId]);
  });

  it("advises a redeal for a key that allows only a retired client", () => {
    const advice = (clients: string[], of: MarginView["cluster"]): string | undefined => {
      const records = recordsAfter().map((one) =>
        Object.assign({}, one, { proposal: Object.assign({}, one.proposal, { clients }) }),
      );
      const { findings } = sharesOf(records, { ...viewOf([]), cluster: of });
      return findings.find(({ code }) => code === "key-without-client")?.text;
    };
    expect(advice(["eve"], withoutEve)).to.include("thsm key redeal KEY --client alice");
    expect(advice(["eve"], cluster)).to.match(/Add eve.* thsm cluster change --token/);
  });

  it("counts a key that THSM_KEY lacks as unable to sign, unless only one node has a share of it and other keys work", () => {
    const unrecorded = [other];
    const [verdict, warnings] = look([], ["n1"], { unrecorded });
    expect(verdict).to.equal("NO SIGNING");
    expect(warnings).to.match(/no record of.* thsm cluster recover.* thsm node erase/);
    expect(warnings).to.include("only if you ordered a redeal").and.not.include("never erases");
    expect(look(recordsAfter(), ["n1", "n2"], { unrecorded })[0]).to.equal(
      "SIGNING WORKS WITH 1 OF 2 KEYS",
    );
    expect(look(recordsAfter(), ["n1"], { unrecorded })[0]).to.equal("SIGNING WORKS");
  });

  it("advises thsm node erase for a node that keeps an old share on purpose, and a start for an absent node with an old share", () => {
    const older = {
      keyId,
      label: "ksk",
      epoch: 0,
      nodes: ["n1", "n2"],
      unconfirmed: [],
      keeping: ["n2"],
    };
    const [absent, keeping] = textsOn(older);
    expect(absent)
      .to.include("n1 still has a share of epoch 0: start that node")
      .and.not.include("erase");
    expect(keeping)
      .to.include("n2 deliberately keeps a share")
      .and.include(`thsm node erase ${keyId}`);
    expect(keeping).to.include("docs/repair/recovery.md");
  });

  it("advises starting a node that was down while the new shares were proved", () => {
    const older = { keyId, label: "", epoch: 0, nodes: ["n2"], keeping: ["n2"], unconfirmed: [] };
    const nodes = [{ node: "n2", alive: false }];
    const [text] = textsOn(older, nodes);
    expect(text).to.include("start that node").and.not.include("erase");
  });

  it("does not advise erasing an old share while the new shares are not proven valid", () => {
    const older = { keyId, label: "ksk", epoch: 0, nodes: ["n2"], keeping: ["n2"] };
    for (const cause of [{ unconfirmed: [], isUnproven: true }, { unconfirmed: ["n3"] }]) {
      expect(textsOn({ ...older, ...cause }).join())
        .to.include("Do not erase")
        .and.not.include("thsm node erase");
    }
  });
});

describe("the check of each key's redundancy in thsm status", () => {
  const lacks = (cause: string): Partial<NodeHealthReport> => lacking([keyId], cause);
  const foreign = { cluster: "0".repeat(32) };
  function judge(
    view: MarginView,
    records = recordsAfter(),
  ): [number | undefined, string[], string] {
    const { margins, findings } = sharesOf(records, view);
    const codes = [...new Set(findings.map(({ code }) => code))];
    return [margins[0]?.spare, codes, findings.map(({ text }) => text).join("\n")];
  }

  for (const cause of ["missing", "damaged", "in-memory"]) {
    it(`advises a restore if too many shares are ${cause}`, () => {
      expect(judge(viewOf(["n1"], lacks(cause))).slice(0, 2)).to.deep.equal([
        0,
        ["share-unusable", "key-at-risk"],
      ]);
      const [spare, codes, text] = judge(viewOf(["n1", "n2"], lacks(cause)));
      expect([spare, codes]).to.deep.equal([-1, ["key-needs-restore", "share-unusable"]]);
      expect(text).to.include(
        `only 1 of the 2 necessary shares is left (n1: ${cause}, n2: ${cause})`,
      );
      expect(text).to.include("First run thsm doctor on n1, n2").and.not.include("impossible");
    });
  }

  it("does not say that a key cannot sign while a node has its share in memory", () => {
    const view = {
      ...viewOf(["n1"], lacks("in-memory")),
      isWorking: (node: string) => node !== "n3",
    };
    expect(judge(view)[2]).to.include("can sign at most as long as").and.not.include("cannot sign");
  });

  for (const cause of ["stopped", "rate-limited", "inactive", "of-a-later-release"]) {
    it(`does not call a share lost that is ${cause}`, () => {
      const [spare, codes] = judge(viewOf(["n1", "n2"], lacks(cause)));
      expect([spare, codes]).to.deep.equal([-1, ["key-without-quorum", "share-unusable"]]);
    });
  }

  it("warns while the last key of a token is destroyed and can be revived", () => {
    const destroyed = event("destroyed", "alice", { client: "alice" });
    const time = "2026-03-01T00:00:00.000Z";
    const delayed = ["n1", "n2", "n3"].map((node) =>
      event("erasure-scheduled", node, { node, id: destroyed.hash, seconds: 86_400, time }),
    );
    expect(judge(viewOf([]), recordsAfter(destroyed))[1]).to.deep.equal([]);
    const { findings, view } = sharesOf(recordsAfter(destroyed, ...delayed), viewOf([]));
    expect(findings.map(({ code }) => code)).to.deep.equal(["key-destroyed"]);
    expect(countSpares(view), "a destroyed key does not count in the verdict").to.deep.equal(
      countSpares(sharesOf([], viewOf([])).view),
    );
  });

  it("names keys that a retired node holds", () => {
    const retiring = (...nodes: string[]): MarginView => ({
      ...viewOf([]),
      cluster: clusterWith(nodes),
    });
    expect(judge(retiring("n1")).slice(0, 2)).to.deep.equal([0, ["key-not-moved", "key-at-risk"]]);
    expect(judge(retiring("n1", "n2")).slice(0, 2)).to.deep.equal([-1, ["key-needs-restore"]]);
  });

  describe("for a 3-of-3 ECDSA key", () => {
    const records = recordsAfter().map((one) => {
      const ecdsa = { algorithm: "p256", scheme: "prss", threshold: 3 };
      const proposal = Object.assign({}, one.proposal, ecdsa);
      return Object.assign({}, one, {
        proposal,
        dealing: { ...one.dealing, proposal, threshold: 3, requires: ["round-tags"] },
      });
    });

    it("names the nodes that have not yet erased old shares which sign without authenticated round messages", () => {
      const record = records[0]!;
      const textWith = (state: "retired" | "proposed", erased: number[]) => {
        const earlier = { ...record.dealing, state, requires: [], erased: new Set(erased) };
        return findingsOnKeys([{ ...record, others: [earlier] }]).find(
          ({ code }) => code === "key-lacks-tags",
        )?.text;
      };
      expect(textWith("retired", [1, 3])).to.include("remain on n2,");
      expect(textWith("proposed", [1, 3])).to.include("remain on n2,");
      expect(textWith("retired", [1, 2, 3])).to.equal(undefined);
    });

    it("does not report the key as at risk while it has all shares", () => {
      expect(judge(viewOf([]), records)[1]).to.deep.equal([]);
    });

    it("advises replacing a node after one share is lost, and reports the key as lost after two", () => {
      const [, codes, text] = judge(viewOf(["n1"], lacks("missing")), records);
      expect(codes).to.deep.equal(["key-without-quorum", "share-unusable", "key-at-risk"]);
      expect(text)
        .to.include("--replace")
        .and.not.match(/backup restore|is lost|--repair/);
      const retired = { ...viewOf([]), cluster: clusterWith(["n1"]) };
      expect(judge(retired, records)[2]).to.include("It is not lost");
      const two = judge(viewOf(["n1", "n2"], lacks("missing")), records);
      expect(two[2]).to.include("only 1 of the 2 necessary shares");
    });
  });

  it("advises --repair for a guarded key's damaged share if enough other holders are left", () => {
    const records = recordsAfter().map((one) => Object.assign({}, one, { wasGuarded: true }));
    expect(judge(viewOf(["n1"], lacks("damaged")), records)[2]).to.include("KEY --repair n1\n");
  });

  it("does not count a node whose cluster.toml lacks the client", () => {
    const view = viewOf(["n1", "n2"], { ...foreign, grants: [hashGrant(cluster, "zones", "bob")] });
    const spares = ["alice", "bob", undefined].map((client) => judge({ ...view, client })[0]);
    expect(spares).to.deep.equal([-1, 1, 1]);
    expect(judge(viewOf(["n1"], { ...foreign, unrecorded: [keyId] }))[0]).to.equal(0);
  });

  it("does not count a node that cannot exchange round messages, except for RSA", () => {
    const view = viewOf(["n1"], {
      findings: [{ code: "permission-denied", stops: "rounds", text: "it may not" }],
    });
    const elliptic = recordsAfter().map((one) =>
      Object.assign({}, one, { proposal: Object.assign({}, one.proposal, { algorithm: "p256" }) }),
    );
    expect([judge(view)[0], judge(view, elliptic)[0]]).to.deep.equal([1, 0]);
  });

  it("does not count a node whose clock is so wrong that it would refuse every request", () => {
    const offsets = [0, 20_000, 26_000, -90_000, -96_000];
    const refusing = offsets.map((clockMs) => isOutOfOrder(undefined, clockMs, 25_000));
    expect(refusing).to.deep.equal([false, false, true, false, true]);
    const view = memberViewOf(["n1"], { lifetimeMs: 1000 });
    expect(isOutOfOrder(view.reports.get("n1"), 0, 25_000)).to.equal(true);
    const [finding] = findingsOfMembers([{ node: "n1", alive: true, clockMs: 0 }], view, 25_000);
    expect(finding).to.include({ code: "request-lifetime", node: "n1" });
  });
});

describe("the warnings of thsm status on members and unfinished work", () => {
  it("name a node that has another roster or another section [keys]", () => {
    const codes = (changes: Partial<NodeHealthReport>): string[] =>
      findingsOfMembers([], memberViewOf(["n2"], changes), 1).map(
        ({ code, node }) => `${code} ${node}`,
      );
    expect(codes({})).to.deep.equal([]);
    expect(codes({ cluster: "0".repeat(32) })).to.deep.equal(["cluster-file-differs n2"]);
    expect(codes({ rosterVersion: 2, rosterHash: "0".repeat(64) })).to.deep.equal([
      "roster-differs n2",
    ]);
  });

  it("name a client that is retired or has lost its token", () => {
    const text = (client: string, of = cluster): string | undefined =>
      exclusionOf(recordsAfter(), { ...viewOf([]), cluster: of, client })?.text;
    expect([text("alice"), text("eve")]).to.deep.equal([undefined, undefined]);
    expect(text("eve", withoutEve)).to.include("is retired");
    const moved = clusterWith([], [{ name: "other", clients: ["alice"] }]);
    expect(text("alice", moved)).to.include("no longer belongs to token zones");
    expect(text("bob", moved)).to.include("belongs to no token");
    const { findings } = sharesOf(recordsAfter(), { ...viewOf([]), cluster: moved });
    expect(findings.map(({ code }) => code)).to.deep.equal(["key-without-client"]);
  });

  it("never take a node without a readable report for a healthy one", () => {
    const view = memberViewOf([], {});
    const codes = (software: string): string[] =>
      findingsOfMembers([{ node: "n1", alive: true, software }], view, 10_000).map(
        ({ code, node }) => `${code} ${node}`,
      );
    expect(codes("0.6.0-gb90899f2")).to.deep.equal(["unchecked n1"]);
    expect(codes("0.9.0")).to.deep.equal(["unchecked n1"]);
  });

  it("do not rely on a single node's report of a stream's state", () => {
    const found = { code: "stream-full", stops: "signing", stream: "THSM_REQ" };
    const full = { findings: [{ ...found, text: "THSM_REQ is full" }] };
    const count = (agreeing: string[], others: string[]): number =>
      clusterFaultsOf(
        [],
        [...viewOf(agreeing, full).reports.values(), ...viewOf(others).reports.values()],
      ).length;
    expect([count(["n1"], ["n2", "n3"]), count(["n1", "n2"], ["n3"])]).to.deep.equal([0, 1]);
    expect(count(["n1"], [])).to.equal(0);
    const advice = { findings: [{ ...found, text: "delete it" }] };
    const reports = [viewOf(["n1", "n2"], full), viewOf(["n3"], advice)];
    const [fault] = clusterFaultsOf(
      [],
      reports.flatMap((view) => [...view.reports.values()]),
    );
    expect(fault?.text).to.equal("THSM_REQ is full");
  });

  it("name a redeal that waits, and a refresh that has expired", () => {
    const expires = "2026-01-01T00:10:00.000Z";
    const open = { end: undefined, request: { proposal: proposed.hash, client: "alice", expires } };
    const redeal = { ...open, approved: new Set(), released: new Set(), needed: 2 };
    const records = recordsAfter().map((one) =>
      Object.assign({}, one, {
        changes: [
          { ...redeal, kind: "redeal" },
          { ...open, kind: "refresh" },
        ],
      }),
    );
    const codes = (ms: number): string[] =>
      findingsOnKeys(records, Date.parse(expires) + ms).map(({ code }) => code);
    expect([codes(-1), codes(1)]).to.deep.equal([["redeal-unfinished"], ["refresh-unfinished"]]);
  });

  it("name a key that a daemon or a person should have refreshed long ago", () => {
    const [record] = recordsAfter();
    const dealtMs = Date.parse(record!.dealing.proposal.time);
    const backups = [{ dealing: record!.dealing.hash, opening: 1, custodians: [] }] as never;
    const codes = (days: number, hasBackup = true, changes = {}): string[] =>
      findingsOnKeys(
        [{ ...record!, ...(hasBackup && { backups }), ...changes }],
        dealtMs + days * 86_400_000,
        production,
      ).map(({ code }) => code);
    for (const wasGuarded of [false, true])
      expect(codes(181, true, { wasGuarded })).to.deep.equal(["refresh-unfinished"]);
    const imported = {
      proposal: { ...examples["proposed"]?.body, algorithm: "rsa", imported: true },
    };
    expect([codes(179), codes(181, false), codes(181, true, imported)].flat()).to.deep.equal([]);
  });

  it("name a joint refresh and a resharing that have expired", () => {
    const expires = "2026-01-01T00:10:00.000Z";
    const open = { end: undefined, request: { proposal: proposed.hash, client: "alice", expires } };
    const codes = (ms: number, ...changes: object[]): string[] =>
      findingsOnKeys(
        recordsAfter().map((one) => Object.assign({}, one, { changes })),
        Date.parse(expires) + ms,
      ).map(({ code }) => code);
    const refresh = { ...open, kind: "joint", purpose: "refresh" };
    expect([codes(-1, refresh), codes(1, refresh)]).to.deep.equal([[], ["refresh-unfinished"]]);
    const redeal = { ...open, kind: "redeal", hash: "a", released: new Set() };
    const attempt = { ...refresh, purpose: "redeal", parent: "a" };
    expect([codes(1, redeal), codes(1, redeal, attempt)]).to.deep.equal([
      [],
      ["redeal-unfinished"],
    ]);
  });

  it("name an RSA key that can be reshared only two more times", () => {
    const dealt = testKey(1024);
    let { group } = dealt;
    const { threshold, parties: count } = group;
    const names = Array.from({ length: count }, (_, i) => `n${i + 1}`);
    const dealers = names.map((_, i) => i + 1).slice(-threshold);
    const record = recordsAfter()[0] ?? expect.fail("no key");
    const dealing = { ...record.dealing, requires: ["resharing"] };
    const warned: number[] = [];
    while (resharingsLeft(group) > 0) {
      const { next } = resharingStep(group, { threshold, parties: count, dealers });
      group = { ...group, reshared: next };
      const fields = { threshold, parties: names, public: toBase64url(resharedBytes(next)) };
      const proposal = Object.assign({}, record.proposal, numbersOf(dealt), fields);
      const [finding] = findingsOnKeys([{ ...record, dealing, proposal }]);
      const [guarded] = findingsOnKeys([{ ...record, dealing, proposal, wasGuarded: true }]);
      expect(guarded?.text).to.equal(finding?.text.split(", or shorten")[0]);
      if (finding?.code === "resharing-limit") warned.push(resharingsLeft(group));
    }
    expect(warned).to.deep.equal([2, 1, 0]);
  });

  it("ignore a different order of the entries when comparing the hosts' cluster.toml", () => {
    const tokens = cluster.tokens.map(({ name, clients }) => ({
      name,
      clients: clients.toReversed(),
    }));
    expect(clusterDigest(clusterWith([], tokens.toReversed()))).to.equal(clusterDigest(cluster));
    expect(clusterDigest(clusterWith([], tokens.slice(1)))).to.not.equal(clusterDigest(cluster));
    expect(clusterDigest(clusterWith(["n4"]))).to.not.equal(clusterDigest(cluster));
  });
});

describe("the notes of thsm status on deletions", () => {
  function notesIn(own: View["cluster"], records: KeyRecord[], days: number[]): string {
    const settingsOf = (node: string) => ({
      destroyDelaySeconds: (days[Number(node.slice(1)) - 1] ?? 0) * 86_400,
    });
    return findInKeys(deletionRules, own, records, { tracker: { settingsOf } as never }).notes.join(
      "\n",
    );
  }
  const notes = (records: KeyRecord[], ...days: number[]): string =>
    notesIn(cluster, records, days);

  it("state how long a destroyed key can be revived, which is as long as k holders keep their shares", () => {
    expect(notes(recordsAfter())).to.equal("");
    expect(notes(recordsAfter(), 30, 7, 1)).to.include("can be revived for 7 days");
    expect(notes(recordsAfter(), 30)).to.include("cannot be revived");
    expect(notesIn(production, recordsAfter(), [])).to.include("cannot be revived");
  });

  it("name a destroyed key while it can be revived", () => {
    const destroyed = event("destroyed", "alice", { client: "alice" });
    const time = "2026-03-01T00:00:00.000Z";
    const delayed = ["n1", "n2", "n3"].map((node) =>
      event("erasure-scheduled", node, { node, id: destroyed.hash, seconds: 86_400, time }),
    );
    expect(notes(recordsAfter(destroyed))).to.equal("");
    expect(notes(recordsAfter(destroyed, ...delayed))).to.include(
      `until 2026-03-02T00:00:00.000Z: thsm key keep ${keyId}`,
    );
    const erased = [1, 2].map((party) =>
      event("erased", `n${party}`, { node: `n${party}`, party }),
    );
    expect(notes(recordsAfter(destroyed, ...delayed, ...erased))).to.equal("");
  });
});
