/** @module An approver's decision on statements, and this machine's memory of those that they have approved. */
import { existsSync } from "node:fs";
import { stat, access, constants } from "node:fs/promises";
import { homedir } from "node:os";
import { dirname, join } from "node:path";
import type { Statement } from "../../keys/ceremony/statement.js";
import { HsmError, reasonOf } from "../../base/errors.js";
import { readText, withFileName } from "../../identity/settings-file.js";
import { oneLine } from "../../base/util/one-line.js";
import { counted } from "../../base/util/format.js";
import { printWarning } from "../../base/process/terminal.js";
import { keyName, sshFingerprint } from "./views/format.js";
import { newKeysOf, presentGuard, type Knowledge } from "./views/summary.js";
import { normalizeFingerprint } from "../../identity/approvals.js";
import { approvalNamespace, vetoNamespace } from "../../keys/ceremony/ssh-signature.js";
import { rm } from "../../base/process/files.js";
import {
  readStatementFile,
  readStatementFiles,
  statementPath,
  writeStatement,
  type StatementFile,
  writeSignatures,
} from "./directory.js";
import { readOrigins } from "./origins.js";
import { signWithSsh } from "./ssh-keygen.js";

export type Decision = "approve" | "veto";

const decisions = {
  approve: { namespace: approvalNamespace, noun: "approval" },
  veto: { namespace: vetoNamespace, noun: "veto" },
} as const;

interface Review {
  readonly decision: Decision;
  readonly keyFile: string;
  readonly dir: string;
  readonly statements: readonly (StatementFile & { readonly knowledge: Knowledge })[];
}

/** Reads the statements, and fails before the approver studies them if they could not be signed. */
export async function openReview(
  decision: Decision,
  path: string,
  keyFile: string,
  prefixes?: readonly string[],
): Promise<Review> {
  const { dir, statements } = await select(path, prefixes);
  if (
    decision === "approve" &&
    new Set(statements.map(({ statement }) => statement.action)).size > 1
  ) {
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      `${path} has a change of guard among the statements of a ceremony, which is not routine. Ask the sender why, and specify one statement file at a time`,
    );
  }
  await withFileName(keyFile, () => access(keyFile));
  await withFileName(dir, () => access(dir, constants.W_OK));
  const earlier = await recall();
  const origins = await readOrigins(dir, printWarning);
  // A statement that was approved before is no evidence for itself.
  const known = statements.map((one) => ({
    ...one,
    knowledge: { earlier: earlier.filter((text) => text !== one.text), origins },
  }));
  return { decision, keyFile, dir, statements: known };
}

/** Returns the file that the approver sends back. */
export async function signDecision({
  decision,
  keyFile,
  dir,
  statements,
}: Review): Promise<string> {
  const { namespace, noun } = decisions[decision];
  const signed = statements.map((one) => ({
    ...one,
    ...signWithSsh(one.text, keyFile, namespace),
  }));
  const [name] = signed.map(({ statement, signer, knowledge }) =>
    nameOf(signer, statement, knowledge),
  );
  const signatures = signed.map(({ signature }) => signature);
  const file = await writeSignatures(
    dir,
    name === undefined ? noun : `${noun}-${name}`,
    signatures,
  );
  await remember(decision, statements);
  return file;
}

async function select(
  path: string,
  prefixes: readonly string[] = [],
): Promise<{ dir: string; statements: StatementFile[] }> {
  const isDirectory = (await withFileName(path, () => stat(path))).isDirectory();
  const all = isDirectory ? await readStatementFiles(path) : [await readStatementFile(path)];
  if (all.length === 0) {
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      `${path} has no file statement-ID.txt: specify the directory that thsm ceremony plan or thsm ceremony guard wrote`,
    );
  }
  const named = prefixes.flatMap((prefix) => {
    const found = all.filter(({ id }) => id.startsWith(normalizeFingerprint(prefix)));
    if (found.length === 1) return found;
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      `--statement ${prefix} must match exactly one statement in ${path}, but matches ${found.length}`,
    );
  });
  return {
    dir: isDirectory ? path : dirname(path),
    statements: named.length > 0 ? [...new Set(named)] : all,
  };
}

/** Returns what is left for the approver to check. No warning can reveal a key that takes the place of the real new key. */
export async function checkKeys(
  statement: Statement,
  knowledge: Knowledge,
  file: string | undefined,
): Promise<string> {
  const fresh = newKeysOf(statement, knowledge);
  const people =
    statement.action === "guard"
      ? " Confirm each approver's fingerprint with that person (ssh-keygen -l -f KEY)."
      : "";
  if (fresh.length === 0 && file === undefined) return `No DNSSEC key is new to you.${people}`;
  const found = `${counted(fresh.length, "key")} NEW to you: ${fresh.map(keyName).join(", ")}.`;
  if (file === undefined) {
    // A new KSK gets its guard before the name server or the parent knows it.
    const source =
      statement.action === "guard"
        ? "the parent zone's DS record, or for a new KSK with what the ceremony host's operator reads to you"
        : "what the name server's operator reports to you directly, or for a KSK with the parent zone's DS record";
    return `CHECK ${found} Compare each whole digest with ${source}. Do not approve a key that nobody has announced.${people}`;
  }
  const expected = normalizeFingerprint(await withFileName(file, () => readText(file)));
  // An earlier approval may have been a mistake that another approver vetoed. Only the signing key is fixed by the guard.
  const others =
    statement.action === "sign"
      ? statement.dnskeys.filter(({ tag }) => tag !== statement.key.tag)
      : [];
  const unexpected = [...new Set([...fresh, ...others])].filter(
    ({ digest }) => !expected.includes(digest),
  );
  if (unexpected.length === 0) return `The keys match ${oneLine(file)}.${people}`;
  throw new HsmError(
    "ERR_REFUSED_BY_POLICY",
    `nothing was signed, because ${file} lacks the digest of ${unexpected.map(keyName).join(", ")}. Ask the zone's operator, and veto the statement if the key is not theirs`,
  );
}

/** Undefined if this machine does not know the approvers. */
function nameOf(signer: string, statement: Statement, knowledge: Knowledge): string | undefined {
  const guard = presentGuard(statement, knowledge);
  const approvers = [
    ...(statement.action === "guard" ? statement.approvers : []),
    ...(guard?.approvers ?? []),
  ];
  const name = approvers.find(({ key }) => key === signer)?.name;
  if (name === undefined && approvers.length > 0) {
    printWarning(
      `your key ${sshFingerprint(signer)} is not that of ${[...new Set(approvers.map((one) => one.name))].join(", ")}. Nodes count only approvers' keys: check --key`,
    );
  }
  return name;
}

function memoryDirectory(): string {
  return join(
    process.env["XDG_STATE_HOME"] || join(homedir(), ".local", "state"),
    "thsm",
    "approved",
  );
}

async function recall(): Promise<string[]> {
  try {
    const approved = existsSync(memoryDirectory())
      ? await readStatementFiles(memoryDirectory())
      : [];
    return approved.map(({ text }) => text);
  } catch (error) {
    printWarning(
      `cannot read your earlier approvals, so all keys are shown as new: ${reasonOf(error)}`,
    );
    return [];
  }
}

/** An approver may work on a read-only system. */
async function remember(decision: Decision, statements: readonly StatementFile[]): Promise<void> {
  try {
    for (const { id, text } of statements) {
      if (decision === "approve") await writeStatement(memoryDirectory(), text);
      else await rm(statementPath(memoryDirectory(), id), { force: true });
    }
  } catch (error) {
    printWarning(`cannot record this decision on your machine: ${reasonOf(error)}`);
  }
}
