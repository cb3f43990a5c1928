/** @module Mocha loads this before all tests. It fixes the seed, and reverses the order of tests on request. */
import * as fc from "fast-check";
import { seed } from "./random.js";

const isFixed = process.env["CI"] !== undefined || process.env["THSM_SEED"] !== undefined;
if (isFixed) fc.configureGlobal({ seed: seed | 0 });

export const mochaHooks: Mocha.RootHookObject = {
  beforeAll(this: Mocha.Context) {
    // `THSM_TEST_ORDER=reverse` exposes a test that relies on an earlier test.
    const root = this.test?.parent;
    if (process.env["THSM_TEST_ORDER"] === "reverse" && root !== undefined) reverse(root);
  },
};

function reverse(suite: Mocha.Suite): void {
  suite.tests.reverse();
  suite.suites.reverse();
  for (const inner of suite.suites) reverse(inner);
}
