/** @module What the commands that change many keys share: their selection, progress and results. */
import { Countdown } from "../../base/util/countdown.js";
import { lengthOf } from "../../admin/ceremony/views/format.js";
import { timeOf } from "../../base/util/time.js";
import { printMessage } from "../../base/process/terminal.js";
import { HsmError } from "../../base/errors.js";
import { oneLine } from "../../base/util/one-line.js";
import type { HsmClient, KeyInfo } from "../../client/index.js";
import type { Parsed, Result } from "../row.js";
import { chooseKey } from "../../admin/key/choose-key.js";
import { lastingKeys } from "../../admin/key/select.js";

/** With more keys, the steps of each would hide the overall progress. */
const fewKeys = 10;
const reportMs = 10_000;

export const allKeysFlag = {
  "--all": "select all keys of this client's tokens; --token narrows this",
};

export const resumeFlag: Parsed<number> = {
  help: "skip the keys that an interrupted run has finished; the run prints this time",
  parse: timeOf,
};

export function requireKeysOrAll(wanted: readonly string[], all: boolean): void {
  if (wanted.length > 0 === all)
    throw new HsmError("ERR_INVALID_ARGUMENT", "specify either keys or --all");
}

/** Without names, it returns all keys that outlast a session. */
export function selectKeys(
  client: HsmClient,
  token: string | undefined,
  wanted: readonly string[],
): Promise<KeyInfo[]> {
  if (wanted.length === 0) return lastingKeys(client, token);
  return Promise.all(wanted.map((one) => chooseKey(client, token, one, { byTag: false })));
}

export function describeChanges<Change extends { readonly failure?: string }>(
  changes: readonly Change[],
  describe: (change: Change) => string,
): Result {
  const done = changes.filter(({ failure }) => failure === undefined).length;
  return {
    value: changes,
    text: changes.map((one) => oneLine(describe(one))),
    notes: changes.length > fewKeys ? [`${done} of ${changes.length} keys are done`] : [],
    hasFailed: done < changes.length,
  };
}

/** Call this first, because a process that is killed prints nothing more. */
export function announceResume(keys: number, sinceMs: number = Date.now()): void {
  const flag = `--resume ${new Date(sinceMs).toISOString()}`;
  if (keys > fewKeys)
    printMessage(`${keys} keys: after an interruption, repeat the command with ${flag}`);
}

export class KeyProgress {
  keys: number;
  #done = 0;
  #countdown: Countdown | undefined;
  #reportedMs = -Infinity;

  constructor(keys: number = 0) {
    this.keys = keys;
  }

  /** Prints a key's step, or for many keys the overall progress. Labels and names in `lines` come from other members. */
  show(step: string, lines: readonly string[]): void {
    // Administrators may ask for the hashes of the requests.
    if (this.keys <= fewKeys || step === "proposed")
      return printMessage(lines.map(oneLine).join("\n"));
    // The wait for people is no measure of the remaining work.
    if (step !== "approved" && step !== "vouched") this.#countdown ??= new Countdown();
    const seconds =
      step === "active" ? this.#countdown?.count(this.keys - ++this.#done) : undefined;
    // The first few keys finish together, so they do not show the rate.
    if (
      seconds === undefined ||
      this.#done < fewKeys ||
      performance.now() < this.#reportedMs + reportMs
    )
      return;
    this.#reportedMs = performance.now();
    printMessage(
      `${this.#done} of ${this.keys} keys have new shares; about ${lengthOf(seconds)} left`,
    );
  }
}
