import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { defaultBackup } from "../../src/client/default-backup.js";
import { clusterFileOf } from "../../src/deployment/roster-toml.js";
import { Cluster } from "../../src/identity/cluster.js";
import { custodianFingerprint, type Custodian } from "../../src/identity/custodian.js";
import { proposalFor } from "../../src/identity/roster-change.js";
import { describeChange } from "../../src/identity/roster-text.js";
import { otherCustodiansText } from "../../src/keys/other-custodians.js";
import { refusalOf } from "../../src/node/keys/roster-review.js";
import { failure } from "../support/errors.js";
import { adding, advance, rosterCluster, stepOf, type Change } from "../support/rosters.js";
import { backupRules } from "../../src/health/cluster/rules/backups.js";
import { findInKeys } from "../health/view-fixture.js";

const custodian = (name: string): Custodian => ({
  name,
  key: Buffer.concat([Buffer.alloc(32, name), Buffer.alloc(32, name.toUpperCase())]).toString(
    "base64url",
  ),
});
const people = (names: string): Custodian[] => names.split("").map(custodian);
const terms = (names: string, custodianThreshold = 2) => ({
  custodians: people(names),
  custodianThreshold,
});
const clusterWith = (fields: object, keys: object = {}): Cluster =>
  rosterCluster({ keys, roster: { quorum: 3, ...fields } });
const nodes = ["n1", "n2", "n3", "n4", "n5"];

function adopt(cluster: Cluster, change: Change, approvers: string[] = nodes): Cluster {
  cluster.adopt(cluster.roster!.successor(stepOf(cluster.roster!, change, approvers), "untrusted"));
  return cluster;
}

