import { readFileSync } from "node:fs";
import { expect } from "chai";
import { deriveChangeState } from "../../src/keys/change.js";
import { KeyTracker } from "../../src/keys/key-tracker.js";
import { stepOf } from "../../src/streams/wire/keys.js";
import { recordedStreams } from "../keys/recorded-streams.js";

const page = new URL("../../../docs/reference/architecture.md", import.meta.url);

/** For each row of the table, every `from step to` that it allows. */
function documented(): string[][] {
  const [, table = ""] =
    /<!-- transitions -->\n\n((?:\|.*\n)+)/.exec(readFileSync(page, "utf8")) ?? [];
  const rows = table
    .replaceAll("open", "requested, authorised, dealt, accepted")
    .trim()
    .split("\n");
  return rows.slice(2).map((row) => {
    const [, steps = [], froms = [], tos = []] = row
      .split("|")
      .map((cell) => cell.trim().split(", "));
    return steps.flatMap((step) =>
      froms.flatMap((from) => tos.map((to) => `${from} ${step} ${to}`)),
    );
  });
}

function observed(): string[] {
  const transitions = new Set<string>();
  for (const { cluster, key, entries } of recordedStreams) {
    const tracker = new KeyTracker(cluster);
    const states = new Map<string, string>();
    for (const { event, hash } of entries) {
      tracker.judge(event, hash);
      const record = tracker.get(key);
      for (const change of record?.changes ?? []) {
        const [from, to] = [states.get(change.hash) ?? "none", deriveChangeState(record!, change)];
        if (from !== to) transitions.add(`${from} ${stepOf(event)} ${to}`);
        states.set(change.hash, to);
      }
    }
  }
  return [...transitions];
}

describe("the transition table of docs/reference/architecture.md", () => {
  it("lists exactly the key state transitions that occur in the recorded test streams", () => {
    const [rows, transitions] = [documented(), observed()];
    expect(rows.flat()).to.include.members(transitions);
    expect(rows.filter((row) => !row.some((one) => transitions.includes(one)))).to.deep.equal([]);
  });
});
