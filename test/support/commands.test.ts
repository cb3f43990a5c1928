import { expect } from "chai";
import { runThsm, thsmProgram } from "./commands.js";
import { run } from "./run.js";

describe("thsm commands that the tests run in one shared process", () => {
  it("give the same results as in separate processes, whatever ran before", async () => {
    const cases = [
      ["key list", { THSM_CONFIG: "/dev/null/one" }],
      ["key list", { THSM_CONFIG: "/dev/null/other" }],
      ["--version", {}],
      ["key list --no-such-flag", {}],
      ["--quiet doctor /dev/null/one", {}],
    ] as const;
    const texts = new Set<string>();
    for (const [line, variables] of cases) {
      const [words, options] = [line.split(" "), { env: { ...process.env, ...variables } }];
      const separate = await run(process.execPath, [thsmProgram, ...words], options);
      expect(await runThsm(words, options), line).to.deep.equal(separate);
      texts.add(separate.text);
    }
    expect(texts.size).to.equal(cases.length);
  });
});
