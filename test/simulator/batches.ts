/** @module The runs that the tests make, as command lines of `main.ts`. The mutation command makes the same ones. */
import { execFile } from "node:child_process";
import { fileURLToPath } from "node:url";
import type { Tier } from "../support/slow.js";
import { families, familyNames, hasSnapshots, isOf, type Family } from "./families.js";
import { mutations } from "./mutations.js";
import type { Summary } from "./seeds.js";

const main = fileURLToPath(new URL("main.js", import.meta.url));

/** With the seeds of defects and mutations, these reach every state that the family's test lists. */
const chosen: Readonly<Record<Family, readonly number[]>> = {
  installed: [4_000_003, 4_000_033, 4_000_050, 4_000_060],
  plain: [8, 50, 57, 72, 88, 102, 152],
  joint: [1_000_009, 1_000_016, 1_000_044, 1_000_051, 1_000_117, 1_000_163],
  rosters: [2_000_004, 2_000_005, 2_000_010, 2_000_189],
  guards: [3_000_000, 3_000_009],
  losses: [9_000_004, 9_000_005, 9_000_016],
};

/** These reach rare states in other ways. The gate leaves them out. */
const spares = [1_000_100, 2_000_076, 2_000_162, 2_000_338, 3_000_088, 3_000_094, 3_000_254];

/** How many of a family's first seeds a tier adds. The installed mode must have the majority in each tier. */
const counts: Readonly<Record<Tier, Partial<Record<Family, number>>>> = {
  quick: {},
  gate: { installed: 70 },
  all: { installed: 125, rosters: 20, guards: 20, losses: 20 },
};
/** Of all families. */
const longCount = 12_000;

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
  "the invariant counted the pending guard of another key": [4_000_098],
  "the attacker cut a link after the faults had ended": [1_001_316],
  "nodes refused the real key after a forged restore with another public key": [
    1_000_349, 1_000_399,
  ],
  "a rollback took a key's lock, or left a receipt that did not count": [
    3_001_468, 3_001_700, 3_001_829,
  ],
  "nodes confirmed no move that the guard's earlier threshold did not fit": [5_567_372],
};

/** `long` is `SLOW=1`. */
export type Extent = Tier | "long";

export function seedsOf(family: Family, extent: Extent): number[] {
  const { first, percent } = families[family];
  const catching = Object.values(mutations).flatMap(({ caughtBy }) =>
    typeof caughtBy === "number" ? caughtBy : [],
  );
  const isFull = extent === "all" || extent === "long";
  const kept = [
    ...Object.values(regressions).flat(),
    ...catching,
    ...(isFull ? spares : []),
  ].filter((seed) => isOf(family, seed));
  const length = extent === "long" ? (longCount * percent) / 100 : (counts[extent][family] ?? 0);
  const range = Array.from({ length }, (_, index) => first + index);
  const affordable = range.filter((seed) => isFull || !hasSnapshots(seed));
  return [...new Set([...chosen[family], ...kept, ...affordable])];
}

export function allSeedsOf(extent: Extent): number[] {
  return familyNames.flatMap((family) => seedsOf(family, extent));
}

export function batchOf([first, ...others]: readonly number[]): string[] {
  return others.length === 0 ? [`${first}`] : [`${first}`, "--also", others.join()];
}

export const allScenarios: readonly string[] = ["--scenarios", ""];

export function directedBatch(extent: Extent): string[] {
  return [...(extent === "long" ? ["1", "999"] : ["2", "22", "--sample"]), "--directed", ""];
}

/**
 * A time limit for that many runs. It only ends a hang: a run takes up to two seconds of a core, and the parallel
 * tests may leave it a quarter of one.
 */
export function limitMsFor(runs: number): number {
  return 60_000 + runs * 10_000;
}

/**
 * The simulator replaces files and clocks for good, so it needs a process of its own. `report` has the steps of a violation.
 * @throws if the process ends without a summary
 */
export function runBatch(
  words: readonly string[],
  timeoutMs = 0,
): Promise<Summary & { readonly report: string }> {
  // Runs leave much short-lived garbage, and inlining costs the compiler more time than it saves.
  const flags = ["--min-semi-space-size=32", "--single-threaded-gc", "--no-turbo-inlining"];
  const options = { timeout: timeoutMs, maxBuffer: Infinity };
  return new Promise((resolve, reject) => {
    execFile(process.execPath, [...flags, main, ...words], options, (error, stdout, report) => {
      if (stdout === "") reject(error ?? new Error(report));
      else resolve({ ...(JSON.parse(stdout) as Summary), report });
    });
  });
}
