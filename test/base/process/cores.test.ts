/** @module Defaults suit small and large machines, and explicit settings override them. */
import { syncBuiltinESMExports } from "node:module";
import os from "node:os";
import { expect } from "chai";
import { jobsOf } from "../../../src/cli/auditing/source.js";
import { limitServerCores } from "../../../src/base/process/cores.js";

const { availableParallelism } = os;

function reportCores(count: () => number): void {
  os.availableParallelism = count;
  syncBuiltinESMExports();
}

for (const [cores, jobs, server] of [
  [1, 1, {}],
  [2, 2, {}],
  [64, 4, { GOMAXPROCS: "16" }],
] as const) {
  describe(`on a ${cores}-core machine`, () => {
    beforeEach(() => reportCores(() => cores));
    afterEach(() => reportCores(availableParallelism));

    it(`thsm audit uses --jobs ${jobs} by default`, () => {
      expect([jobsOf(undefined), jobsOf("32")]).to.deep.equal([jobs, 32]);
    });

    it("nats-server gets at most 16 cores by default", () => {
      const environments = [{}, { GOMAXPROCS: "32" }];
      for (const env of environments) limitServerCores(env);
      expect(environments).to.deep.equal([server, { GOMAXPROCS: "32" }]);
    });
  });
}
