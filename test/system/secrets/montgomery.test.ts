/**
 * @module `base/addon/montgomery.c`: that it is right and shows no secret. On every processor with its lanes in plain C; where
 * there is AVX-512 IFMA, also the addon as it was built.
 */
import { expect } from "chai";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Worker } from "node:worker_threads";
import { loadAddon } from "../../../src/base/native/kernel.js";
import { bytesToNumber } from "../../../src/scheme/math/bytes.js";
import {
  addonSources,
  buildAddon,
  builtAddon,
  compile,
  feed,
  hasIfma,
  helpers,
  instructionsOf,
  isInstalled,
  output,
  tracer,
} from "../../scheme/montgomery/programs.js";
import {
  argumentsOf,
  bitsFor,
  fullLengths,
  longest,
  powerOf,
  randomTask,
  unlikeTasks,
  vectors,
  type Task,
} from "../../scheme/montgomery/vectors.js";
import { runsAll } from "../../support/slow.js";
import { needs, need, installed } from "../../support/needs.js";

const isX64 = process.arch === "x64";
const ifma = need(hasIfma, "a processor with AVX-512 IFMA");

function expectPowers(tasks: readonly Task[], results: readonly bigint[]): void {
  expect(results).to.have.length(tasks.length).and.not.have.length(0);
  for (const [i, task] of tasks.entries()) {
    expect(results[i], `task ${i}, of ${task.length} bytes`).to.equal(powerOf(task));
  }
}

function expectPrinted(tasks: readonly Task[], program: string, ...parameters: string[]): void {
  const { status, stdout, stderr } = feed(tasks, program, ...parameters);
  expect({ status, stderr }).to.deep.equal({ status: 0, stderr: "" });
  const lines = stdout.trim().split("\n");
  expectPowers(
    tasks,
    lines.map((line) => BigInt(`0x${line}`)),
  );
}

function byAddon(task: Task): bigint {
  const given = argumentsOf(task);
  expect(loadAddon().power(...given)).to.equal(true);
  return bytesToNumber(given[3]);
}

/** What a new process computes with, at each usual length. */
function arithmeticWith(setting: string | undefined): string[] {
  const modexp = new URL("../../../src/scheme/math/modexp.js", import.meta.url).href;
  const script = `import("${modexp}").then((m) => console.log(...[128, 256, 384, 512].map(m.arithmeticFor)))`;
  const env = { ...process.env, THSM_ARITHMETIC: setting };
  const printed = execFileSync(process.execPath, ["-e", script], { env, encoding: "utf8" });
  return [...new Set(printed.trim().split(" "))];
}

