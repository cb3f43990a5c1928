/** @module The scenarios of the exhaustive search, and the controls that show that it can fail. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { neverHolders } from "../../src/keys/dealing.js";
import { dealingsOf, dealingWith } from "../../src/keys/key-record.js";
import { readRequestOptions } from "../../src/keys/redeal.js";
import { packageFolder } from "../../src/base/package.js";
import { gate, needs, slow, type Need } from "../support/needs.js";
import { firstDealing } from "./client.js";
import type { Scenario } from "./cluster.js";
import { promises, type PromiseName } from "./promises.js";
import { search, type Result } from "./search.js";

const joint = { origin: "joint", threshold: 2 } as const;
const dealer = { origin: "dealer", threshold: 2 } as const;
const quick: Need = false;

const lostRefresh: Scenario = {
  ...joint,
  changes: ["refresh", "refresh"],
  rollback: "to the start",
};
const stagedRestore: Scenario = {
  ...dealer,
  threshold: 3,
  changes: ["forged-restore"],
  compromised: "n3",
};

const claim: Scenario = {
  ...joint,
  missed: ["n3"],
  steals: true,
  changes: ["catch-up", "catch-up"],
  overlaps: true,
};
const hiddenAcceptance: Scenario = {
  ...dealer,
  seemMissed: ["n3"],
  steals: true,
  changes: ["catch-up"],
  overlaps: true,
  rollback: "to the start",
};

/** The tier, the condition, the scenario, and a step that shows that the search has got to the point. */
const cases: [Need, string, Scenario, string][] = [
  [
    gate,
    "a refresh may fail",
    { ...joint, changes: ["refresh"], fails: true },
    "n1 erases refresh-1",
  ],
  [quick, "the store loses a refresh, and another follows", lostRefresh, "which does not count"],
  [
    gate,
    "a compromised node helps to forge a restore",
    stagedRestore,
    "n1 publishes erasure-scheduled for first",
  ],
  [
    quick,
    "NATS rolls back a destruction or a revival",
    { ...joint, changes: [], destroys: true, rollback: "to any point" },
    "n1 publishes closed",
  ],
  [gate, "a move may fail", { ...joint, changes: ["move"], fails: true }, "n4 erases move-1"],
  [
    gate,
    "the store loses a move, and a refresh follows",
    { ...lostRefresh, changes: ["move", "refresh"] },
    "n4 publishes joint-accepted for move-1",
  ],
  [
    gate,
    "a dealer's redeal may fail",
    { ...dealer, changes: ["redeal"], fails: true },
    "n1 erases first",
  ],
  [
    gate,
    "the store loses a dealer's redeal, and another follows",
    { ...dealer, changes: ["redeal", "redeal"], rollback: "to the start" },
    "activates redeal-2",
  ],
  [
    gate,
    "the store loses a dealer's redeal, and a refresh follows",
    { ...dealer, changes: ["redeal", "refresh"], rollback: "to the start" },
    "which does not count",
  ],
  [
    gate,
    "NATS rolls back a restore",
    { ...dealer, changes: ["restore"], rollback: "to any point" },
    "time passes, n1 erases first",
  ],
  [
    gate,
    "NATS replays the events of a lost refresh",
    { ...joint, changes: ["refresh"], rollback: "to the start", replays: true },
    "NATS replays: the client activates",
  ],
  [
    gate,
    "a compromised node takes part in a refresh at 3 of 3",
    { ...joint, threshold: 3, changes: ["refresh"], fails: true, compromised: "n3" },
    "the attacker as n3 publishes joint-erased",
  ],
  [
    gate,
    "a copied identity key is used during a refresh",
    { ...joint, changes: ["refresh"], impersonated: "n2" },
    "the attacker as n2 publishes joint-confirmed",
  ],
  [
    gate,
    "a node loses its records, and the store loses a refresh",
    { ...joint, changes: ["refresh"], fails: true, rollback: "to the start", losesRecords: true },
    "n1 loses its file",
  ],
  [
    gate,
    "a node gets the share that it missed, which may fail",
    { ...dealer, missed: ["n3"], changes: ["catch-up"], fails: true },
    "n3 publishes joint-confirmed",
  ],
  [
    gate,
    "an impostor of that node asks twice",
    claim,
    "the attacker as n3 publishes joint-confirmed",
  ],
  [
    gate,
    "an impostor asks again after NATS has shown that another node missed the generation",
    { ...hiddenAcceptance, missed: ["n3"], seemMissed: ["n2"], changes: ["catch-up", "catch-up"] },
    "the attacker as n3 publishes joint-confirmed",
  ],
  [quick, "NATS hides a holder's acceptance", hiddenAcceptance, "NATS rolls back"],
  [
    slow,
    "NATS rolls back a move that may fail",
    { ...joint, changes: ["move"], fails: true, rollback: "to any point" },
    "n4 erases move-1",
  ],
  [
    slow,
    "NATS replays a destruction and a revival",
    { ...joint, changes: [], destroys: true, rollback: "to any point", replays: true },
    "NATS replays: the client revives",
  ],
  [
    slow,
    "two refreshes overlap",
    { ...joint, changes: ["refresh", "refresh"], overlaps: true },
    "n1 erases refresh-1",
  ],
  [
    slow,
    "a compromised node and a copied identity key forge a redeal",
    { ...dealer, changes: ["forged-redeal"], compromised: "n3", impersonated: "n2" },
    "n1 publishes erasure-scheduled for first",
  ],
];

