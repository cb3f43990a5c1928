import { expect } from "chai";
import {
  anotherQuorum,
  selectNodes,
  type Choice,
  type QuorumChoice,
} from "../../src/client/signing/node-selection.js";
import { Chance } from "../support/random.js";

const namesIn = (text: string): string[] => text.match(/\w+/g) ?? [];

describe("the client's choice of the next nodes to ask for signature shares", () => {
  const isCulprit = (node: string): boolean => node.startsWith("bad");
  const choose = (open: string, choice: Partial<Choice>): string[] =>
    selectNodes({ wanted: 1, missing: 1, pending: 0, isCulprit, ...choice, open: namesIn(open) });

  const cases: [what: string, open: string, choice: Partial<Choice>, expected: string][] = [
    ["asks the best-ranked nodes first", "a b c d", { wanted: 3, missing: 3 }, "a b c"],
    ["skips a culprit", "bad a b c", { wanted: 3, missing: 3 }, "a b c"],
    [
      "asks a culprit if the threshold cannot be reached otherwise",
      "a b bad",
      { wanted: 3, missing: 3 },
      "a b bad",
    ],
    [
      "asks the better-ranked of two culprits if one is needed",
      "a b bad1 bad2",
      { wanted: 3, missing: 3 },
      "a b bad1",
    ],
    ["does not ask a culprit in place of a late node", "bad", { missing: 1, pending: 1 }, ""],
    [
      "does not ask a culprit in place of three late nodes",
      "bad",
      { wanted: 3, missing: 3, pending: 3 },
      "",
    ],
    [
      "does not ask a culprit if another node can be asked",
      "bad a",
      { missing: 1, pending: 0 },
      "a",
    ],
    ["asks another node in place of a late node", "a bad", { missing: 1, pending: 1 }, "a"],
    ["asks a culprit in place of a node that has failed", "bad", { missing: 3, pending: 2 }, "bad"],
    [
      "asks no more culprits than shares are missing",
      "bad1 bad2",
      { wanted: 2, missing: 3, pending: 2 },
      "bad1",
    ],
    ["asks nobody if no node is left", "", { missing: 3 }, ""],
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
    ["asks exactly k nodes in the first attempt", "a b c d e", [], true, "a b c"],
    [
      "asks all nodes in the second attempt if any k answers can be combined",
      "a b c d e",
      ["a b c"],
      true,
      "a b c d e",
    ],
    [
      "asks a different set of k nodes in the second attempt if the signers must be fixed in advance",
      "a b c d e",
      ["a b c"],
      false,
      "a b d",
    ],
    [
      "asks nobody once every set of k nodes has been tried three times",
      "a b c",
      ["a b c", "b a c", "c b a"],
      false,
      "",
    ],
    ["leaves out a culprit when it asks all nodes", "a b bad c d", ["a b c"], true, "a b c d"],
    [
      "asks a culprit once the other nodes have failed three times",
      "a b c bad",
      ["a b c", "a b c", "a b c"],
      false,
      "a b bad",
    ],
    ["asks a culprit if there are not k nodes otherwise", "a b bad", [], true, "a b bad"],
    [
      "asks all nodes up to three times",
      "a b c d",
      ["a b c", "a b c d", "a b c d"],
      true,
      "a b c d",
    ],
    [
      "returns to sets of k nodes after asking all nodes three times",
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
    [
      "separates the accuser from the accused in later signings too",
      "a b c d",
      { recent: ab },
      "a c d",
    ],
    [
      "prefers two nodes that had a dispute in an earlier signing to a dead node",
      "a b c dead",
      { recent: ab },
      "a b c",
    ],
    ["waits for a busy node that completes a quorum", "a b c", { disputes: ab, busy: ["d"] }, ""],
    ["waits for a busy node rather than ask a culprit", "a b bad", { busy: ["d"] }, ""],
    [
      "asks the accuser and the accused together if no other quorum exists",
      "a b c",
      { disputes: ab },
      "a b c",
    ],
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
