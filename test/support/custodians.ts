/** @module Custodians for a test cluster. */
import { expect } from "chai";
import { succeedThsm } from "./commands.js";
import type { Outcome } from "./run.js";
import { until } from "./until.js";
import type { TestBed } from "./test-bed.js";

/** Returns their public files. `keyFlagsOf` names their secrets. */
export async function createCustodians(scratch: TestBed, names: string[]): Promise<string[]> {
  for (const name of names) {
    const out = [
      "--out",
      scratch.path("custodians"),
      "--passphrase-out",
      scratch.path(`${name}.code`),
    ];
    await scratch.thsmJson("custodian", "create", "--name", name, ...out);
  }
  return names.map((name) => scratch.path("custodians", `${name}.custodian.toml`));
}

/** The flags with which a custodian of `createCustodians` opens their key file. */
export function keyFlagsOf(scratch: TestBed, name: string): string[] {
  const passphrase = ["--passphrase-source", scratch.path(`${name}.code`)];
  return ["--key", scratch.path("custodians", `${name}.custodian.key`), ...passphrase];
}

export interface Asked {
  readonly file: string;
  readonly fingerprint: string;
}

/** Starts a command that asks custodians, and waits for its request. */
export async function asking(
  start: (onScreen: (text: string) => void) => Promise<Outcome>,
): Promise<Asked & { outcome: Promise<Outcome> }> {
  let screen = "";
  const outcome = start((text) => (screen += text));
  const request = /request for the custodians: (.+)\n +fingerprint (.+)\n/;
  let hasEnded = false;
  void outcome.finally(() => (hasEnded = true));
  await until("the request", () => hasEnded || request.test(screen), 120_000);
  const [, file, fingerprint] = request.exec(screen) ?? expect.fail((await outcome).text);
  return { file: file!, fingerprint: fingerprint!, outcome };
}

/** Returns what the custodian's screen shows. */
export async function approve({ file, fingerprint }: Asked, keyFlags: string[]): Promise<string> {
  const words = ["custodian", "approve", ...keyFlags, "--fingerprint", fingerprint, file];
  return (await succeedThsm(words)).text;
}

/** Runs a command whose request these custodians approve. */
export async function answered(
  start: Parameters<typeof asking>[0],
  custodians: readonly string[][],
): Promise<Outcome> {
  const asked = await asking(start);
  for (const keyFlags of custodians) await approve(asked, keyFlags);
  return await asked.outcome;
}