/** An event that the rules refuse matches only if `part` asks for one. */
function hasStep({ steps }: Result, part: string): boolean {
  const isRefused = (text: string): boolean => text.endsWith("which does not count");
  return [...steps].some((text) => text.includes(part) && isRefused(text) === isRefused(part));
}

function describeBroken({ broken }: Result): string {
  return Object.entries(broken)
    .map(([name, trace]) => {
      const { page, section, quote } = promises[name as PromiseName];
      return [`\n${page}, "${section}": "${quote}" is false after these steps:`, ...trace].join(
        "\n  ",
      );
    })
    .join("");
}

describe("the exhaustive search of a key's life cycle", function () {
  this.timeout(1_800_000);

  for (const [need, condition, scenario, step] of cases) {
    needs(need).it(`finds no broken promise if ${condition}`, async () => {
      const result = await search(scenario);
      expect(Object.keys(result.broken), describeBroken(result)).to.deep.equal([]);
      expect(result.isComplete, `${result.states} states are all states`).to.equal(true);
      expect(hasStep(result, step), `a step has "${step}"`).to.equal(true);
    });
  }

  // The threat model states this exception: a node that no longer has its new share keeps its old one.
  needs(slow).it(
    "finds only that a replaced share stays if a key is revived after one node has erased its new share",
    async () => {
      const result = await search({ ...joint, changes: ["refresh"], destroys: true });
      expect(result.isComplete).to.equal(true);
      expect(result.broken, describeBroken(result)).to.have.all.keys("replacedSharesAreErased");
      expect(result.broken.replacedSharesAreErased?.join()).to.include(
        "time passes, n1 erases refresh-1",
      );
    },
  );

  it("finds the words of each promise in the section of the manual that it names", () => {
    for (const { page, section, quote } of Object.values(promises)) {
      const sections = readFileSync(join(packageFolder, page), "utf8").split(/^#+ /m);
      const text = sections.find((one) => one.startsWith(`${section}\n`));
      expect(text?.replaceAll(/\s+/g, " "), `${page}, "${section}"`).to.include(quote);
    }
  });

  describe("as a control", () => {
    async function traceOf(promise: PromiseName, scenario: Scenario): Promise<string[]> {
      const { broken } = await search(scenario, promise);
      expect(broken).to.have.property(promise);
      return broken[promise]!;
    }

    it("finds a lost key if nodes erase unrecorded shares that they do not list as active, as in release 0.4.0", async () => {
      const trace = await traceOf("keyRemains", {
        ...joint,
        threshold: 3,
        changes: ["refresh"],
        rollback: "to the start",
        losesRecords: true,
        alsoErases: (record, name, disk) =>
          name !== firstDealing &&
          dealingWith(record, name) === undefined &&
          !disk.has(`active ${name}`),
      });
      expect(trace).to.include("NATS rolls back");
      expect(trace.at(-1)).to.match(/erases refresh-1$/);
    });

    const withoutProofs: Scenario = {
      ...stagedRestore,
      alsoErases: (record, name) =>
        dealingsOf(record).some(
          ({ base, confirmed, parties }) => base === name && confirmed.size === parties.length,
        ),
    };

    needs(gate).it(
      "finds a lost key if confirmations without proofs cause an erasure",
      async () => {
        const trace = await traceOf("keyRemains", withoutProofs);
        expect(trace).to.include(
          "the attacker as n3 publishes redealt-confirmed for forged-restore-1",
        );
        expect(trace.at(-1)).to.match(/erases first$/);
      },
    );

    it("finds a stolen share if nodes believe the history on who missed a generation", async () => {
      const trace = await traceOf("latecomerGainsOneShare", {
        ...hiddenAcceptance,
        alsoCovers: ({ dealing }, request) =>
          neverHolders(dealing).length > 0 &&
          neverHolders(dealing).join() === readRequestOptions(request).absent?.join(),
      });
      expect(trace).to.include("NATS rolls back");
    });

    it("finds a false report if receipts list no shares", async () => {
      const distorts = (body: object): object => ("holds" in body ? { ...body, holds: [] } : body);
      expect(await traceOf("noOlderShareIsLeft", { ...lostRefresh, distorts })).to.include(
        "NATS rolls back",
      );
    });

    it("finds an erasure without a cause if nodes skip the deletion delay, and gives the same trace twice", async () => {
      const scenario: Scenario = {
        ...joint,
        changes: [],
        destroys: true,
        alsoErases: ({ state }) => state === "destroyed",
      };
      const expected = ["the client destroys the key", "n1 erases first"];
      expect(await traceOf("erasureHasCause", scenario)).to.deep.equal(expected);
      expect(await traceOf("erasureHasCause", scenario)).to.deep.equal(expected);
    });
  });
});
