/** @module `thsm ceremony submit`, `list` and `fetch`: deliver approvals and vetoes, and show the submitted statements. */
import type { StatementInfo, StatementProgress } from "../../client/index.js";
import { HsmError, describeError } from "../../base/errors.js";
import { oneLine } from "../../base/util/one-line.js";
import {
  writeStatement,
  requireNoDoubts,
  type SignedStatement,
} from "../../admin/ceremony/directory.js";
import { alignColumns } from "../../base/util/columns.js";
import { normalizeFingerprint } from "../../identity/approvals.js";
import { inTokens } from "../../admin/key/select.js";
import { printFingerprint } from "../key/redeal.js";
import { printMessage } from "../../base/process/terminal.js";
import { readDeliverable, deliverAll } from "../../admin/ceremony/submit.js";
import { command, type Context, type Row } from "../row.js";
import { durationFlag } from "../flags.js";
import { openClient, openUnlockedClient } from "../login.js";
import { untilInterrupted } from "../run.js";

export const ceremonyList: Row = command({
  description: "list the statements that are pending or in force, and incomplete vetoes",
  flags: { "--all": "also list those that have ended" },
  async run({ all = false }, context) {
    const shown = (await readStatements(context)).filter(
      ({ state, awaits }) => all || state === "in-force" || awaits !== undefined,
    );
    const titles = ["ID", "KEY", "ACTION", "STATE", "SUBMITTED", "APPROVED BY", "AWAITS"];
    return {
      value: shown,
      text: shown.length === 0 ? "no statements" : alignColumns([titles, ...shown.map(rowOf)]),
    };
  },
});

export const ceremonyFetch: Row = command({
  description: "write a submitted statement to a directory, to read or veto it",
  args: { "<id>": "the statement's id or id prefix" },
  flags: { "--dir <dir>": { help: "directory for the statement (required)", required: true } },
  help: `
Example:
  thsm ceremony fetch 3fa94c07d1e2 --dir v
  thsm ceremony veto v --key ~/.ssh/id_thsm  # on the approver's machine
  thsm ceremony submit v --veto`,
  async run({ id: prefix, dir }, context) {
    const matches = (await readStatements(context)).filter(({ id }) =>
      id.startsWith(normalizeFingerprint(prefix)),
    );
    const [found] = matches;
    if (found === undefined || matches.length > 1) {
      throw new HsmError(
        "ERR_INVALID_ARGUMENT",
        `${prefix} must match one statement, but matches ${matches.length}; see: thsm ceremony list --all --json`,
      );
    }
    const file = await writeStatement(dir, found.text);
    return { value: { id: found.id, file }, text: oneLine(`wrote ${file}`) };
  },
});

async function readStatements(context: Context): Promise<StatementInfo[]> {
  const client = await openClient(context);
  return await inTokens(client, undefined, (token) => client.statements(token));
}

/** The id is too short for thsm node approve, because administrators must get it from an approver. */
function rowOf({
  id,
  label,
  statement,
  state,
  client,
  time,
  approvedBy,
  awaits,
  nodes,
}: StatementInfo): string[] {
  const action = statement.action === "sign" ? "sign" : `guard by ${statement.authority}`;
  const missing = awaits === undefined ? "-" : `${awaits}: ${nodes.join()}`;
  return [
    id.slice(0, 12),
    label,
    action,
    state,
    `${time.slice(0, 10)} by ${client}`,
    approvedBy.join(),
    missing,
  ].map(oneLine);
}

export const ceremonySubmit: Row = command({
  description: "deliver the approvals and vetoes in a directory to the nodes",
  args: { "<dir>": "the statements, and the files that the approvers sent back" },
  flags: {
    "--veto": "deliver only vetoes, and fail if the directory has none",
    "--wait <duration>": {
      ...durationFlag(
        "how long to wait for the nodes and their administrators",
        "minutes",
        0,
        43_200,
      ),
      default: 60,
    },
  },
  help: `
A statement that approves signatures is in force at once. For a guard or veto,
the command waits until every node has stored it. After a guard, it
also refreshes or moves the key if necessary. If the directory has a veto
against a statement, the approvals of that statement are not delivered.
Signatures count in files of any name, but not in archives or subdirectories.
If a file may be a damaged veto, the command delivers only the valid vetoes.

The nodes' wait goes on without this command. Stop it with Ctrl-C or use
--wait 0, and repeat it until it succeeds. See docs/keys/guards.md.`,
  exitCodes: { 3: "delivered but not complete" },
  async run({ dir, veto = false, wait }, context) {
    const { statements, doubts } = await readDeliverable(dir, veto);
    const client = await openUnlockedClient(context);
    const waitMs = Math.round(wait * 60_000);
    const run = { signal: untilInterrupted(), onFingerprint: printFingerprint, waitMs };
    const results = await deliverAll(client, statements, run, {
      onWait: (signed, progress) => printMessage(`${nameOf(signed)}: ${stepOf(signed, progress)}`),
      onFailure: (error) => {
        if (error !== undefined) printMessage(`thsm: ${oneLine(describeError(error))}`);
        context.report({ hasFailed: true });
      },
    });
    if (results.size > 0)
      context.report({
        value: [...results.values()],
        text: [...results].map(([signed, one]) => describeResult(signed, one)),
        isClean: results.values().every(({ awaits }) => awaits === undefined),
      });
    requireNoDoubts(doubts);
  },
});

/** A veto has the whole id, because a hostile host can write a twin of a statement with the same first digits. */
function nameOf({ id, statement, vetoes }: SignedStatement): string {
  const noun = statement.action === "guard" ? "guard" : "statement";
  return vetoes.length > 0 ? `veto against ${noun} ${id}` : `${noun} ${id.slice(0, 12)}`;
}

function describeResult(signed: SignedStatement, progress: StatementProgress): string {
  const { awaits, failure } = progress;
  if (awaits === undefined) return `${nameOf(signed)} ${stepOf(signed, progress)}`;
  const reason =
    failure === undefined ? stepOf(signed, progress) : `the ${awaits} failed: ${failure}`;
  // While the command waits, the nodes are usually just being approved one after the other.
  const advice = awaits === "receipts" ? " Start or retire any other node." : "";
  return oneLine(
    `${nameOf(signed)} is NOT complete: ${reason}.${advice} Repeat this command to finish`,
  );
}

function stepOf(
  { statement, vetoes }: SignedStatement,
  { awaits, nodes, vetoedBy }: StatementProgress,
): string {
  if (awaits === undefined)
    return vetoes.length === 0 && statement.action === "sign"
      ? "is in force"
      : "is complete: all nodes have stored it";
  const names = nodes.join(", ");
  const condition =
    vetoes.length > 0 || statement.action === "sign"
      ? "must be running"
      : statement.authority === "approvers"
        ? "waits for the present guard's delay, or for thsm node approve"
        : "needs thsm node approve. If the key has an earlier guard, its delay applies too";
  switch (awaits) {
    case "confirmations":
      return `not in force yet; each of ${names} ${condition}`;
    case "receipts":
      return `in force, and not yet stored by ${names}; any of them that has not accepted it yet ${condition}`;
    case "refresh":
      return "refreshing the shares, so that those from before the guard become useless";
    case "move":
      return `the key has to move to ${names}, which needs a --wait above 0, and thsm node approve on each node that has not approved the guard`;
    case "backup":
      return "it names new custodians, so run thsm key redeal with the same flags as before";
    case "erasure":
      return `shares from before the first guard are left on ${names}; thsm status shows why`;
    case "vetoes":
      return `a quorum of approvers must veto a recovery; so far: ${vetoedBy.join(", ")}`;
  }
}
