import { expect } from "chai";
import { clusterFileOf } from "../../src/deployment/roster-toml.js";
import { Cluster } from "../../src/identity/cluster.js";
import { describeChange } from "../../src/identity/roster-text.js";
import { failure } from "../support/errors.js";
import { adding, advance, rosterCluster, stepOf, type Change } from "../support/rosters.js";

const withCopies = (): Cluster =>
  rosterCluster({ roster: { quorum: 3, archiving: ["aud"], backupCopies: true } });
const secondAuditor = adding("auditor", "aud2", { archiving: ["aud2"] });

describe("the roster's setting that makes auditors copy key backups", () => {
  it("makes the archiving auditors keep copies while it is on", async () => {
    const cluster = rosterCluster();
    const after = (change: Change): string => {
      advance(cluster, change);
      return cluster.backupKeepers.join();
    };
    expect(after({ retire: ["eve"] })).to.equal("");
    expect(after({ backupCopies: true })).to.equal("aud");
    expect(after(secondAuditor)).to.equal("aud2");
    expect(after({ backupCopies: false })).to.equal("");
    await failure(() => after({ backupCopies: false }), "ERR_INVALID_CONFIG");
  });

  it("is shown to the approving administrators, with the auditors who will get the backups", () => {
    for (const [cluster, change, line] of [
      [rosterCluster(), { backupCopies: true }, /^BACKUPS .*\(aud\), instead of no auditor/m],
      [withCopies(), secondAuditor, /^BACKUPS .*\(aud2\), instead of .*\(aud\)/m],
      [withCopies(), { backupCopies: false }, /^BACKUPS .* to no auditor/m],
    ] as const) {
      const roster = cluster.roster!;
      const next = roster.preview(stepOf(roster, change).proposal);
      expect(describeChange(roster, next).join("\n")).to.match(line);
    }
  });

  it("is covered by the first roster's hash, and written to cluster.toml", () => {
    const cluster = withCopies();
    expect(cluster.roster!.hash).to.not.equal(rosterCluster().roster!.hash);
    const { name, servers, rosters } = cluster;
    const copy = new Cluster(clusterFileOf({ name, servers }, rosters), "/");
    expect(copy.backupKeepers).to.deep.equal(["aud"]);
  });
});
