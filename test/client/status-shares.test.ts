import { expect } from "chai";
import type { MarginView } from "../../src/client/margins.js";
import { standingOf } from "../../src/client/standing.js";
import { deletionNotesOf } from "../../src/client/status-deletions.js";
import { sharesOf } from "../../src/client/status-shares.js";
import { findingsOf } from "../../src/client/status-warnings.js";
import type { KeyRecord } from "../../src/keys/key-life.js";
import { KeyLives } from "../../src/keys/key-lives.js";
import { mostListedKeys, type NodeHealthReport, type ShareGaps } from "../../src/streams/beats.js";
import { clusterDigest } from "../../src/streams/cluster-digest.js";
import type { StoredMessage } from "../../src/streams/envelope.js";
import { cluster, say } from "../keys/members.js";
import { examples } from "../streams/examples.js";

const keyId = String(examples["proposed"]?.body["key"]);
const proposed = say("alice", { ...examples["proposed"]?.body });
const event = (type: string, who: string, more: object): StoredMessage =>
  say(who, { ...examples[type]?.body, proposal: proposed.hash, ...more });
const parties = [1, 2, 3];

function recordsAfter(...messages: StoredMessage[]): KeyRecord[] {
  const lives = new KeyLives(cluster);
  const accepted = parties.map((party) =>
    event("accepted", `n${party}`, { node: `n${party}`, party }),
  );
  for (const message of [proposed, ...accepted, event("activated", "alice", {}), ...messages])
    lives.apply(message);
  return [...lives.all()];
}

/** All nodes work, and those in `nodes` have sent a report with these changes. */
function viewOf(nodes: string[], changes: Partial<NodeHealthReport> = {}): MarginView {
  const lists = { missing: [], causes: [], unrecorded: [], faults: [] };
  const report = { cluster: clusterDigest(cluster), lifetimeMs: 120_000, ...lists, ...changes };
  return { cluster, reports: new Map(nodes.map((node) => [node, report])), isWorking: () => true };
}

describe("thsm status, by the nodes' reports on their shares", () => {
  function look(records: KeyRecord[], nodes: string[], gaps: Partial<ShareGaps>): [string, string] {
    const causes = gaps.missing?.map(() => "missing") ?? [];
    const { needs, findings } = sharesOf(records, viewOf(nodes, { causes, ...gaps }));
    const warnings = findings.map(({ text }) => text);
    const { summary } = standingOf({
      nodes: parties.map((party) => ({ node: `n${party}`, alive: true, refuses: false })),
      greetings: [{ server: "nats://host:4222", name: "s1" }],
      isConnected: true,
      keys: needs,
    });
    return [summary.split(";")[0] ?? "", warnings.join("\n")];
  }
  const other = "f".repeat(32);

  it("counts only holders that have their share", () => {
    expect(look(recordsAfter(), [], {})).to.deep.equal(["SIGNING WORKS", ""]);
    expect(look(recordsAfter(), ["n1"], { missing: [keyId] })[0]).to.equal("SIGNING WORKS");
    const [verdict, warnings] = look(recordsAfter(), ["n1", "n2"], { missing: [keyId] });
    expect(verdict).to.equal("NO SIGNING");
    expect(warnings).to.match(/n2 lacks its share .* thsm cluster recover/);
    const cutShort = Array.from({ length: mostListedKeys }, () => other);
    expect(look(recordsAfter(), ["n1", "n2"], { missing: cutShort })[0]).to.equal("NO SIGNING");
  });

  it("counts a key whose record is lost, but not one node's leftover share", () => {
    const unrecorded = [other];
    const [verdict, warnings] = look([], ["n1"], { unrecorded });
    expect(verdict).to.equal("NO SIGNING");
    expect(warnings).to.match(/no record of.* thsm cluster recover.* thsm node erase/);
    expect(look(recordsAfter(), ["n1", "n2"], { unrecorded })[0]).to.equal(
      "SIGNING WORKS WITH 1 OF 2 KEYS",
    );
    expect(look(recordsAfter(), ["n1"], { unrecorded })[0]).to.equal("SIGNING WORKS");
  });

  it("does not advise to start a node that keeps an older share on purpose", () => {
    const older = {
      keyId,
      label: "ksk",
      epoch: 0,
      nodes: ["n1", "n2"],
      unconfirmed: [],
      keeping: ["n2"],
    };
    const [absent, keeping] = findingsOf({ nodes: [], blames: [], olderShares: [older] }).map(
      ({ text }) => text,
    );
    expect(absent).to.include("but n1 still has a share of epoch 0: start that node");
    expect(keeping)
      .to.include("n2 deliberately keeps a share")
      .and.include(`thsm node erase ${keyId}`);
    expect(keeping).to.include("docs/recovery.md");
  });
});

describe("the notes of thsm status on deletions", () => {
  const notes = (records: KeyRecord[], ...days: number[]): string =>
    deletionNotesOf(records, (node) => (days[Number(node.slice(1)) - 1] ?? 0) * 86_400).join("\n");

  it("give the time for which k holders keep a destroyed key", () => {
    expect(notes(recordsAfter())).to.equal("");
    expect(notes(recordsAfter(), 30, 7, 1)).to.include("can be revived for 7 days");
    expect(notes(recordsAfter(), 30)).to.include("cannot be revived");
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
