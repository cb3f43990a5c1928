/** @module The runs that the tests make, as command lines of `main.ts`. The mutation command makes the same ones. */
import { execFile } from "node:child_process";
import { fileURLToPath } from "node:url";
import type { Summary } from "./seeds.js";

const main = fileURLToPath(new URL("main.js", import.meta.url));

/** These seeds reach the rarer of those states, or fail if a rule of joint dealings is removed. */
const chosenJointSeeds = [
  1_000_051, 1_000_079, 1_000_100, 1_000_117, 1_000_163, 1_000_078, 1_000_137, 1_000_193,
];

/** The same for the rules of rosters. */
const chosenRosterSeeds = [2_000_076, 2_000_162, 2_000_189, 2_000_338];

/** Defect → the seeds that found it. */
const regressions = {
  "no list showed the share of a second proposal": [321],
  "a node accepted a share before its directory was synced": [2687],
  "a recovered history counted on a share that was erased during a rollback": [2739, 4208, 4466],
  "a key did not sign after a forged restore": [1236, 1894, 2298],
  "a file that a killed node had overwritten passed for a share": [12998],
  "a key that was destroyed after a forged restore could not be revived": [13245],
  "the recovery preferred a forged restore to a refresh that was rolled back": [60731],
  "a share of another key with the same id passed for one that was erased": [36299, 44417],
  "a new key took the id of a redealt key after the loss of the store": [50217],
  "the invariant counted a holder that had withdrawn while the activation was hidden": [57973],
  "the invariant protected a key that was destroyed before its dealer reported success": [
    77082, 79761,
  ],
  "the invariant expected a node to compare an event that was not its newest": [85287],
  "the attacker cut a link after the faults had ended": [1_001_316],
  "nodes refused the real key after a forged restore with another public key": [
    1_000_349, 1_000_399,
  ],
};

type Family = "scenarios" | "plain" | "joint" | "rosters" | "guards" | "mixed" | "directed";

export function batchesOf(isSlow: boolean): Readonly<Record<Family, readonly string[]>> {
  const seeds = (first: number, count: number, chosen: readonly number[]): string[] => [
    `${first}`,
    `${isSlow ? (first === 1 ? 20_000 : 2000) : count}`,
    "--also",
    chosen.join(),
  ];
  return {
    scenarios: ["--scenarios", ""],
    plain: seeds(1, 200, Object.values(regressions).flat()),
    joint: seeds(1_000_000, 50, chosenJointSeeds),
    rosters: seeds(2_000_000, 50, chosenRosterSeeds),
    guards: seeds(
      3_000_000,
      50,
      [3_000_068, 3_000_088, 3_000_094, 3_000_254, 3_001_468, 3_001_700, 3_001_829],
    ),
    mixed: seeds(4_000_000, 5, [4_000_009, 4_000_012, 4_000_053, 4_000_060]),
    directed: [...(isSlow ? ["1", "999"] : ["2", "22", "--sample"]), "--directed", ""],
  };
}

/**
 * A time limit for that many runs. It only ends a hang: a run takes up to two seconds of a core, and the parallel
 * tests may leave it a quarter of one.
 */
export function limitMsFor(runs: number): number {
  return 60_000 + runs * 10_000;
}

/** The seeds that a command line runs. */
export function seedsOf([first, count, flag, also = ""]: readonly string[]): number[] {
  if (flag !== "--also") return [];
  const range = Array.from({ length: Number(count) }, (_, index) => Number(first) + index);
  return [...range, ...also.split(",").map(Number)];
}

/**
 * The simulator replaces files and clocks for good, so it needs a process of its own. `report` has the steps of a violation.
 * @throws if the process ends without a summary
 */
export function runBatch(words: readonly string[]): Promise<Summary & { readonly report: string }> {
  // Runs leave much short-lived garbage, and inlining costs the compiler more time than it saves.
  const flags = ["--min-semi-space-size=32", "--single-threaded-gc", "--no-turbo-inlining"];
  return new Promise((resolve, reject) => {
    execFile(process.execPath, [...flags, main, ...words], (error, stdout, report) => {
      if (stdout === "") reject(error ?? new Error(report));
      else resolve({ ...(JSON.parse(stdout) as Summary), report });
    });
  });
}
