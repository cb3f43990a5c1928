/** @module The tests that depend most on Node.js, on the releases that `bin/setup --with-node` has installed. */
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { expect } from "chai";
import { checksumOf } from "../../../src/agent/replica/checksum.js";
import { need, needs, slow } from "../../support/needs.js";
import { succeed } from "../../support/run.js";
import { runsAll } from "../../support/slow.js";

const folder = resolve(".tools/node");
const releases = existsSync(folder) ? readdirSync(folder) : [];
const packaged = /^node_version=(.+)$/m.exec(readFileSync("packaging/node.pin", "utf8"))![1];
const files = [
  "smoke",
  "util/thread-pool",
  "scheme/recover",
  "scheme/arithmetic",
  "native/native",
  "checkpoint/*",
  "identity/process-lock",
].map((name) => `dist/test/${name}.test.js`);

describe("other supported releases of Node.js", function () {
  this.timeout(600_000);
  needs(need(releases.length > 1, "bin/setup --with-node")).note("include all supported ones");

  for (const release of releases) {
    it(`compute the agent's checksum correctly under the optimising compiler of ${release}`, async () => {
      // The bundler hides a fault of that compiler, so this loads the module itself.
      const program = `import { checksumOf } from "./dist/src/agent/replica/checksum.js";
        const [key, record] = [Buffer.alloc(32, "key"), Buffer.alloc(750, "record")];
        const sums = Array.from({ length: 10_000 }, () => checksumOf(key, record));
        console.log([...new Set(sums)].join());`;
      // On a busy machine, the loop could end before a background compilation.
      const flags = ["--no-concurrent-recompilation", "--input-type=module", "-e", program];
      const { text } = await succeed(join(folder, release, "node"), flags);
      expect(text).to.equal(
        `${checksumOf(Buffer.alloc(32, "key"), Buffer.alloc(750, "record"))}\n`,
      );
    });

    needs(release !== packaged && slow).it(
      `pass the tests that depend most on Node.js, on ${release}`,
      async () => {
        // Programs that tests start by name, as `node`, are of the same release.
        const env = {
          ...process.env,
          SLOW: "",
          THSM_TEST_TIER: runsAll ? "gate" : "quick",
          PATH: `${join(folder, release)}:${process.env["PATH"]}`,
        };
        // Only RSA's arithmetic goes through Node's own OpenSSL.
        const selection = ["--invert", "--grep", "behind Knot with (ed25519|p256)", ...files];
        const { text } = await succeed(
          join(folder, release, "node"),
          ["node_modules/mocha/bin/mocha.js", ...selection],
          { env, timeoutMs: this.timeout() },
        );
        expect(text).to.not.include("Cannot find any files");
        expect(text)
          .to.include("with rsa")
          .and.match(/^[1-9]\d+ passed, 0 failed/m);
      },
    );
  }
});
