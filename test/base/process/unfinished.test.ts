import { expect } from "chai";
import { run, type Outcome } from "../../support/run.js";

function runMain(main: string): Promise<Outcome> {
  const module = JSON.stringify(
    new URL("../../../src/base/process/unfinished.js", import.meta.url).href,
  );
  const script = `import { runToEnd } from ${module}; await runToEnd("thsm", ${main});`;
  return run(process.execPath, ["--input-type=module", "-e", script]);
}

describe("a program whose event loop empties before its work is done", function () {
  this.timeout(60_000);

  it("reports the unfinished work and exits with 2, unlike a program that finishes", async () => {
    const { code, text } = await runMain("() => new Promise(() => {})");
    expect(text).to.match(/^thsm: stopped before it had finished.*\(ERR_ABORTED\)/m);
    expect(code).to.equal(2);
    expect((await runMain("async () => {}")).code).to.equal(0);
  });
});
