/**
 * @module `thsm custodian …`: what the people do who can bring keys back. Nothing here speaks to NATS or needs a
 * configuration: a machine without a network will do.
 */
import { readFile } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import type { Command } from "commander";
import { oneLine } from "../client/index.js";
import {
  backupHash,
  custodiansOf,
  openPart,
  readBackup,
  type Backup,
} from "../custodians/backup.js";
import type { CustodianKey } from "../custodians/custodian-key.js";
import { createCustodian, openCustodian, readCustodian } from "../custodians/key-file.js";
import { answerText, readRequest, type RestoreRequest } from "../custodians/restore-request.js";
import { describeError, HsmError, reasonOf } from "../errors.js";
import { custodianFingerprint, guardText } from "../identity/custodian.js";
import { writeFileDurably, writeSecretFile } from "../identity/secret-file.js";
import { backupFiles } from "./backup-flags.js";
import { print, prompted, readSecretText, say, type GlobalOptions } from "./context.js";
import { bareFingerprint, parseName, parseZone } from "./parse.js";
import { describeRequest } from "./restore-request.js";

interface KeyFlags {
  readonly key: string;
  readonly codeSource?: string;
}

interface ApproveFlags extends KeyFlags {
  readonly fingerprint?: string;
  readonly zone?: string;
  readonly out?: string;
}

export function addCustodianCommands(program: Command): void {
  const command = program
    .command("custodian")
    .description("for people who can bring keys back together when too many nodes are lost");
  const options = (): GlobalOptions => program.opts<GlobalOptions>();
  addCreate(command, options);
  command
    .command("show")
    .description("the fingerprints of custodians, to be compared")
    .argument("<files...>", "NAME.custodian.toml")
    .action(async (files: string[]) => {
      const shown = (await Promise.all(files.map(readCustodian))).map((one) => ({
        name: one.name,
        fingerprint: custodianFingerprint(one),
      }));
      const lines = shown.map(({ name, fingerprint }) => `${fingerprint}  ${name}`);
      print(options(), shown, lines.join("\n"));
    });
  addCheck(command, options);
  addApprove(command, options);
}

function addCreate(command: Command, options: () => GlobalOptions): void {
  command
    .command("create")
    .description("make a custodian's key: a file, and a code that opens it")
    .requiredOption("--name <name>", "his name", parseName)
    .option("--out <dir>", "where to: best a stick that he keeps", ".")
    .option("--code-out <file>", "write the code there (default: show it)")
    .addHelpText(
      "after",
      `
NAME.custodian.key stays with the custodian, away from every node and name server. Its code is shown once: he writes it
down and keeps the paper elsewhere. File and code together are his part of every key that is sealed to him.
NAME.custodian.toml is public. Whoever deals a key needs it, and compares the fingerprint with the custodian.

  thsm custodian create --name anna --out /media/anna`,
    )
    .action(async ({ name, out, codeOut }: { name: string; out: string; codeOut?: string }) => {
      const all = options();
      if (codeOut === undefined && all.quiet === true) {
        throw new HsmError("ERR_INVALID_ARGUMENT", "--quiet would hide the code: give --code-out");
      }
      // Before there is a key file that nobody can open.
      const keep = (code: string): Promise<void> =>
        codeOut === undefined ? Promise.resolve() : writeSecretFile(codeOut, `${code}\n`);
      const { code, ...made } = await createCustodian(out, name, keep);
      const text = [
        `secret:      ${made.keyFile}`,
        `public:      ${made.publicFile}`,
        `fingerprint: ${made.fingerprint}`,
        ...(codeOut === undefined
          ? [`code, shown this once; keep it away from the file: ${code}`]
          : []),
      ];
      print(all, { ...made, ...(codeOut === undefined ? { code } : {}) }, text.join("\n"));
    });
}

function addCheck(command: Command, options: () => GlobalOptions): void {
  withKeyFlags(command.command("check"))
    .description("try a custodian's own part of backups: whether file, code and backups still fit")
    .argument("<backups...>", "backups, or directories of them")
    .addHelpText(
      "after",
      `
To be done by each custodian as soon as there is a backup, and once a year. It opens his own parts and nothing else: no key
is put together. The backups' numbers are the ones that thsm key backup verify shows, and sha256sum.
Exit code: 0 all his parts are right, 3 one is not, or he has none.

  thsm custodian check --key /media/anna/anna.custodian.key /media/backups`,
    )
    .action(async (paths: string[], flags: KeyFlags) => {
      const files = await backupFiles(paths);
      if (files.length === 0) throw new HsmError("ERR_INVALID_ARGUMENT", "there is no backup");
      const custodian = await openWith(flags);
      const checked = withOthers(
        custodian,
        await Promise.all(files.map((file) => checkPart(custodian, file))),
      );
      const lines = checked.map(({ state, file, text }) =>
        oneLine(`${(isBad({ state }) ? state.toUpperCase() : state).padEnd(5)}  ${file}  ${text}`),
      );
      print(options(), checked.map(plain), lines.join("\n"));
      const isGood = checked.some(({ state }) => state === "right");
      if (!isGood || checked.some(isBad)) process.exitCode = 3;
    });
}

