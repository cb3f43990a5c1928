/** @module `base/addon/elliptic/` shows no secret in its branches, its addresses or its time, and stays within its buffers. */
import { spawnSync } from "node:child_process";
import { randomFillSync } from "node:crypto";
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { decrypt, encrypt } from "../../../src/base/native/symmetric.js";
import { loadElliptic, type NativeCall } from "../../../src/base/native/elliptic.js";
import { revealSecret } from "../../../src/base/native/secrets.js";
import { ecdsaCurves, p256 } from "../../../src/scheme/ecdsa/curves.js";
import { arithmeticOf, nativeEcdsa } from "../../../src/scheme/ecdsa/native.js";
import { referenceArithmetic } from "../../scheme/native/ecdsa-reference.js";
import type { SecretArithmetic } from "../../../src/scheme/elliptic/group.js";
import { integerBytes } from "../../../src/scheme/elliptic/native.js";
import { nativeEdwards } from "../../../src/scheme/frost/native.js";
import { must } from "../../scheme/joint-parties.js";
import { addonSources, helpers, output } from "../../scheme/montgomery/programs.js";
import { answered, combined, ellipticNames } from "../../scheme/native/signing.js";
import { toHex } from "../../scheme/support.js";
import { Chance } from "../../support/random.js";
import { runsAll } from "../../support/slow.js";
import { needs, installed, slow } from "../../support/needs.js";

const [sources, own] = [join(addonSources, "elliptic"), join(helpers, "../native")];
const chance = new Chance("constant time");

interface Call {
  readonly operation: string;
  readonly curve: string;
  /** The output, then the inputs. */
  readonly buffers: readonly Uint8Array[];
  readonly printed: string;
}

/** The positions of the secret inputs. */
function secretsOf({ operation, curve }: Call): number[] {
  const isFrost = curve === "ed25519";
  const listed: Record<string, number[]> = {
    multiplyAdd: [0, 1, 2],
    commit: isFrost ? [0, 1] : [0],
    answer: isFrost ? [0, 1] : [0, 4],
    encrypt: [0, 3],
    shake: [1, 2],
    // OpenSSL's verdict on the tag depends on the key, and is public.
    decrypt: [],
    verify: [],
    commonSums: [],
    sum: [],
  };
  return listed[operation] ?? [0];
}

/** The last call of each kind that the product makes when it signs. */
async function recordCalls(): Promise<Call[]> {
  const addon = must(loadElliptic());
  const run = addon.run.bind(addon);
  const calls = new Map<string, Call>();
  addon.run = (...call: NativeCall) => {
    const [operation, curve, out, ...inputs] = call;
    const status = run(...call);
    const buffers = [new Uint8Array(out.length), ...inputs.map(revealSecret)];
    calls.set(operation + curve, { operation, curve, buffers, printed: `${status}:${toHex(out)}` });
    return status;
  };
  try {
    for (const algorithm of ellipticNames) combined(await answered(algorithm, 2));
    for (const secrets of [must(nativeEdwards()), ...ecdsaCurves.map(arithmeticOf)]) {
      const scalar = secrets.reduce(chance.bytes(2 * secrets.scalarLength));
      secrets.multiplyAdd(scalar, scalar, scalar);
    }
    const parameters = {
      key: chance.bytes(32),
      nonce: chance.bytes(12),
      associated: chance.bytes(9),
    };
    decrypt(parameters, encrypt(parameters, chance.bytes(38)));
  } finally {
    addon.run = run;
  }
  return [...calls.values()];
}

function replay(calls: readonly Call[], program: string, ...parameters: string[]) {
  const fields = calls.flatMap((call) => {
    const [out, ...inputs] = call.buffers;
    const flags = Uint8Array.from(inputs, (_, i) => Number(secretsOf(call).includes(i)));
    return [
      Buffer.from(`${call.operation}\0`),
      Buffer.from(`${call.curve}\0`),
      must(out),
      flags,
      ...inputs,
    ];
  });
  const input = Buffer.concat(fields.flatMap((field) => [integerBytes([field.length]), field]));
  const { status, stdout, stderr } = spawnSync(program, parameters, { input, encoding: "utf8" });
  return { status, stderr, lines: stdout.trim().split("\n") };
}

