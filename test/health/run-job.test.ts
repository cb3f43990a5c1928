/** @module `thsm knot takeover --adopt-keys` and `thsm knot shred` run a job as root, and then become Knot's user. */
import { expect } from "chai";
import { needs, root } from "../support/needs.js";
import { run } from "../support/run.js";

const source = (path: string): string => new URL(`../../src/${path}.js`, import.meta.url).href;

needs(root).describe("the process of a job", function () {
  this.timeout(60_000);

  it("ends when it is idle, even if its parent may no longer kill it", async () => {
    const script = `
      import { readFileSync } from "node:fs";
      import { becomeUser, userWith } from "${source("base/process/users")}";
      import { readTokenKeys } from "${source("health/jobs/jobs")}";
      import { runJob } from "${source("health/jobs/run-job")}";
      await runJob(userWith(65534, 65534), readTokenKeys, "/absent").catch(() => {});
      const children = () => readFileSync("/proc/thread-self/children", "utf8");
      console.log(children() === "" ? "no child" : "a child");
      becomeUser(userWith(54321, 54321));
      const timer = setInterval(() => children() === "" && clearInterval(timer), 100);`;
    const { code, text } = await run(process.execPath, ["--input-type=module", "-e", script]);
    expect([code, text]).to.deep.equal([0, "a child\n"]);
  });
});
