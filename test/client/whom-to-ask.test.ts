import { expect } from "chai";
import {
  anotherQuorum,
  selectNodes,
  type Choice,
  type QuorumChoice,
} from "../../src/client/signing/node-selection.js";
import { Chance } from "../support/random.js";

const namesIn = (text: string): string[] => text.match(/\w+/g) ?? [];

describe("the choice of the next node to ask", () => {
  const isCulprit = (node: string): boolean => node.startsWith("bad");
  const choose = (open: string, choice: Partial<Choice>): string[] =>
    selectNodes({ wanted: 1, missing: 1, pending: 0, isCulprit, ...choice, open: namesIn(open) });

  const cases: [what: string, open: string, choice: Partial<Choice>, expected: string][] = [
    ["the best come first", "a b c d", { wanted: 3, missing: 3 }, "a b c"],
    ["a culprit is passed over", "bad a b c", { wanted: 3, missing: 3 }, "a b c"],
    ["a culprit fills up a quorum", "a b bad", { wanted: 3, missing: 3 }, "a b bad"],
    ["the best of two culprits does", "a b bad1 bad2", { wanted: 3, missing: 3 }, "a b bad1"],
    ["a culprit is not asked for one who is late", "bad", { missing: 1, pending: 1 }, ""],
    ["nor for three who are late", "bad", { wanted: 3, missing: 3, pending: 3 }, ""],
    ["nor when another one can be asked", "bad a", { missing: 1, pending: 0 }, "a"],
    ["one who is late has another asked", "a bad", { missing: 1, pending: 1 }, "a"],
    ["a culprit is asked for one who can no more", "bad", { missing: 3, pending: 2 }, "bad"],
    [
      "no more of them than are missing",
      "bad1 bad2",
      { wanted: 2, missing: 3, pending: 2 },
      "bad1",
    ],
    ["nobody is left", "", { missing: 3 }, ""],
  ];
  for (const [what, open, choice, expected] of cases) {
    it(what, () => expect(choose(open, choice)).to.deep.equal(namesIn(expected)));
  }
});

describe("the choice of nodes for a signing round", () => {
  const isCulprit = (node: string): boolean => node.startsWith("bad");
  const choose = (
    open: string,
    tried: readonly string[],
    anyQuorum: boolean,
    more: Partial<QuorumChoice> = {},
  ): readonly string[] =>
    anotherQuorum({
      open: namesIn(open),
      threshold: 3,
      tried: tried.map(namesIn),
      busy: [],
      disputes: tried.map(namesIn),
      recent: [],
      isCulprit,
      isAlive: (node) => !node.startsWith("dead"),
      isReady: (node) => !node.startsWith("dead"),
      anyQuorum,
      ...more,
    });

  const cases: [what: string, open: string, tried: string[], any: boolean, expected: string][] = [
    ["at first as many as it takes", "a b c d e", [], true, "a b c"],
    ["then all, if any quorum will do", "a b c d e", ["a b c"], true, "a b c d e"],
    ["or else others", "a b c d e", ["a b c"], false, "a b d"],
    ["nobody, when each three were three times", "a b c", ["a b c", "b a c", "c b a"], false, ""],
    ["no culprit among all", "a b bad c d", ["a b c"], true, "a b c d"],
    [
      "a culprit once the others have failed three times",
      "a b c bad",
      ["a b c", "a b c", "a b c"],
      false,
      "a b bad",
    ],
    ["a culprit to make three", "a b bad", [], true, "a b bad"],
    ["all for three times", "a b c d", ["a b c", "a b c d", "a b c d"], true, "a b c d"],
    [
      "and some of them after that",
      "a b c d",
      ["a b c", "a b c d", "a b c d", "d c b a"],
      true,
      "a b d",
    ],
  ];
  for (const [what, open, tried, any, expected] of cases) {
    it(what, () => expect(choose(open, tried, any)).to.deep.equal(namesIn(expected)));
  }

  const ab = [["a", "b"]];
  const disputed: [what: string, open: string, more: Partial<QuorumChoice>, expected: string][] = [
    ["separates the accuser from the accused", "a b c d", { disputes: ab }, "a c d"],
    ["separates them in later runs too", "a b c d", { recent: ab }, "a c d"],
    ["prefers an earlier run's dispute to a dead node", "a b c dead", { recent: ab }, "a b c"],
    ["waits for a busy node that completes a quorum", "a b c", { disputes: ab, busy: ["d"] }, ""],
    ["waits for a busy node rather than ask a culprit", "a b bad", { busy: ["d"] }, ""],
    ["asks both again when no other quorum exists", "a b c", { disputes: ab }, "a b c"],
  ];
  for (const [what, open, more, expected] of disputed) {
    it(what, () => expect(choose(open, [], false, more)).to.deep.equal(namesIn(expected)));
  }

  it("lets f hostile nodes waste at most f(n-k+1) attempts, whomever they accuse", () => {
    const chance = new Chance("wasted attempts");
    for (const [count, threshold] of [
      [3, 2],
      [5, 3],
      [7, 4],
      [9, 5],
      [9, 7],
      [15, 8],
    ] as const) {
      for (let i = 0; i < 20; i++) {
        const nodes = Array.from({ length: count }, (_, n) => `n${n}`);
        const hostile = chance.shuffled(nodes).slice(threshold);
        const disputes: string[][] = [];
        for (;;) {
          const quorum = choose(chance.shuffled(nodes).join(), [], false, { threshold, disputes });
          expect(quorum).to.have.lengthOf(threshold);
          const liar = quorum.find((node) => hostile.includes(node));
          if (liar === undefined) break;
          disputes.push([liar, chance.pick(quorum.filter((node) => node !== liar))]);
          expect(disputes.length).to.be.at.most(hostile.length * (count - threshold + 1));
        }
      }
    }
  });
});