describe("the native addon for Montgomery exponentiation", () => {
  let directory: string;
  before(() => {
    directory = mkdtempSync(join(tmpdir(), "thsm-montgomery-"));
  });
  after(() => rmSync(directory, { recursive: true }));

  function withPlainLanes(name: string, ...flags: string[]): string {
    const sources = [join(addonSources, "montgomery.c"), join(helpers, "powers.c")];
    const lanes = ["-include", join(helpers, "plain-lanes.h")];
    return compile(join(directory, name), ...lanes, ...flags, ...sources);
  }

  describe("in plain C, under the sanitizers", () => {
    let program: string;
    before(() => {
      const sanitizers = ["-fsanitize=address,undefined", "-fno-sanitize-recover=undefined"];
      program = withPlainLanes("sanitized", "-O1", ...sanitizers);
    });

    for (const [name, tasks] of Object.entries(vectors)) {
      it(`computes correct results for ${name}`, () => expectPrinted(tasks(), program));
    }
  });

  describe("in plain C, under valgrind", () => {
    const options = ["-q", "--error-exitcode=99"];
    let program: string;
    before(() => {
      program = withPlainLanes("plain", "-O2");
    });

    it("has no branch and no address that depends on base, exponent or modulus", () => {
      const tasks = [randomTask(20, 9), ...fullLengths.map((length) => randomTask(length, 1))];
      expectPrinted(tasks, "valgrind", ...options, program);
    });

    for (const [leak, report] of [
      ["branch", "Conditional jump or move depends on uninitialised value"],
      ["address", "Use of uninitialised value"],
    ] as const) {
      it(`fails the constant-time check if a leak is planted: one ${leak}`, () => {
        const { status, stderr } = feed([randomTask(20, 9)], "valgrind", ...options, program, leak);
        expect(status).to.equal(99);
        expect(stderr).to.contain(report);
      });
    }
  });

  needs(ifma).describe("with AVX-512 IFMA", () => {
    for (const [name, tasks] of Object.entries(vectors)) {
      it(`computes the correct powers for ${name}`, () => {
        const all = tasks();
        expectPowers(all, all.map(byAddon));
      });
    }

    it("computes correct results for exponents as long as RSA key shares", () => {
      const tasks = [128, 256, 384, 512].map((length) => randomTask(length, length + 8));
      expectPowers(tasks, tasks.map(byAddon));
    });

    it("accepts arguments in a SharedArrayBuffer, and changes no byte outside the result", () => {
      const task = randomTask(20, 20);
      const memory = new Uint8Array(new SharedArrayBuffer(85)).fill(0xee);
      const view = (i: number): Uint8Array => memory.subarray(1 + 21 * i, 21 + 21 * i);
      for (const [i, bytes] of argumentsOf(task).entries()) view(i).set(bytes);
      const expected = memory.slice();
      expected.set(argumentsOf({ ...task, base: powerOf(task) })[3], 64);
      expect(loadAddon().power(view(0), view(1), view(2), view(3))).to.equal(true);
      expect(memory).to.deep.equal(expected);
    });

    it("can write its result into the exponent's buffer", () => {
      const task = randomTask(20, 20);
      const [modulus, rSquared, , number] = argumentsOf(task);
      const expected = powerOf({ ...task, exponent: number });
      expect(loadAddon().power(modulus, rSquared, number, number)).to.equal(true);
      expect(bytesToNumber(number)).to.equal(expected);
    });

    it("works in a worker thread", async () => {
      const task = randomTask(longest, 9);
      const script = `
        const { parentPort, workerData: { file, given } } = require("node:worker_threads");
        const addon = { exports: {} };
        process.dlopen(addon, file);
        addon.exports.power(...given);
        parentPort.postMessage(given[3]);`;
      const workerData = { file: builtAddon, given: argumentsOf(task) };
      const [result]: unknown[] = await once(
        new Worker(script, { eval: true, workerData }),
        "message",
      );
      expect(result).to.deep.equal(argumentsOf({ ...task, base: powerOf(task) })[3]);
    });
  });

  needs(ifma).describe("when its machine code is traced instruction by instruction", () => {
    // A step takes some 15 µs: the shortest modulus for each piece of code, and wide windows with the first.
    const shapes: [length: number, exponentLength: number][] = [
      [7, 9],
      [156, 1],
      [260, 1],
    ];
    if (runsAll) shapes.push([416, 1]);
    const builds: Record<string, () => string> = { "as built": () => builtAddon };
    if (runsAll && isInstalled("clang-22")) {
      builds["by clang"] = () => buildAddon(join(directory, "clang-22"), "clang-22");
    }

    for (const [name, build] of Object.entries(builds)) {
      it(`has the same control flow, memory accesses and leftover state for all secrets (${name})`, () => {
        const trace = tracer(directory, build());
        for (const [length, exponentLength] of shapes) {
          const [one, other] = trace(unlikeTasks(length, exponentLength));
          expect(one?.steps).to.be.above(10_000);
          expect(other, `${length} bytes`).to.deep.equal(one);
        }
      });
    }

    it("the trace detects deliberate leaks through a branch, an address, the stack or a register", () => {
      const source = join(helpers, "leaky.c");
      const leaky = compile(join(directory, "leaky.so"), "-O1", "-shared", "-fPIC", source);
      const trace = tracer(directory, leaky);
      for (const [i, leak] of (["path", "addresses", "stack", "vectors"] as const).entries()) {
        const task = randomTask(i + 1, 1);
        const [one, same, other] = trace(
          [2, 2, 3].map((secret) => ({ ...task, exponent: Uint8Array.of(secret) })),
        );
        expect(same).to.deep.equal(one);
        expect(other?.[leak], leak).not.to.equal(one?.[leak]);
      }
    });
  });

  describe("when it is called from JavaScript", () => {
    it("supports lengths up to 519 bytes, and only on a suitable processor", () => {
      const { montgomeryBits } = loadAddon();
      for (let length = 1; length <= longest; length++) {
        expect(montgomeryBits(length)).to.equal(hasIfma ? bitsFor(length) : 0);
      }
      for (const given of [[0], [longest + 1], [-1], [NaN], [2 ** 31], ["256"], [256n], []]) {
        expect(Reflect.apply(montgomeryBits, undefined, given), given.join()).to.equal(0);
      }
    });

    it("refuses invalid arguments, and leaves the base unchanged", () => {
      const { power } = loadAddon();
      const task = randomTask(16, 16);
      const good = argumentsOf(task);
      const detached = new Uint8Array(16);
      structuredClone(detached, { transfer: [detached.buffer] });
      const noBytes = [
        undefined,
        null,
        1,
        1n,
        "1".repeat(16),
        Array.from(good[0]),
        good[0].buffer,
        new DataView(good[0].buffer),
        Int8Array.from(good[0]),
        Uint16Array.from(good[0]),
        new Uint8Array(),
        detached,
      ];
      const replaced = (at: number, value: unknown): unknown[] =>
        good.map((bytes, i) => (i === at ? value : bytes));
      const calls = [
        ...[0, 1, 2, 3].map((count) => good.slice(0, count)),
        ...[0, 1, 2, 3].flatMap((at) => noBytes.map((value) => replaced(at, value))),
        ...[0, 1, 3].flatMap((at) =>
          [15, 17].map((length) => replaced(at, new Uint8Array(length).fill(1))),
        ),
        argumentsOf({ ...task, modulus: task.modulus - 1n }),
        argumentsOf(randomTask(longest + 1, 1)),
      ];
      for (const [i, given] of calls.entries()) {
        expect(Reflect.apply(power, undefined, given), `call ${i}`).to.equal(false);
      }
      expect(good).to.deep.equal(argumentsOf(task));
      expect(power(...good)).to.equal(hasIfma);
    });

    // A wrong power fails the self-check, and OpenSSL steps in: no other test would notice.
    it("is selected whenever the processor supports it", () => {
      expect(arithmeticWith(undefined)).to.deep.equal([hasIfma ? "ifma" : "openssl"]);
    });

    it("is not selected with THSM_ARITHMETIC=openssl", () => {
      expect(arithmeticWith("openssl")).to.deep.equal(["openssl"]);
      expect(arithmeticWith("OpenSSL")).to.deep.equal(["openssl"]);
    });
  });

  needs(need(isX64, "x86-64")).describe("as it is built on x86-64", () => {
    it("uses newer instructions only in functions behind the CPU feature check", () => {
      const newer = /^(v|k|mulx|s[ah][lr]x|rorx|bzhi|pdep|pext)/;
      const found = instructionsOf(builtAddon).filter(({ text }) => newer.test(text));
      expect([...new Set(found.map(({ within }) => within))]).to.have.members(["multiply", "pick"]);
    });

    it("reads its table of powers without masked loads, whose leaks an instruction trace would not show", () => {
      const pick = instructionsOf(builtAddon).filter(({ within }) => within === "pick");
      expect(pick).not.to.have.length(0);
      expect(pick.filter(({ text }) => text.includes("{%k"))).to.deep.equal([]);
    });

    // The compilers that are there: bin/setup --with-cross installs them all.
    for (const [compiler, machine] of [
      ["aarch64-linux-gnu-gcc", "AArch64"],
      ["musl-gcc", "X86-64"],
      ["clang-22", "X86-64"],
    ] as const) {
      needs(installed(compiler)).it(`compiles without a warning by ${compiler}`, () => {
        const file = buildAddon(join(directory, compiler), compiler);
        expect(output("readelf", "-h", file)).to.contain(machine);
      });
    }
  });
});
