/** @module Saves the statement of a new guard, and explains the steps that bring it into force. */
import { existsSync } from "node:fs";
import { formatStatement, parseStatement } from "../../keys/ceremony/statement-text.js";
import type { GuardStatement } from "../../keys/ceremony/statement.js";
import type { HsmClient, KeyInfo, MoveTerms } from "../../client/index.js";
import { HsmError } from "../../base/errors.js";
import { oneLine } from "../../base/util/one-line.js";
import {
  readStatementFile,
  readStatementFiles,
  writeStatement,
  type StatementFile,
} from "./directory.js";
import { lengthOf } from "./views/format.js";
import { printMessage } from "../../base/process/terminal.js";

type Draft = StatementFile & { readonly statement: GuardStatement };

/**
 * A repeated command keeps the statement that it wrote before, because approvers may have signed it.
 * @throws HsmError `ERR_CONFLICT` if the directory has another statement for the key
 */
export async function saveDraft(dir: string, text: string): Promise<Draft> {
  const wanted = parseStatement(text);
  const earlier = (existsSync(dir) ? await readStatementFiles(dir) : []).filter(
    ({ statement }) => statement.keyId === wanted.keyId,
  );
  const other = earlier.find(
    ({ statement }) => formatStatement({ ...statement, nonce: wanted.nonce }) !== text,
  );
  if (other !== undefined)
    throw new HsmError(
      "ERR_CONFLICT",
      `${other.file} is another statement for this key: specify a new directory with --dir`,
    );
  const { statement, ...saved } =
    earlier[0] ?? (await readStatementFile(await writeStatement(dir, text)));
  if (statement.action !== "guard") throw new TypeError("the draft is not a guard");
  return { ...saved, statement };
}

export function nextSteps(dir: string, { file, statement }: Draft, { guard }: KeyInfo): string {
  const present = guard?.statement;
  const isByApprovers = present !== undefined && statement.authority === "approvers";
  const added = statement.approvers.filter(
    ({ key }) => present?.approvers.some((one) => one.key === key) !== true,
  );
  const signers = [
    ...(isByApprovers ? [`${present.quorum} of ${namesOf(present.approvers)}`] : []),
    ...(added.length > 0 ? [`each of ${namesOf(added)}`] : []),
  ];
  const delay = lengthOf(present?.delay ?? 0);
  return [
    `Wrote ${file}. The key has not changed yet.`,
    `1. Send the directory to ${signers.join(", and ") || `one of ${namesOf(statement.approvers)}`}. They run:`,
    `     thsm ceremony approve ${dir} --key FILE`,
    "2. Copy the files that they send back into the directory, and run:",
    `     thsm ceremony submit ${dir}`,
    isByApprovers
      ? `3. Each node accepts the guard after ${delay}, or when its administrator runs:`
      : "3. Each node's administrator gets the statement's id from an approver, and runs:",
    "     thsm node approve",
    ...(present === undefined || isByApprovers ? [] : [`   Each node also waits for ${delay}.`]),
    "4. If thsm ceremony submit has ended before that, run it again.",
  ]
    .map(oneLine)
    .join("\n");
}

/** Writes the guard that a redeal of the key needs. Returns why the redeal must wait, or undefined if it need not. */
export async function prepareMove(
  client: HsmClient,
  key: KeyInfo,
  terms: MoveTerms,
  given: string | undefined,
): Promise<string | undefined> {
  const text = key.guard && (await client.draftMove(terms));
  if (text === undefined) return undefined;
  const dir = given ?? `move-${key.guard?.id.slice(0, 8)}`;
  const steps = nextSteps(dir, await saveDraft(dir, text), key);
  // A statement has neither the custodians' keys nor the clients.
  const last =
    (terms.backup ?? terms.clients) === undefined
      ? "thsm ceremony submit then moves the key, which node administrators approve as usual."
      : "Repeat this command, which node administrators approve as usual.";
  printMessage(
    `Key ${oneLine(JSON.stringify(key.label))} needs a new guard for this change.\n${steps}\n5. ${last}\n`,
  );
  return `the statement in ${dir} must be approved and in force first`;
}

function namesOf(approvers: GuardStatement["approvers"]): string {
  return approvers.map(({ name }) => name).join(", ");
}

export function consequencesOf({ guard, isLocked }: KeyInfo, { zone }: GuardStatement): string[] {
  if (guard !== undefined)
    return [
      "A new guard ends all approved statements. Sign their key sets first, or have them approved again.",
    ];
  if (isLocked === true) return [];
  return [
    `With this guard, the key stops signing for name servers, permanently. If it is a CSK, an online KSK, or a key of another zone than ${zone}, signatures will expire. First switch the name server to an offline KSK.`,
  ];
}