describe("the custodians in a roster", () => {
  it("override the custodians in the [keys] settings, even as an empty list, and survive other roster changes", () => {
    expect(clusterWith(terms(""), terms("ab")).keys).to.deep.include(terms(""));
    const cluster = clusterWith({}, terms("ab"));
    expect(cluster.keys).to.deep.include(terms("ab"));
    advance(adopt(cluster, terms("cde", 3)), { retire: ["eve"] });
    expect(cluster.keys).to.deep.include(terms("cde", 3));
  });

  it("are covered by the first roster's hash, and written to cluster.toml", () => {
    const all = [{}, terms(""), terms("abc"), terms("abc", 3), terms("abd")].map((one) =>
      clusterWith(one),
    );
    expect(new Set(all.map(({ roster }) => roster!.hash)).size).to.equal(all.length);
    for (const { name, servers, rosters } of all) {
      const copy = new Cluster(clusterFileOf({ name, servers }, rosters), "/");
      expect(copy.roster!.hash).to.equal(rosters[0]!.hash);
    }
  });

  it("change only if every node that stays approves", async () => {
    const four = nodes.slice(0, 4);
    for (const change of [terms("abd", 3), terms("abc", 2), terms("")])
      await failure(
        () => adopt(clusterWith(terms("abc", 3)), change, four),
        "ERR_INVALID_SIGNATURE",
      );
    await failure(() => adopt(clusterWith({}), terms("ab"), four), "ERR_INVALID_SIGNATURE");
    const smaller = adopt(clusterWith(terms("ab")), { ...terms("cd"), retire: ["n5"] }, four);
    expect(smaller.keys).to.deep.include(terms("cd"));
  });

  it("cause a warning while a reinstated node has not approved them", () => {
    const cluster = clusterWith(terms("ab"));
    const warnings = () => findInKeys(backupRules, cluster, []).findings.map(({ text }) => text);
    const four = nodes.slice(0, 4);
    adopt(cluster, { ...terms("cd"), retire: ["n5"] }, four);
    expect(warnings()).to.deep.equal([]);
    adopt(cluster, { reinstate: ["n5"] }, four);
    expect(warnings().join()).to.include("changed while n5 was retired");
    adopt(cluster, terms("cd"));
    expect(warnings()).to.deep.equal([]);
  });

  it("override a client's configured custodian threshold if that threshold no longer suits their number", async () => {
    const cluster = clusterWith(terms("abc"));
    const openingWith = async (custodianThreshold: number) => {
      const config = { automaticBackups: true, backupDirectory: "/b", custodianThreshold };
      const warnings: string[] = [];
      const backup = await defaultBackup(config as never, cluster, (text) => warnings.push(text));
      return [backup?.opening, warnings.length];
    };
    expect(await openingWith(2)).to.deep.equal([2, 0]);
    adopt(cluster, terms("abcd", 3));
    expect(await openingWith(2)).to.deep.equal([3, 1]);
    expect(await openingWith(4)).to.deep.equal([4, 0]);
    expect(await openingWith(5)).to.deep.equal([4, 1]);
  });

  it("replace a host's list of former custodians, and raise the threshold of a host that lists current custodians", async () => {
    const dir = await mkdtemp(join(tmpdir(), "thsm-custodians-"));
    try {
      const files = people("abc").map(({ name }) => join(dir, `${name}.custodian.toml`));
      for (const [i, { name, key }] of people("abc").entries())
        await writeFile(files[i]!, `version = 1\nname = "${name}"\nkey = "${key}"\n`);
      const config = { custodians: files, backupDirectory: dir, custodianThreshold: 2 };
      const backupAfter = async (change: Change): Promise<string> => {
        const backup = await defaultBackup(
          config as never,
          adopt(clusterWith(terms("abcd")), change),
        );
        return `${backup?.opening} of ${backup?.custodians.map(({ name }) => name).join("")}`;
      };
      expect(await backupAfter(terms("vwxyz"))).to.equal("3 of vwxyz");
      expect(await backupAfter(terms("abcd", 3))).to.equal("3 of abc");
    } finally {
      await rm(dir, { recursive: true });
    }
  });

  it("cannot be replaced through a new node's starting settings", () => {
    const cluster = clusterWith(terms("ab"));
    const change = adding("node", "n6", {
      replaces: "n5",
      settings: { destroyDelayDays: 7, keys: terms("cd") },
    });
    const next = cluster.roster!.preview(proposalFor(cluster.roster!, change));
    const own = { cluster, destroyDelaySeconds: 0, now: () => 0 };
    expect(refusalOf(own, next.change!)).to.include("custodian c");
  });

  it("are not needed in the settings of a new member if the cluster has no [keys]", () => {
    const settings = { destroyDelayDays: 7 };
    const refusalIn = (cluster: Cluster): string | undefined => {
      const next = cluster.roster!.preview(proposalFor(cluster.roster!, { settings }));
      return refusalOf({ cluster, destroyDelaySeconds: 0, now: Date.now }, next.change!);
    };
    expect(refusalIn(rosterCluster({ keys: undefined } as object))).to.equal(undefined);
    expect(refusalIn(clusterWith({}))).to.include("without the section [keys]");
  });

  it("are shown to the approvers with their whole fingerprints", () => {
    const roster = clusterWith(terms("ab")).roster!;
    const screen = describeChange(
      roster,
      roster.preview(proposalFor(roster, terms("cde", 3))),
    ).join("\n");
    expect(screen).to.match(/^CUSTODIANS any 3 .* can obtain every key/m);
    for (const one of people("cde"))
      expect(screen).to.include(`${one.name}, fingerprint ${custodianFingerprint(one)}`);
  });

  it("are refused with duplicates or an impossible threshold, or if their proposal names a bundle and also makes other changes", async () => {
    const bundle = "0".repeat(64);
    adopt(clusterWith({}), { ...terms("ab"), bundle });
    for (const change of [
      terms("aa"),
      terms("ab", 1),
      terms("ab", 3),
      terms("abcdefghijklmnopq"),
      { custodians: people("ab") },
      { custodianThreshold: 2 },
      { ...terms("ab"), custodians: ["a", "b"] },
      { bundle },
      { ...terms("ab"), bundle, dealers: [] },
      { ...terms("ab"), bundle, retire: ["bob"] },
    ])
      await failure(() => adopt(clusterWith({}), change as Change), "ERR_INVALID_CONFIG");
  });
});

describe("the comparison of a backup's custodians with the cluster's", () => {
  const accepted = (names: string): string[] =>
    people(names).map((one) => custodianFingerprint(one).slice(0, 19));
  const judge = (cluster: Cluster, names: string, opening: number, more: string[] = []): string =>
    otherCustodiansText(cluster, { custodians: people(names), opening }, more) ?? "";

  it("distinguishes former custodians from unknown custodians, and lets the user accept only the unknown custodians", () => {
    const cluster = adopt(adopt(clusterWith(terms("ab")), terms("cd")), terms("cde", 3));
    expect(judge(cluster, "edc", 3)).to.equal("");
    expect(judge(cluster, "cde", 2)).to.include("threshold is 3");
    for (const names of ["ab", "ac", "cd"])
      expect(judge(cluster, names, 2, accepted(names))).to.include("FORMER");
    for (const names of ["xy", "ce"]) {
      expect(judge(cluster, names, 2, [...accepted("xc"), ""])).to.include("other custodians");
      expect(judge(cluster, names, 2, accepted(names))).to.equal("");
    }
  });

  it("uses the [keys] settings if the roster has no custodians, and accepts any backup in a cluster without custodians", () => {
    expect(judge(clusterWith({}, terms("cd")), "ab", 2)).to.include("other custodians");
    expect(judge(adopt(clusterWith({}, terms("ab")), terms("cd")), "ab", 2)).to.include("FORMER");
    expect(judge(clusterWith(terms("")), "ab", 2)).to.equal("");
  });
});
