/** V8 knows what a node tells it, and does it. */
import { fileURLToPath } from "node:url";
import { expect } from "chai";
import { asInstalled } from "../../../src/admin/dev/programs.js";
import { need, needs } from "../../support/needs.js";
import { run, succeed } from "../../support/run.js";

const nodeProgram = fileURLToPath(new URL("../../../programs/thsm-node.js", import.meta.url));
const heap = new URL("../../../src/base/process/heap.js", import.meta.url).href;
/** Garbage of which some lives for a while. Prints the most MiB that the young generation had. */
const churn = `{
  const { getHeapSpaceStatistics } = require("node:v8");
  const kept = [];
  let most = 0;
  for (let i = 0; i < 5e6; i++) {
    kept[i % 40_000] = { i, more: [i] };
    if (i % 10_000 > 0) continue;
    most = Math.max(most, getHeapSpaceStatistics().find((one) => one.space_name === "new_space").space_size);
  }
  console.log(most / 2 ** 20);
}`;

/** With the first line of thsm-node. */
async function mostMiB(call: string, program: string): Promise<number> {
  const flags = asInstalled(nodeProgram).slice(0, -1);
  const script = `import("${heap}").then((heap) => { ${call}; ${program} })`;
  // A flag that V8 does not know would add its complaint.
  return Number((await succeed(process.execPath, [...flags, "-e", script])).text);
}

describe("the V8 heap settings of a node", () => {
  // Debian builds its Node.js without them.
  const precompiled = need(process.features.cached_builtins, "a Node.js with precompiled modules");
  needs(precompiled).it("let Node.js load its built-in modules precompiled", async () => {
    const flags = asInstalled(nodeProgram).slice(0, -1);
    const script = `import("${heap}").then((heap) => { heap.resetSemiSpaceFlag(); require("node:tls") })`;
    const env = { ...process.env, NODE_DEBUG_NATIVE: "CODE_CACHE" };
    const { text } = await succeed(process.execPath, [...flags, "-e", script], { env });
    expect(text).to.match(/^Code cache of tls .*is accepted/m);
  });

  for (const program of ["thsm-agent", "thsm"]) {
    needs(precompiled).it(
      `and of ${program} both let Node.js load its built-in modules precompiled`,
      async () => {
        const start = asInstalled(nodeProgram.replace(/thsm-node\.js$/, `${program}.js`));
        const words = [
          ...start,
          "--config",
          "/nonexistent",
          ...(program === "thsm" ? ["status"] : []),
        ];
        const env = { ...process.env, NODE_DEBUG_NATIVE: "CODE_CACHE" };
        const { text } = await run(process.execPath, words, { env });
        expect(text).to.match(/^Code cache of tls .*is accepted/m);
      },
    );
  }

  it("do not override a worker thread's young generation size", async () => {
    const options = "{ eval: true, resourceLimits: { maxYoungGenerationSizeMb: 4 } }";
    const thread = `new worker_threads.Worker(${JSON.stringify(churn)}, ${options})`;
    expect(await mostMiB("", thread)).to.be.above(4);
    expect(
      await mostMiB(
        "heap.resetSemiSpaceFlag(); heap.limitHeapGrowth(); heap.collectSooner()",
        thread,
      ),
    ).to.be.within(1, 4);
  });
});
