import { readFileSync } from "node:fs";
import { expect } from "chai";
import { judge, type Outcome } from "../../tools/faults/outcome.js";
import { schedule } from "../../tools/faults/schedule.js";
import { page, withOutcomes } from "../../tools/faults/table.js";

const text = readFileSync(page, "utf8");
const run = (changes: Readonly<Record<string, Partial<Outcome>>> = {}): Outcome[] =>
  schedule.map((fault) => ({
    ...judge({ fault, begin: 0, healed: 0, outages: [], exits: 0, unnamed: [], note: "" }, []),
    ...changes[fault.name],
  }));

/** The last column of the table, by the limit of each row. */
function newestColumn(outcomes: readonly Outcome[]): Record<string, string> {
  const [table = ""] = /^\| Fault [^]*?\n\n/m.exec(withOutcomes(text, outcomes, "99.0.0")) ?? [];
  const rows = table.trim().split("\n").slice(2);
  return Object.fromEntries(
    rows.map((row) => row.split("|").map((cell) => cell.trim())).map((row) => [row[2], row.at(-2)]),
  ) as Record<string, string>;
}

describe("the table of failover times", () => {
  it("groups the injected faults by their promised failover time, and shows each group's worst measured time", () => {
    const outcomes = run({
      "kill-leader": { longestS: 8 },
      "cut-leader": { longestS: 6 },
      "freeze-node": { longestS: 7, isKept: false },
      "two-servers-down": { givenUp: 1 },
      "two-servers-down-long": { givenUp: 2 },
    });
    expect(newestColumn(outcomes)).to.deep.equal({
      "5 s": "**7.0 s**",
      "10 s": "8.0 s",
      "5 s plus the outage": "0.0 s",
      "10 s plus the outage": "0.0 s, 3 timed out",
      "25 s": "0.0 s",
      "30 s": "0.0 s",
    });
  });

  it("leaves a row's result empty if the run skipped one of that row's faults", () => {
    const outcomes = run().filter(({ course }) => course.fault.name !== "kill-leader");
    expect(newestColumn(outcomes)).to.include({ "10 s": "", "5 s": "0.0 s" });
  });

  it("is refused if it states a limit that the schedule does not promise", () => {
    const wrong = text.replace(/\| 25 s +\|/, "| 20 s |");
    expect(() => withOutcomes(wrong, [], "99.0.0")).to.throw("one row for each");
  });
});
