import { expect } from "chai";
import { checksumOf } from "../../src/agent/replica/checksum.js";
import { succeed } from "../support/run.js";

describe("the agent's checksum", () => {
  it("is correct under the optimising compiler", async () => {
    // The bundler has hidden a fault of that compiler, so this loads the module itself.
    const program = `import { checksumOf } from "./dist/src/agent/replica/checksum.js";
      const [key, record] = [Buffer.alloc(32, "key"), Buffer.alloc(750, "record")];
      const sums = Array.from({ length: 10_000 }, () => checksumOf(key, record));
      console.log([...new Set(sums)].join());`;
    // On a busy machine, the loop could end before a background compilation.
    const flags = ["--no-concurrent-recompilation", "--input-type=module", "-e", program];
    const { text } = await succeed(process.execPath, flags);
    expect(text).to.equal(`${checksumOf(Buffer.alloc(32, "key"), Buffer.alloc(750, "record"))}\n`);
  }).timeout(30_000);
});
