import { mkdtemp, readdir, rm, stat, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { stringify } from "smol-toml";
import { readCluster } from "../../src/identity/cluster.js";
import { mayLogIn } from "../../src/identity/membership.js";
import { approvalOf, type Roster } from "../../src/identity/roster.js";
import { maxProposalLength, proposalFor, proposalHash } from "../../src/identity/roster-change.js";
import { keepRosters, storeRosters } from "../../src/identity/roster-files.js";
import { describeChange } from "../../src/identity/roster-text.js";
import { silentLogger } from "../../src/base/log.js";
import { failure } from "../support/errors.js";
import {
  adding,
  advance,
  entryOf,
  keyOf,
  rosterCluster,
  rosterFile,
  stepOf,
  type Change,
} from "../support/rosters.js";

const first = rosterCluster().roster!;
const admitEve: Change = { tokens: [{ name: "zones", clients: ["alice", "eve"] }] };
const refused = (roster: Roster, step: Parameters<Roster["successor"]>[0]): Promise<unknown> =>
  failure(() => roster.successor(step, "untrusted"), "ERR_INVALID_SIGNATURE");

describe("a new roster", () => {
  it("needs approvals from a quorum of different nodes of the previous roster", async () => {
    expect(first.successor(stepOf(first, admitEve), "untrusted").mayUse("eve", "zones")).to.equal(
      true,
    );
    for (const approvers of [
      [],
      ["n1", "n2"],
      ["n1", "n2", "n2"],
      ["n1", "n2", "op"],
      ["n1", "n2", "n6"],
    ]) {
      await refused(first, stepOf(first, adding("node", "n6", { replaces: "n5" }), approvers));
    }
    await refused(
      first,
      stepOf(first, admitEve, ["n1", "n2", "n3"], () => keyOf("n1")),
    );
    await refused(first, {
      proposal: proposalFor(first, admitEve),
      approvals: stepOf(first, admitEve).approvals,
    });
  });

  it("counts no approval of a retired node, even while it may log in", async () => {
    const second = advance(
      rosterCluster(),
      adding("node", "n6", { replaces: "n1", loginUntil: "2999-01-01T00:00:00.000Z" }),
    );
    await refused(second, stepOf(second, admitEve, ["n1", "n2", "n3"]));
    expect(
      second.successor(stepOf(second, admitEve, ["n6", "n2", "n3"]), "untrusted").version,
    ).to.equal(3);
  });

  it("lowers the quorum only with the approval of every node that stays", async () => {
    const change = { retire: ["n4", "n5"], quorum: 2 };
    await refused(first, stepOf(first, change, ["n1", "n2", "n4", "n5"]));
    expect(first.successor(stepOf(first, change), "untrusted").quorum).to.equal(2);
  });

  it("that was edited by hand is accepted from the member's own cluster.toml, but not from NATS, even with the nodes' approvals", async () => {
    const step = stepOf(first, { ...admitEve, byHand: true, version: 9 });
    await refused(first, step);
    const approvals = ["n1", "n2", "n3"].map((node) =>
      approvalOf(node, keyOf(node), proposalHash(step.proposal)),
    );
    await refused(first, { proposal: step.proposal, approvals });
    expect(first.successor(step, "own-file").version).to.equal(9);
  });

  const invalid: Record<string, object> = {
    "a quorum of half the nodes": adding("node", "n6"),
    "a quorum above the nodes": { quorum: 6 },
    "two new members": {
      add: ["a", "b"].map((name) => Object.assign(entryOf(name), { role: "auditor" })),
    },
    "a name in use": adding("client", "n1"),
    "the name of another NATS user": adding("client", "aud-archiver"),
    "an identity in use": {
      add: [{ ...entryOf("x"), role: "auditor", identity: entryOf("n1").identity }],
    },
    "a login in use": {
      add: [{ ...entryOf("x"), role: "auditor", archiver: entryOf("n1").login }],
    },
    "a new client without settings": { add: adding("client", "carol").add },
    "a client in place of a node": adding("client", "carol", { replaces: "n1" }),
    "a retired client in a token": { ...admitEve, retire: ["eve"] },
    "an unknown member": { retire: ["n9"] },
    "an operator that archives": { archiving: ["op"] },
    "a skipped version": { version: 3 },
    "an unknown field": { keys: {} },
    "null for a field": { quorum: null },
    "null for a member": { add: [null] },
    "too long a text": { retire: Array.from({ length: maxProposalLength }, () => "n1") },
  };
  for (const [name, change] of Object.entries(invalid)) {
    it(`is refused if it has ${name}`, () =>
      failure(() => first.preview(proposalFor(first, change)), "ERR_INVALID_CONFIG"));
  }

  it("ends a replaced node's NATS login at its deadline or on retirement, and can reinstate the node", () => {
    const cluster = rosterCluster();
    const loginUntil = "2030-01-01T00:00:00.000Z";
    const admitted = (): boolean[] =>
      [-1, 0].map((ms) => mayLogIn(cluster.find("node", "n2")!, Date.parse(loginUntil) + ms));
    advance(cluster, adding("node", "n6", { replaces: "n2", loginUntil }));
    expect(admitted()).to.deep.equal([true, false]);
    advance(cluster, { retire: ["n2"] });
    expect(admitted()).to.deep.equal([false, false]);
    advance(cluster, { reinstate: ["n2"], quorum: 4 });
    expect(admitted()).to.deep.equal([true, true]);
    expect(cluster.keys.threshold).to.equal(4);
  });

  it("is displayed with every effect of its changes", () => {
    const change = adding("node", "n6", {
      ...admitEve,
      replaces: "n2",
      retire: ["aud"],
      quorum: 4,
    });
    const lines = describeChange(first, first.preview(proposalFor(first, change)));
    expect(lines.map((line) => line.split(/,? +/, 3).join(" "))).to.deep.equal([
      "retires node n2",
      "RESHARES n6 receives",
      "retires auditor aud",
      "ADDS node n6",
      "REVOKES client bob",
      "GRANTS client eve",
      "quorum 4 of",
      "ARCHIVING by no",
      "settings deletion delay",
    ]);
  });
});

describe("the rosters on a member's disk", () => {
  let dir: string, file: string;
  const install = (more: object = {}): Promise<void> =>
    writeFile(file, stringify(Object.assign({}, rosterFile, more)), { mode: 0o644 });
  const withSteps = (...change: object[]): object => ({ roster: { ...rosterFile.roster, change } });

  beforeEach(async () => {
    dir = await mkdtemp(join(tmpdir(), "thsm-roster-"));
    file = join(dir, "cluster.toml");
    await install();
    const cluster = await readCluster(file);
    const keeper = keepRosters(cluster, file, silentLogger);
    advance(cluster, { retire: ["bob"] });
    advance(cluster, admitEve);
    keeper.close();
  });
  afterEach(() => rm(dir, { recursive: true }));

  it("survive a restart, and a temporary file that a crash has left", async () => {
    await writeFile(join(dir, "cluster.roster-4.json.1.tmp"), "{");
    const cluster = await readCluster(file);
    expect(cluster.roster?.version).to.equal(3);
    expect(cluster.mayUse("bob", "zones")).to.equal(false);
    expect((await stat(join(dir, "cluster.roster-3.json"))).mode & 0o777).to.equal(0o644);
  });

  it("never revert to an earlier version, whatever cluster.toml is installed", async () => {
    const rival = stepOf(first, admitEve);
    for (const more of [
      { roster: undefined },
      { roster: { quorum: 4 } },
      withSteps(rival),
      withSteps(stepOf(first, { byHand: true, version: 3 })),
    ]) {
      await install(more);
      await failure(readCluster(file), "ERR_INVALID_CONFIG");
    }
  });

  it("are loaded only up to a missing or damaged roster file, until NATS has delivered that roster again", async () => {
    const [whole, second] = [await readCluster(file), join(dir, "cluster.roster-2.json")];
    for (const damage of [
      () => writeFile(second, "{"),
      () => writeFile(second, ""),
      () => rm(second),
    ]) {
      await damage();
      expect((await readCluster(file)).roster?.version).to.equal(1);
      storeRosters(whole, file);
      expect((await readCluster(file)).roster?.version).to.equal(3);
    }
  });

  it("are superseded by a hand-edited roster with a higher version, after which the old cluster.toml is refused", async () => {
    await install(withSteps(stepOf(first, { byHand: true, version: 4 })));
    const cluster = await readCluster(file);
    expect(cluster.rosters.map(({ version }) => version)).to.deep.equal([1, 4]);
    storeRosters(cluster, file);
    await install();
    await failure(readCluster(file), "ERR_INVALID_CONFIG");
  });

  it("take effect even if they cannot be written, and the write failure is reported", async () => {
    const cluster = rosterCluster();
    const keeper = keepRosters(cluster, join(dir, "missing", "cluster.toml"), silentLogger);
    advance(cluster, { retire: ["bob"] });
    keeper.close();
    expect(cluster.mayUse("bob", "zones")).to.equal(false);
    expect(keeper.failure).to.include("cannot write");
    expect(await readdir(dir)).to.have.length(3);
  });
});
