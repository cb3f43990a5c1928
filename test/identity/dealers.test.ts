import { expect } from "chai";
import { describeChange, describeRoster } from "../../src/identity/roster-text.js";
import { failure } from "../support/errors.js";
import { adding, advance, rosterCluster, stepOf, type Change } from "../support/rosters.js";

const withDealers = (dealers?: string[]) => rosterCluster({ roster: { quorum: 3, dealers } });

describe("the roster's list of the clients that may act as dealers", () => {
  it("allows every client while unset, survives other roster changes, and can be removed", () => {
    const cluster = rosterCluster();
    const after = (change: Change): string => {
      advance(cluster, change);
      return ["alice", "bob", "carol"].filter((name) => cluster.mayDeal(name)).join();
    };
    expect(after({ retire: ["eve"] })).to.equal("alice,bob,carol");
    expect(after({ dealers: ["bob"] })).to.equal("bob");
    expect(after({ byHand: true, retire: ["op2"] })).to.equal("bob");
    expect(after({ retire: ["bob"] })).to.equal("");
    expect(after(adding("client", "carol", { dealers: ["carol"] }))).to.equal("carol");
    expect(after({ anyDealer: true })).to.equal("alice,bob,carol");
  });

  it("changes only with a quorum of approvals, and the approvers see every change", async () => {
    const roster = withDealers(["bob"]).roster!;
    expect(describeRoster(roster).join("\n")).to.match(/^dealers +only bob /m);
    for (const [change, line] of [
      [{ dealers: ["bob", "alice"] }, /^DEALERS +only alice, bob .* only bob$/m],
      [{ anyDealer: true }, /^DEALERS +EVERY client /m],
      [{ retire: ["bob"] }, /^DEALERS +no client /m],
    ] as const) {
      const step = stepOf(roster, change, ["n1", "n2"]);
      await failure(() => roster.successor(step, "untrusted"), "ERR_INVALID_SIGNATURE");
      expect(describeChange(roster, roster.preview(step.proposal)).join("\n")).to.match(line);
    }
  });

  it("is covered by the first roster's hash", () => {
    const hashes = [undefined, [], ["alice"], ["bob"]].map((one) => withDealers(one).roster!.hash);
    expect(new Set(hashes).size).to.equal(4);
  });

  it("cannot name anything but an active client, or be changed in contradictory ways", async () => {
    for (const change of [
      { dealers: ["n1"] },
      { dealers: ["nobody"] },
      { dealers: ["bob"], retire: ["bob"] },
      { dealers: ["bob"], anyDealer: true },
      { dealers: null },
      { anyDealer: false },
    ])
      await failure(() => advance(withDealers(["bob"]), change as Change), "ERR_INVALID_CONFIG");
    await failure(() => advance(withDealers(), { anyDealer: true }), "ERR_INVALID_CONFIG");
  });
});
