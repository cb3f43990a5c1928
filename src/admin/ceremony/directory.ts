/**
 * @module A statement directory: `statement-ID.txt` files, and files of any name with approvals and vetoes. Approvers work on
 * copies and send their files back by any route, so a signature is assigned by verifying it, never by its file's name.
 */
import { hash } from "node:crypto";
import { readdir, stat } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { withFileName } from "../../identity/settings-file.js";
import { approvalNamespace, sshSigner, vetoNamespace } from "../../keys/ceremony/ssh-signature.js";
import { parseStatement, statementId } from "../../keys/ceremony/statement-text.js";
import type { Statement } from "../../keys/ceremony/statement.js";
import { HsmError, reasonOf, unlessRefused } from "../../base/errors.js";
import { writeFileDurably } from "../../identity/secret-file.js";
import { oneLine } from "../../base/util/one-line.js";
import { decodeText, normalizedText, readSmallFile } from "../../base/util/small-file.js";
import { mkdir } from "../../base/process/files.js";

export interface StatementFile {
  /** Its path. */
  readonly file: string;
  readonly text: string;
  readonly id: string;
  readonly statement: Statement;
}

/** The signatures are valid and armoured, one for each SSH key. Those keys need not be approvers. */
export interface SignedStatement extends StatementFile {
  readonly approvals: string[];
  readonly vetoes: string[];
}

const statementName = /^statement.*\.txt$/i;
/** Mail programs append `.txt`. Names with a leading dot are macOS's metadata. */
const signatureName = /^[^.].*\.sig(\.txt)?$/i;
const vetoName = /^(?!\.)(.*[^a-z])?veto(es)?([^a-z]|$)/i;
/** A KSR or SKR, or a detached signature of one that is not named as a veto. */
const keyFileName = /\.(ksr|skr)$|^(?!.*veto).*\.(ksr|skr)\.(sig|asc)$/i;
const [begin, end] = ["-----BEGIN SSH SIGNATURE-----", "-----END SSH SIGNATURE-----"];
const maxFileBytes = 1 << 20;
const maxMailBytes = 16 << 20;

/** Creates the directory if necessary, and returns the file's path. */
export async function writeStatement(dir: string, text: string): Promise<string> {
  const file = statementPath(dir, statementId(text));
  await writePublicFile(file, text);
  return file;
}

export function statementPath(dir: string, id: string): string {
  return join(dir, `statement-${id.slice(0, 12)}.txt`);
}

/** Returns the file's path. Its name depends on the content, so that no approver's file replaces another. */
export async function writeSignatures(
  dir: string,
  prefix: string,
  signatures: readonly string[],
): Promise<string> {
  const text = signatures.join("");
  const file = join(dir, `${prefix}-${hash("sha256", text, "hex").slice(0, 8)}.sig`);
  await writePublicFile(file, text);
  return file;
}

export type Warn = (text: string) => void;

export interface StatementDirectory {
  readonly statements: SignedStatement[];
  /** One sentence for each file that may be a veto that does not count. */
  readonly doubts: readonly string[];
}

/**
 * The statements with their signatures. Warns of each file whose approvals are of no use.
 * @throws HsmError `ERR_INVALID_ARGUMENT` if the directory cannot be read
 */
export async function readDirectory(
  dir: string,
  warn: Warn = () => {},
): Promise<StatementDirectory> {
  // A file that is named like a statement may be a veto, and must not keep other vetoes from being read.
  const unparsed = new Map<string, string>();
  const statements = await readStatementFiles(dir, (file, error) =>
    unparsed.set(file, reasonOf(error)),
  );
  const files = new Map<string, string[]>();
  const doubts: string[] = [];
  for (const file of [
    ...(await filesIn(dir, (name) => !isStatementName(name))),
    ...unparsed.keys(),
  ]) {
    try {
      files.set(file, await readSignatures(file, warn));
    } catch (error) {
      // Another user's editor leaves an unreadable swap file.
      if (basename(file).startsWith(".")) warn(reasonOf(error));
      else doubts.push(reasonOf(error));
    }
  }
  const used = new Set<string>();
  const validFor = (text: string, namespace: string): string[] => {
    const bySigner = new Map<string, string>();
    for (const signature of [...files.values()].flat()) {
      const signer = unlessRefused(() => sshSigner(text, signature, namespace));
      if (signer === undefined) continue;
      bySigner.set(signer, signature);
      used.add(signature);
    }
    return [...bySigner.values()];
  };
  const signed = statements.map((one) => ({
    ...one,
    approvals: validFor(one.text, approvalNamespace),
    vetoes: validFor(one.text, vetoNamespace),
  }));
  for (const [file, signatures] of files) {
    const failure = unparsed.get(file);
    if (
      failure !== undefined &&
      (signatures.length === 0 || signatures.some((one) => !used.has(one)))
    ) {
      doubts.push(failure);
      continue;
    }
    const doubt = doubtAbout(basename(file), signatures, used);
    if (doubt !== undefined) doubts.push(`${file} ${doubt}`);
    if (signatures.length === 0 || signatures.some((one) => used.has(one))) continue;
    warn(`ignoring ${file}: it has no valid signature for a statement in this directory`);
  }
  return { statements: signed, doubts };
}

