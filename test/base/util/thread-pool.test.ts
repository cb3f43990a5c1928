import { expect } from "chai";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { run } from "../../support/run.js";
import { isSlow } from "../../support/slow.js";

/** Enough for the thread to spend most of its start on linking them. */
const names = Array.from({ length: 30_000 }, (_, i) => `name${i}`).join();

const script = `
  const { ThreadPool } = await import(${JSON.stringify(new URL("../../../src/base/util/thread-pool.js", import.meta.url))});
  const options = { filename: process.argv[1], name: "runTask", minThreads: 1, maxThreads: 1 };
  for (let delayMs = 0; delayMs < 200; delayMs += ${isSlow ? 5 : 20}) {
    const pool = new ThreadPool(options);
    await new Promise((resolve) => setTimeout(resolve, delayMs));
    await pool.destroy();
  }
  process.stdout.write("alive");
`;

describe("a pool of threads", () => {
  it("can be shut down at any moment while its threads are starting", async function () {
    this.timeout(300_000);
    const directory = await mkdtemp(join(tmpdir(), "thsm-threads-"));
    try {
      await writeFile(join(directory, "names.mjs"), `export let ${names};`);
      const worker = join(directory, "worker.mjs");
      await writeFile(
        worker,
        `import {${names}} from "./names.mjs"; export const runTask = () => 1;`,
      );
      // The tests' preload would change how a thread loads its modules, which is the subject here.
      const { NODE_OPTIONS: _, ...env } = process.env;
      const parameters = ["--input-type=module", "--eval", script, worker];
      const { text } = await run(process.execPath, parameters, { env, timeoutMs: 300_000 });
      expect(text).to.equal("alive");
    } finally {
      await rm(directory, { recursive: true });
    }
  });
});
