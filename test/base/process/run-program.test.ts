/** @module Running another program to its end. */
import { expect } from "chai";
import { explainExit, runProgram, runSystemTool } from "../../../src/base/process/run-program.js";
import { failure } from "../../support/errors.js";

describe("running a program", () => {
  it("ends at the deadline although a child of the program keeps its output open", async () => {
    const script = "sleep 3600 & echo $!; wait";
    const { out, unfinished } = await runProgram("sh", ["-c", script], { seconds: 2 });
    process.kill(Number.parseInt(out));
    expect(unfinished).to.equal("sh did not finish within 2 s");
  });

  it("ends at the deadline although the program has exited, and its child keeps its output open", async () => {
    const startMs = performance.now();
    const { code, out } = await runProgram("sh", ["-c", "sleep 20 & echo $!"], { seconds: 2 });
    expect(performance.now() - startMs).to.be.below(19_000);
    process.kill(Number.parseInt(out));
    expect(code).to.equal(0);
  }).timeout(30_000);

  it("explains a failure by the last line of the errors, or else by the exit code", async () => {
    const explain = async (script: string): Promise<string | undefined> =>
      explainExit(await runProgram("sh", ["-c", script]));
    expect(await explain("echo noise >&2")).to.equal(undefined);
    expect(await explain("echo first >&2; echo last >&2; exit 1")).to.equal("last");
    expect(await explain("exit 3")).to.equal("it ended with 3");
  });

  it("returns a system tool's output, and names a tool that fails or is missing", async () => {
    expect(await runSystemTool("echo", "a", "b")).to.equal("a b\n");
    for (const tool of ["false", "thsm-no-such-tool"]) {
      const error = await failure(runSystemTool(tool, "now"), "ERR_INVALID_CONFIG");
      expect(error.message).to.contain(`${tool} now failed`);
    }
  });

  it("finds a system tool in the usual directories if PATH is not set", async () => {
    const path = process.env["PATH"];
    delete process.env["PATH"];
    try {
      expect(await runSystemTool("printenv", "PATH")).to.equal("/usr/bin:/bin:/usr/sbin\n");
    } finally {
      process.env["PATH"] = path;
    }
  });
});
