/** @module Simulated hosts must not outlive a test that is interrupted. */
import { expect } from "chai";
import { packageFolder as cwd } from "../../../src/base/package.js";
import { bootableHosts } from "../../support/hosts.js";
import { needs, slow } from "../../support/needs.js";
import { run, succeed } from "../../support/run.js";

describe("the simulated hosts of the installation tests", function () {
  this.timeout(600_000);

  needs(slow, bootableHosts()).it(
    "shut down when the test process that booted them ends",
    async () => {
      const { THSM_HOSTS: _kept, ...env } = process.env;
      const script = `import { Hosts } from "${new URL("../../support/hosts.js", import.meta.url).href}";
      await new Hosts().tool("up", "one");
      console.log("test-" + process.pid);
      process.exit(0);`;
      const words = ["--input-type=module", "--eval", script];
      const { stdout } = await succeed(process.execPath, words, { env, timeoutMs: 600_000 });
      const options = { cwd, env: { ...env, THSM_HOSTS: String(stdout).trim() } };
      const { text } = await run("tools/hosts", ["run", "one", "true"], options);
      await succeed("tools/hosts", ["down"], options);
      expect(text).to.include("one is not running");
    },
  );
});