/** @throws HsmError as `readDirectory` and `requireNoDoubts` */
export async function readStatements(dir: string, warn?: Warn): Promise<SignedStatement[]> {
  const { statements, doubts } = await readDirectory(dir, warn);
  requireNoDoubts(doubts);
  return statements;
}

/**
 * A skipped approval shows as a missing one. A skipped veto would let the statement come into force.
 * @throws HsmError `ERR_INVALID_ARGUMENT`
 */
export function requireNoDoubts(doubts: readonly string[]): void {
  if (doubts.length === 0) return;
  throw new HsmError(
    "ERR_INVALID_ARGUMENT",
    `no approval was delivered: ${doubts.map((one) => oneLine(one)).join("; ")}. If such a file is meant as a veto, ask its sender for the .sig file and the statement. Otherwise move it out of the directory`,
  );
}

function doubtAbout(
  name: string,
  signatures: readonly string[],
  valid: ReadonlySet<string>,
): string | undefined {
  if (keyFileName.test(name) && !signatures.some((one) => claims(one, vetoNamespace)))
    return undefined;
  const others = signatures.filter((one) => !claims(one, approvalNamespace));
  if (others.some((one) => !valid.has(one)))
    return "has a signature that is damaged, or is for no statement in this directory";
  if (others.length === 0 && vetoName.test(name)) return "has no readable veto";
  return signatures.length === 0 && signatureName.test(name)
    ? "has no readable signature"
    : undefined;
}

function claims(signature: string, namespace: string): boolean {
  return Buffer.from(signature.slice(begin.length), "base64").includes(namespace);
}

function isStatementName(name: string): boolean {
  return statementName.test(name) && !signatureName.test(name);
}

/** `readStatements` without the signatures. Without `onFailure`, a file that is not a statement is an error. */
export async function readStatementFiles(
  dir: string,
  onFailure?: (file: string, error: unknown) => void,
): Promise<StatementFile[]> {
  const byId = new Map<string, StatementFile>();
  for (const file of await filesIn(dir, isStatementName)) {
    try {
      const one = await readStatementFile(file);
      byId.set(one.id, one);
    } catch (error) {
      if (onFailure === undefined) throw error;
      onFailure(file, error);
    }
  }
  return [...byId.values()];
}

/** The text is the canonical one, even if a transfer has changed the file's encoding or line ends. */
export async function readStatementFile(file: string): Promise<StatementFile> {
  return await withFileName(file, async () => {
    const text = await readRegularFile(file);
    return { file, text, id: statementId(text), statement: parseStatement(text) };
  });
}

export async function writePublicFile(file: string, text: string): Promise<void> {
  await withFileName(file, async () => {
    await mkdir(dirname(file), { recursive: true });
    // The rename would replace a device such as /dev/stdout.
    if ((await stat(file).catch(() => undefined))?.isFile() === false) throw notRegular(file);
    await writeFileDurably(file, text, 0o644);
  });
}

async function filesIn(dir: string, isWanted: (name: string) => boolean): Promise<string[]> {
  const names = await withFileName(dir, () => readdir(dir));
  return names
    .filter(isWanted)
    .toSorted()
    .map((name) => join(dir, name));
}

/** An archive can contain a named pipe, which would block forever. */
export async function readRegularFile(file: string): Promise<string> {
  if (!(await stat(file)).isFile()) throw notRegular(file);
  return normalizedText(await readSmallFile(file, maxFileBytes));
}

function notRegular(file: string): HsmError {
  return new HsmError("ERR_INVALID_ARGUMENT", `${file} is not a regular file`);
}

async function readSignatures(file: string, warn: Warn): Promise<string[]> {
  // An editor's lock is a dangling link.
  const found = await stat(file).catch(() => undefined);
  if (found?.isFile() === true && found.size <= maxMailBytes) {
    const text = decodeText(await withFileName(file, () => readSmallFile(file, maxMailBytes)));
    return [text, ...attachmentsOf(text)].flatMap(signaturesIn);
  }
  if (!basename(file).startsWith("."))
    warn(`not searching ${file} for signatures: it is too large, or not a regular file`);
  return [];
}

/** The base64 parts of a saved mail. Each follows its headers after an empty line, and a boundary starts with hyphens. */
function attachmentsOf(mail: string): string[] {
  const [, ...parts] = mail.split(/^Content-Transfer-Encoding: *base64/im);
  return parts.map((part) => {
    const [, body = ""] = /\n\r?\n([^-]*)/.exec(part) ?? [];
    return decodeText(Buffer.from(body, "base64"));
  });
}

/** Also finds signatures that were pasted into a mail, and quoted, wrapped or cut short there. */
function signaturesIn(text: string): string[] {
  // Editors turn the armour's hyphens into dashes, and people leave it out. U1NIU0lH is "SSHSIG" in base64.
  const found = text.matchAll(/(?:BEGIN SSH SIGNATURE-----|(?=U1NIU0lH))([A-Za-z0-9+/=\s>]*)/g);
  return [...found].map(([, body = ""]) => {
    const lines = body.replaceAll(/[\s>]/g, "").match(/.{1,70}/g) ?? [];
    return [begin, ...lines, end, ""].join("\n");
  });
}
