/** @module The tier of this run. `test/README.md` explains the tiers, and `test/runner/` sets the variables. */

export const tiers = ["quick", "gate", "all"] as const;
export type Tier = (typeof tiers)[number];

/** `SLOW=1` makes the loops long, and includes every test. Every other value leaves the loops short. */
export const isSlow: boolean = process.env["SLOW"] === "1";

/** Mocha without the runner runs what the gate runs. */
export const tier: Tier = isSlow
  ? "all"
  : (tiers.find((one) => one === process.env["THSM_TEST_TIER"]) ?? "gate");

/** For a table of cases of which the gate runs a sample. */
export const runsAll: boolean = tier === "all";
