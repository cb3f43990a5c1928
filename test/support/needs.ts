/**
 * @module Tests that cannot run everywhere. Define them with `needs(slow, root).describe(…)` or `.it(…)`, never inside an
 * `if`, so that the totals count them as skipped and their titles give the reason.
 */
import { spawnSync } from "node:child_process";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { packageFolder } from "../../src/base/package.js";
import { runsAll, tier } from "./slow.js";
import { findProgram } from "../../src/base/process/find-program.js";

/** What is missing, or false if nothing is. */
export type Need = string | false;

export function need(isMet: boolean, what: string): Need {
  return !isMet && what;
}

export const gate: Need = need(tier !== "quick", "the gate");
export const slow: Need = need(runsAll, "test:all");
export const root: Need = need(process.geteuid?.() === 0, "root");

/** A program that has become another user still loads its code from here. */
export function readableCheckout(): Need {
  const file = join(packageFolder, "package.json");
  const { status } = spawnSync("test", ["-r", file], { uid: 65_534, gid: 65_534 });
  return need(status === 0, "a checkout that other users can read");
}

export function installed(program: string): Need {
  return need(findProgram(program) !== undefined, program);
}

/** Ubuntu denies them to ordinary users, and most containers even to root. */
export function mountNamespaces(): Need {
  const user = root === false ? [] : ["--map-root-user"];
  const { status } = spawnSync("unshare", [...user, "--mount", "true"]);
  return need(status === 0, "mount namespaces");
}

export function releasedBuild(commit: string): Need {
  const program = join(packageFolder, ".tools/released", commit, "dist/programs/thsm.js");
  return need(existsSync(program), `a build of ${commit} from bin/setup --with-released`);
}

interface Definitions {
  describe(title: string, suite: (this: Mocha.Suite) => void): Mocha.Suite | void;
  it(title: string, test: Mocha.Func | Mocha.AsyncFunc): Mocha.Test;
  /** For a replacement of `it`, such as a procedure's step. */
  using<T extends unknown[]>(define: (title: string, ...rest: T) => void): typeof define;
  /** Counts a skipped test for a part that other tests leave out. */
  note(title: string): void;
}

export function needs(...all: readonly Need[]): Definitions {
  const missing = all.filter((one) => one !== false).join(" and ");
  if (missing === "") return { describe, it, using: (define) => define, note: () => undefined };
  const note = (title: string): void => void it.skip(`${title} [needs ${missing}]`);
  return {
    describe: (title, suite) => describe.skip(`${title} [needs ${missing}]`, suite),
    it: (title, test) => it.skip(`${title} [needs ${missing}]`, test),
    using:
      () =>
      (...[title]) =>
        note(title),
    note,
  };
}

/** For what only the running test can find out. */
export function skipWithout(context: Mocha.Context, missing: Need): void {
  if (missing === false) return;
  const running = context.runnable();
  // A hook skips its whole suite, and its own title is not reported.
  (context.currentTest === undefined ? running : running.parent!).title += ` [needs ${missing}]`;
  context.skip();
}