describe("the native addon for elliptic-curve arithmetic", function () {
  this.timeout(600_000);
  let directory: string;
  let calls: Call[];
  before(async () => {
    directory = mkdtempSync(join(tmpdir(), "thsm-elliptic-"));
    calls = await recordCalls();
  });
  after(() => rmSync(directory, { recursive: true }));

  function build(compiler: string, flags: string): string {
    const program = join(directory, "replay");
    const files = readdirSync(sources).filter(
      (file) => file.endsWith(".c") && file !== "binding.c",
    );
    const options = `-std=c23 -D_GNU_SOURCE -pthread -gdwarf-4 ${flags}`.split(" ");
    const paths = [join(own, "replay.c"), ...files.map((file) => join(sources, file))];
    output(compiler, ...options, "-I", addonSources, ...paths, "-lcrypto", "-o", program);
    return program;
  }

  for (const compiler of ["cc", "clang-22"]) {
    needs(installed(compiler), compiler !== "cc" && slow).it(
      `has no branch and no address that depends on a secret, when ${compiler} builds it`,
      () => {
        const asInstalled =
          "-O2 -fPIC -fvisibility=hidden -fstack-protector-strong -U_FORTIFY_SOURCE -D_FORTIFY_SOURCE=2";
        const program = build(
          compiler,
          `${asInstalled} -include valgrind/memcheck.h -DDECLASSIFY=VALGRIND_MAKE_MEM_DEFINED`,
        );
        const options = [
          "-q",
          "--error-exitcode=99",
          `--suppressions=${own}/openssl.supp`,
          program,
        ];
        // Seven operations on Ed25519, nine on each other curve, and three without a curve.
        expect(calls).to.have.length(28);
        const lines = calls.map(({ printed }) => printed);
        const found = replay(calls, "valgrind", ...options);
        expect(found, found.stderr).to.deep.equal({ status: 0, stderr: "", lines });
        for (const [curve, leak, report] of [
          ["ed25519", "branch", "Conditional jump"],
          ["p256", "address", "Use of uninitialised value"],
        ] as const) {
          const answer = calls.filter(
            (call) => call.operation === "answer" && call.curve === curve,
          );
          expect(replay(answer, "valgrind", ...options, leak).stderr).to.contain(report);
        }
      },
    );
  }

  it("stays within its buffers, whatever their lengths and contents", () => {
    const program = build("cc", "-O1 -fsanitize=address,undefined -fno-sanitize-recover=undefined");
    const changed = calls.flatMap((call) =>
      call.buffers.flatMap((bytes, i) =>
        [
          new Uint8Array(),
          bytes.subarray(0, -1),
          bytes.subarray(0, bytes.length >> 1),
          Buffer.concat([bytes, bytes]),
          bytes.map(() => 0),
          bytes.map(() => 255),
          chance.bytes(bytes.length),
        ].map((other) => ({ ...call, buffers: call.buffers.with(i, other) })),
      ),
    );
    const { status, stderr, lines } = replay(changed, program);
    expect([status, stderr, lines.length]).to.deep.equal([0, "", changed.length]);
  });

  it("declares OpenSSL's functions and constants as OpenSSL does", () => {
    const headers = ["bn", "ec", "err", "evp", "hmac"].flatMap((name) => [
      "-include",
      `openssl/${name}.h`,
    ]);
    expect(
      output("cc", "-Werror", "-fsyntax-only", ...headers, join(sources, "openssl.h")),
    ).to.equal("");
  });

  it("does not leak the leading zeros of a P-256 nonce share through timing", () => {
    // Without a leak, a score of 6 has a probability of 2·10^-9, however busy the machine is.
    const significant = 6;
    const addon = [4, 8].map((zeros) => new TimingSample(must(nativeEcdsa(p256)), zeros));
    const control = new TimingSample(referenceArithmetic(p256), 4);
    // The reference leaks about 100 ns. A noisy machine needs more pairs to show such a leak, so
    // all samples grow until the control shows it. The addon's score never decides their size.
    const needsMore = (): boolean =>
      runsAll && control.score <= significant && control.pairs < 600_000;
    do {
      for (const sample of runsAll ? [...addon, control] : addon) sample.measure(30_000);
    } while (needsMore());
    for (const { score, pairs } of addon)
      expect(score, `the addon's score after ${pairs} pairs`).to.be.below(significant);
    if (runsAll)
      expect(control.score, `the control's score after ${control.pairs} pairs`).to.be.above(
        significant,
      );
  });
});

/** A sign test over all pairs that have been measured. */
class TimingSample {
  pairs = 0;
  #sum = 0;
  #unequal = 0;
  readonly #secrets: SecretArithmetic;
  readonly #zeros: number;

  constructor(secrets: SecretArithmetic, zeros: number) {
    this.#secrets = secrets;
    this.#zeros = zeros;
  }

  measure(pairs: number): void {
    for (const sign of timingSigns(this.#secrets, this.#zeros, pairs)) {
      this.#sum += sign;
      this.#unequal += Math.abs(sign);
    }
    this.pairs += pairs;
  }

  get score(): number {
    return Math.abs(this.#sum) / Math.sqrt(this.#unequal);
  }
}

/** Times pairs of fresh scalars in random order. One has leading zero bits, and the other has its top bit set. */
function timingSigns(secrets: SecretArithmetic, zeros: number, pairs: number): number[] {
  const scalars = randomFillSync(new Uint8Array(2 * pairs * 32));
  const shorter = Array.from({ length: pairs }, (_, pair) => 2 * pair + chance.below(2));
  for (const i of shorter) {
    scalars[32 * i] = must(scalars[32 * i]) >> zeros;
    scalars[32 * (i ^ 1)] = 0x80 | (must(scalars[32 * (i ^ 1)]) >> 2);
  }
  const times = Float64Array.from({ length: 2 * pairs }, (_, i) => {
    const scalar = scalars.subarray(32 * i, 32 * i + 32);
    const began = process.hrtime.bigint();
    secrets.multiplyBase(scalar);
    return Number(process.hrtime.bigint() - began);
  });
  return shorter.map((i) => Math.sign(must(times[i]) - must(times[i ^ 1])));
}
