/**
 * @module A statement directory: `statement-ID.txt` files, and `*.sig` files with approvals and vetoes. Approvers work on
 * copies and send their files back by any route, so a signature is assigned by verifying it, never by its file's name.
 */
import { hash } from "node:crypto";
import { mkdir, readdir, stat } from "node:fs/promises";
import { dirname, join } from "node:path";
import { approvalNamespace, sshSigner, vetoNamespace } from "../../ceremony/ssh-signature.js";
import { parseStatement, statementId } from "../../ceremony/statement-text.js";
import type { Statement } from "../../ceremony/statement.js";
import { HsmError, unlessRefused } from "../../errors.js";
import { writeFileDurably } from "../../identity/secret-file.js";
import { fileProblem } from "../../identity/settings-file.js";
import { oneLine } from "../../util/one-line.js";
import { normalizedText, readSmallFile } from "../../util/small-file.js";
import { printMessage } from "../context.js";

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
const maxFileBytes = 1 << 20;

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

/**
 * The statements with their signatures. Warns of each signature file that is of no use.
 * @throws HsmError `ERR_INVALID_ARGUMENT` if the directory or a statement cannot be read
 */
export async function readStatements(dir: string): Promise<SignedStatement[]> {
  const statements = await readStatementFiles(dir);
  const files = new Map<string, string[]>();
  for (const file of await filesIn(dir, (name) => signatureName.test(name))) {
    files.set(file, signaturesIn(await readRegularFile(file).catch(() => "")));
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
    if (signatures.some((one) => used.has(one))) continue;
    printMessage(
      `warning: ignoring ${oneLine(file)}: it has no valid signature for a statement in this directory`,
    );
  }
  return signed;
}

/** `readStatements` without the signatures. */
export async function readStatementFiles(dir: string): Promise<StatementFile[]> {
  const byId = new Map<string, StatementFile>();
  for (const file of await filesIn(
    dir,
    (name) => statementName.test(name) && !signatureName.test(name),
  )) {
    const one = await readStatementFile(file);
    byId.set(one.id, one);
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

/** @throws HsmError `ERR_INVALID_ARGUMENT` with the path and the reason, if the action fails */
export async function withFileName<T>(path: string, action: () => Promise<T>): Promise<T> {
  try {
    return await action();
  } catch (cause) {
    throw new HsmError("ERR_INVALID_ARGUMENT", fileProblem(path, cause), { cause });
  }
}

async function filesIn(dir: string, isWanted: (name: string) => boolean): Promise<string[]> {
  const names = await withFileName(dir, () => readdir(dir));
  return names
    .filter(isWanted)
    .toSorted()
    .map((name) => join(dir, name));
}

/** An archive can contain a named pipe, which would block forever. */
async function readRegularFile(file: string): Promise<string> {
  if (!(await stat(file)).isFile()) throw notRegular(file);
  return normalizedText(await readSmallFile(file, maxFileBytes));
}

function notRegular(file: string): HsmError {
  return new HsmError("ERR_INVALID_ARGUMENT", `${file} is not a regular file`);
}

/** Also finds signatures that were pasted into a mail, and quoted or wrapped there. */
function signaturesIn(text: string): string[] {
  const [begin, end] = ["-----BEGIN SSH SIGNATURE-----", "-----END SSH SIGNATURE-----"];
  return [...text.matchAll(new RegExp(`${begin}([^-]*)${end}`, "g"))].map(([, body = ""]) => {
    const lines = body.replaceAll(/[\s>]/g, "").match(/.{1,70}/g) ?? [];
    return [begin, ...lines, end, ""].join("\n");
  });
}