interface CheckedPart {
  readonly file: string;
  /** `none`: it was made for others, or for an earlier key file of his. `other`: the newest of its key names him with another key. */
  readonly state: "right" | "wrong" | "none" | "other";
  readonly text: string;
  readonly backup?: Backup;
}

function isBad({ state }: Pick<CheckedPart, "state">): boolean {
  return state === "wrong" || state === "other";
}

function plain({ file, state, text }: CheckedPart): object {
  return { file, state, text };
}

async function checkPart(custodian: CustodianKey, file: string): Promise<CheckedPart> {
  try {
    const bytes = await readFile(file);
    const backup = readBackup(bytes);
    const guard = { custodians: custodiansOf(backup), opening: backup.opening };
    const text = `key ${backup.label}, backup ${backupHash(bytes).slice(0, 16)}, open to ${guardText(guard)}`;
    const isHis = backup.custodianKeys.includes(custodian.key);
    if (isHis) (await openPart(custodian, backup)).fill(0);
    return { file, state: isHis ? "right" : "none", text, backup };
  } catch (error) {
    return { file, state: "wrong", text: describeError(error) };
  }
}

/** Somebody may have put his own key in the place of the custodian's: the next backup is then that one's. */
function withOthers({ name }: CustodianKey, checked: readonly CheckedPart[]): CheckedPart[] {
  return checked.map((one) => {
    const { state, backup, text } = one;
    if (state !== "none" || backup?.custodians.includes(name) !== true) return one;
    const isNewest = checked.every(
      (other) => other.backup?.publicKey !== backup.publicKey || other.backup.time <= backup.time,
    );
    if (!isNewest) return one;
    return {
      ...one,
      state: "other",
      text: `${text}: names ${name} with a key that is not in this file`,
    };
  });
}

function addApprove(command: Command, options: () => GlobalOptions): void {
  withKeyFlags(command.command("approve"))
    .description(
      "give a custodian's parts to bring keys back, after a look at who asks and for what",
    )
    .argument("<request>", "the file that thsm key restore has written")
    .option("--fingerprint <text>", "what the operator has read to you, where there is no terminal")
    .option("--zone <name>", "show the keys' DS records in this zone", parseZone)
    .option("--out <file>", "where the answer goes (default: beside the request)")
    .addHelpText(
      "after",
      `
Who gets enough custodians to answer a request of his own has the keys, for ever. So call the operator, at a number that you
had before, and have him read the request's fingerprint from his screen. You type it; this command does not show it. With
--zone it shows the DS records that the keys have, to be compared with those of the parent: dig DS example.com. The answer
is of use to nobody but the process that waits for it: it may go back by any way.

  thsm custodian approve --key /media/anna/anna.custodian.key restore-1a2b.request`,
    )
    .action(async (path: string, flags: ApproveFlags) => {
      const request = readRequest(await readFile(path).catch(refuse));
      say(describeRequest(request, flags.zone));
      await requireSame(request, flags);
      const custodian = await openWith(flags);
      const text = await answerText(custodian, request, Date.now(), ({ label }, error) =>
        say(oneLine(`no part for key ${JSON.stringify(label)}: ${describeError(error)}`)),
      );
      const name = `${basename(path, ".request")}.${custodian.name}.answer`;
      const out = flags.out ?? join(dirname(path), name);
      await writeFileDurably(out, text, 0o644).catch(refuse);
      print(options(), { answer: out }, `answer: ${out}\nBring it to the machine that asks.`);
    });
}

function refuse(cause: unknown): never {
  throw new HsmError("ERR_INVALID_ARGUMENT", reasonOf(cause), { cause });
}

function withKeyFlags(command: Command): Command {
  return command
    .requiredOption("--key <file>", "NAME.custodian.key")
    .option("--code-source <file>", "file with its code (default: ask)");
}

function openWith({ key, codeSource }: KeyFlags): Promise<CustodianKey> {
  const otherwise = "the key file's code is needed: --code-source FILE, or run this on a terminal";
  return openCustodian(key, (name) => readSecretText(codeSource, `code of ${name}`, otherwise));
}

/** What is shown would be typed off the screen. @throws HsmError `ERR_INVALID_ARGUMENT` for another fingerprint, or none */
async function requireSame(
  { fingerprint }: RestoreRequest,
  { fingerprint: given }: ApproveFlags,
): Promise<void> {
  if (given !== undefined && process.stdin.isTTY) {
    // A note that comes with the request could have it, and nobody would call.
    const text =
      "on a terminal the fingerprint is typed, as the operator reads it to you: leave it out";
    throw new HsmError("ERR_INVALID_ARGUMENT", text);
  }
  if (bareFingerprint(given ?? (await askFingerprint())) === bareFingerprint(fingerprint)) return;
  const text = "that is not the fingerprint of this request: do not answer it, before you know why";
  throw new HsmError("ERR_INVALID_ARGUMENT", text);
}

/** As it may be read out. */
async function askFingerprint(): Promise<string> {
  if (!process.stdin.isTTY) {
    const text = "the request's fingerprint is needed: --fingerprint, or run this on a terminal";
    throw new HsmError("ERR_INVALID_ARGUMENT", text);
  }
  return await prompted(
    "Call the operator on a number that you already know. Which fingerprint does their screen show? ",
  );
}
