/** @module The benchmarks run to their end, at their smallest sizes. */
import { mkdtemp, readdir, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { packageFolder } from "../../../src/base/package.js";
import { installed, needs, slow } from "../../support/needs.js";
import { run, succeed } from "../../support/run.js";

const dispatcher = join(packageFolder, "tools/bench/run");

/** Without the dispatcher, whose bin/setup could rebuild the project under the other tests. */
async function bench(name: string, ...flags: string[]): Promise<string> {
  const program = join(packageFolder, `dist/tools/bench/${name}.js`);
  return (await succeed(process.execPath, [program, ...flags], { timeoutMs: 900_000 })).text;
}

describe("npm run bench", function () {
  this.timeout(1_800_000);

  it("exits with 1 and lists the available benchmarks if it is given an unknown name", async () => {
    const { code, text } = await run(dispatcher, ["key"]);
    expect(code).to.equal(1);
    expect(text).to.match(/no benchmark key\n[^]*^ {2}keys /m);
  });

  needs(slow).it("has help for each benchmark that it lists", async () => {
    const { text } = await succeed(dispatcher, ["--help"]);
    const names = text.match(/(?<=^ {2})\w+/gm) ?? [];
    expect(names).to.include.members(["library", "keys", "zones"]);
    for (const name of names) {
      const help = await succeed(dispatcher, [name, "--help"]);
      expect(help.text).to.match(new RegExp(String.raw`^npm run bench -- \[?${name}\b`));
    }
  });

  needs(slow).it(
    "can reuse a cluster with synthetic keys that an earlier benchmark run has kept",
    async () => {
      const root = await mkdtemp(join(tmpdir(), "thsm-bench-"));
      try {
        const size = [
          "--live",
          "100",
          "--erased",
          "20",
          "--parties",
          "3",
          "--dir",
          join(root, "c"),
        ];
        await bench("keys", ...size, "--only", "fill");
        const times = ["--seconds", "1", "--rounds", "1", "--warm-up", "0", "--idle", "2"];
        const text = await bench("keys", ...size, ...times, "--builds", packageFolder);
        expect(text).to.not.include("filling a cluster with 100 live and 20 erased keys");
        expect(text.match(/^\| .* \| \d+\.\d\d \|$/gm), text).to.have.length(25);
      } finally {
        await rm(root, { recursive: true, force: true });
      }
    },
  );

  needs(slow, installed("softhsm2-util")).it(
    "completes the benchmark that rolls ZSKs while a node is replaced",
    async () => {
      expect(await bench("zones", "--zones", "2")).to.match(/the audit is clean[^]*times as long/);
    },
  );

  needs(slow, installed("softhsm2-util")).it("compares two builds through PKCS#11", async () => {
    const times = ["--seconds", "1", "--rounds", "1", "--warm-up", "0", "--idle", "1"];
    const text = await bench("pkcs11", "--keys", "p256", "--compare", packageFolder, ...times);
    expect(text).to.include("Syncs per signature").and.include("idle minute");
    expect(text.match(/^\| P-256 \| (1|64) \| ratio \| \d/gm), text).to.have.length(5);
    expect(text).to.match(/^Calculated[^]*^\| P-256 \| 64 \| this checkout \| [a-z].* \d+ \|$/m);
  });

  needs(slow).it("compares a lone signature with the skeleton of the design", async () => {
    const text = await bench("floor", "--seconds", "1", "--rounds", "1", "--warm-up", "0");
    expect(text.match(/^\| (skeleton|ratio) \| \d.* [\d.]+ \|$/gm), text).to.have.length(4);
  });

  needs(slow).it("compares generations on clusters that an earlier run has filled", async () => {
    const dir = await mkdtemp(join(tmpdir(), "thsm-bench-"));
    try {
      const size = ["--live", "5", "--dir", dir, "--compare", packageFolder];
      expect(await bench("lived", ...size, "--only", "fill")).to.include("generated 5 of 5 keys");
      const turns = ["--rounds", "1", "--series", "2", "--warm-up", "0"];
      const text = await bench("lived", ...size, ...turns, "--aftermath", "1", "--idle", "1");
      expect(text).to.not.include("generated 5 of 5 keys");
      expect(text.match(/^\| ratio \| -?\d/gm), text).to.have.length(5);
      expect(await readdir(dir)).to.have.length(2);
    } finally {
      await rm(dir, { recursive: true, force: true });
    }
  });

  needs(slow).it(
    "completes the benchmark that signs a zone with the Knot guide's policy",
    async () => {
      const text = await bench(
        "zone",
        "--keys",
        "p256",
        "--denial",
        "nsec3",
        "--delegations",
        "20",
      );
      expect(text).to.match(/^\| \. \| 20 \| p256 \| nsec3 \| 256 \| \d+ \| [\d.]+ \|/m);
    },
  );
});
