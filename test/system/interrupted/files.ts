/** @module Compares the files of two runs of a command, although each run makes its own keys and certificates. */
import { cp, mkdtemp, readdir, readFile, rm, stat } from "node:fs/promises";
import { join, relative } from "node:path";
import { expect } from "chai";
import { runThsm } from "../../support/commands.js";
import { chooseInstants, interrupt, undisturbed } from "../../support/interrupt.js";
import type { Outcome } from "../../support/run.js";

const random =
  /-----BEGIN[^]+?-----END [A-Z ]+-----(\r?\n|(\\r)?\\n)?|[\w+-]{40,}|\b[0-9a-f]{32}\b/g;

/** Each file's mode and text, by its name. Random values are numbered, so it still shows where two of them are equal. */
export async function filesIn(dir: string): Promise<Record<string, string>> {
  const entries = await readdir(dir, { recursive: true, withFileTypes: true });
  const paths = entries.flatMap((one) => (one.isFile() ? join(one.parentPath, one.name) : []));
  const numbers = new Map<string, number>();
  const numbered = (value: string): string =>
    `<${numbers.getOrInsert(value.replaceAll(/\\[rn]|\s/g, ""), numbers.size)}>`;
  const files: Record<string, string> = {};
  for (const path of paths.toSorted()) {
    // A lock's file stays, under the number of its generation. The kernel releases the lock of a killed process.
    const name = relative(dir, path).replace(/(?<=\.old-|lock\.)\d+(?=\/|$)/, "N");
    const isOpaque = /\/(secret|lock\.N)$|\/keys\/identity$|\.identity\.enc$/.test(name);
    const text = isOpaque ? "" : (await readFile(path, "utf8")).replaceAll(random, numbered);
    files[name] = `${(await stat(path)).mode.toString(8)}\n${text}`;
  }
  return files;
}

export interface Repetition {
  /** All that the command changes is below it. */
  readonly dir: string;
  readonly words: readonly string[];
  readonly few: number;
  readonly always?: readonly RegExp[];
  readonly exitCode?: number;
  /** Whether the killed run had come so far that the repetition may have another exit code. */
  readonly isDone?: (instants: readonly string[], outcome: Outcome) => boolean;
}

/** For a command that needs no NATS: each run starts from a copy of the same files. */
export async function expectRepeatable(
  name: string,
  { dir, words, few, always, exitCode = 0, isDone }: Repetition,
): Promise<void> {
  const copy = await mkdtemp(`${dir}-before-`);
  await cp(dir, copy, { recursive: true });
  const whole = await undisturbed(words);
  expect(whole.code, whole.text).to.equal(exitCode);
  const wanted = await filesIn(dir);
  for (const at of chooseInstants(name, whole, few, always)) {
    await rm(dir, { recursive: true });
    await cp(copy, dir, { recursive: true });
    const { code, instants, text } = await interrupt(words, at);
    const when = `killed at ${at}, ${instants.at(-1)}`;
    expect(code, `${when}: ${text}`).to.equal(-1);
    const again = await runThsm(words);
    if (isDone?.(instants, again) !== true)
      expect(again.code, `${when}: ${again.text}`).to.equal(exitCode);
    const found = await filesIn(dir);
    expect(Object.keys(found), when).to.deep.equal(Object.keys(wanted));
    for (const file of Object.keys(wanted))
      expect(found[file], `${when}: ${file}`).to.equal(wanted[file]);
  }
}
