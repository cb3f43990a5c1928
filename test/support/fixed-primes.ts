/**
 * @module Gives the dealer processes of a test run published safe primes, because a search takes seconds and its
 * duration is random. `hooks.ts` preloads a copy of this file into every Node.js process that a test starts. The
 * product has no such switch: it passes neither NODE_OPTIONS nor its own options to a dealer.
 *
 * `THSM_TEST_PRIMES` in the environment of the dealer's parent selects another behaviour: `search` runs the real
 * search, and `never` starts a search that does not end. Sizes that `vectors/safe-primes.json` lacks are searched for.
 * Each start of a dealer is appended to the file `THSM_TEST_DEALER_LOG`, if that is set.
 *
 * The copy runs outside the checkout, so this file imports only Node's own modules.
 */
import type { ForkOptions } from "node:child_process";

// An import would load each of these modules into every process and thread, which slows every start.
const builtin = process.getBuiltinModule.bind(process);
const self = new URL(import.meta.url);
const isDealer = (program: string | URL = ""): boolean =>
  String(program).endsWith("/dealer-child.js");

if (isDealer(process.argv[1])) replaceSearch(self.search === "?never");
else if (!/\/(thsm-node|worker)\.js$/.test(process.argv[1] ?? "")) preloadIntoDealers();
builtin("node:module").syncBuiltinESMExports();

function preloadIntoDealers(): void {
  const childProcess = builtin("node:child_process");
  const { fork } = childProcess;
  childProcess.fork = ((program: string, args: string[], options: ForkOptions) => {
    const mode = process.env["THSM_TEST_PRIMES"] ?? "fixed";
    const log = process.env["THSM_TEST_DEALER_LOG"];
    if (isDealer(program) && log !== undefined) builtin("node:fs").appendFileSync(log, "started\n");
    if (!isDealer(program) || mode === "search") return fork(program, args, options);
    const execArgv = [...(options.execArgv ?? []), `--import=${self.href}?${mode}`];
    return fork(program, args, { ...options, execArgv });
  }) as typeof fork;
}

function replaceSearch(neverEnds: boolean): void {
  const crypto = builtin("node:crypto");
  const { generatePrime } = crypto;
  let pair: bigint[] = [];
  type Done = (error: Error | null, prime: bigint) => void;
  crypto.generatePrime = ((bits: number, options: { bigint: true }, done: Done) => {
    if (neverEnds) return;
    if (pair.length === 0) pair = nextPair(bits);
    const prime = pair.pop();
    if (prime === undefined) generatePrime(bits, options, done);
    else setImmediate(done, null, prime);
  }) as typeof generatePrime;
}

/** Dealers take the pairs in turn, so the keys of one cluster differ. */
function nextPair(bits: number): bigint[] {
  const text = builtin("node:fs").readFileSync(new URL("safe-primes.json", self), "utf8");
  const primes = (JSON.parse(text) as Record<number, string[]>)[bits] ?? [];
  const pairs = primes.flatMap((p, i) => primes.slice(0, i).map((q) => [p, q]));
  return pairs[nextTurn(bits) % pairs.length]?.map((hex) => BigInt(`0x${hex}`)) ?? [];
}

/** A counter for all processes of the run: only one of them can create each directory. */
function nextTurn(bits: number): number {
  const { mkdirSync, readdirSync } = builtin("node:fs");
  const turns = new URL("turns/", self);
  const taken = readdirSync(turns).filter((name) => name.startsWith(`${bits}-`)).length;
  for (let turn = taken; ; turn++) {
    try {
      mkdirSync(new URL(`${bits}-${turn}`, turns));
      return turn;
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "EEXIST") throw error;
    }
  }
}
