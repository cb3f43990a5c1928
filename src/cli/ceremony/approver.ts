/** @module `thsm ceremony approve` and `veto`: show statements, and sign the decision. They need no cluster. */
import { createInterface } from "node:readline";
import { HsmError } from "../../base/errors.js";
import { oneLine } from "../../base/util/one-line.js";
import { collect } from "../parse.js";
import { counted } from "../../base/util/format.js";
import { printMessage } from "../../base/process/terminal.js";
import { grouped, paragraph } from "../../admin/ceremony/views/format.js";
import { summaryOf, warningsOf } from "../../admin/ceremony/views/summary.js";
import {
  checkKeys,
  type Decision,
  openReview,
  signDecision,
} from "../../admin/ceremony/approver.js";
import { command, type Input, type Result, type Row } from "../row.js";

const args = { "<dir>": "your copy of the statement directory, or one statement file" };

const decisionFlags = {
  "--key <file>": {
    help: "your OpenSSH private key, or its .pub file if the key is in ssh-agent (required)",
    required: true,
    repeated: "refuse",
  },
  "--statement <id>": {
    help: "only the statement with this id or id prefix (repeatable)",
    parse: collect,
  },
  "--yes": "do not ask for confirmation",
} as const;

export const ceremonyApprove: Row = command({
  description: "show what each statement allows, and sign your approval",
  args,
  flags: {
    ...decisionFlags,
    "--expect <file>":
      "refuse unless this file has the digest of every key, apart from a signing KSK that you know",
  },
  help: `
Get the digests of new keys from their owners, not from the sender of the
directory. Compare digests, because anyone can generate a key with a given tag.
Then send back the one file that this command writes.

Your key must be of type ed25519, ecdsa (256 bits), ed25519-sk or ecdsa-sk. Use
it for nothing else: a forwarded SSH agent lets the remote host approve for you.
To show what has changed, the command keeps the statements that you approve in
$XDG_STATE_HOME/thsm/approved (default: ~/.local/state/thsm/approved).`,
  config: "unused",
  run: (input) => decide("approve", input),
});

export const ceremonyVeto: Row = command({
  description: "show each statement, and sign a veto against it",
  args,
  flags: decisionFlags,
  help: `
A veto is final, and also works after you have approved. It takes effect when a
client of the key's token delivers it with "thsm ceremony submit". Signatures
that the KSK has already made stay valid.`,
  config: "unused",
  run: (input) => decide("veto", input),
});

async function decide(
  decision: Decision,
  flags: Input<typeof args & typeof decisionFlags> & { readonly expect?: string },
): Promise<Result> {
  const review = await openReview(decision, flags.dir, flags.key, flags.statement);
  const { statements } = review;
  for (const [i, { text, statement, knowledge }] of statements.entries()) {
    const title = `Statement ${i + 1} of ${statements.length}`;
    printMessage(
      `${rule(`${title}: the text that you sign`)}\n${text}\n${rule(`${title}: what it means`)}`,
    );
    printMessage(`${summaryOf(statement, knowledge)}\n`);
    if (decision === "approve")
      printMessage(`${paragraph(await checkKeys(statement, knowledge, flags.expect))}\n`);
    if (flags.yes !== true && process.stdin.isTTY)
      await confirm(decision, warningsOf(statement, knowledge).length);
  }
  if (flags.yes !== true && !process.stdin.isTTY) {
    const selection = statements.map(({ id }) => `--statement ${id}`).join(" ");
    throw new HsmError(
      "ERR_ABORTED",
      `nothing was signed, because there is no terminal to ask on. If in doubt, stop here. To ${decision} what is shown above, add: --yes ${selection}`,
    );
  }
  const file = await signDecision(review);
  const done = decision === "approve" ? "Approved" : "Vetoed";
  const lines = statements.flatMap(({ id, statement }) => [
    `${done} the statement with the id\n  ${grouped(id)}`,
    ...(decision === "approve" && statement.action === "guard"
      ? ["Read this id to each node administrator who asks for it."]
      : []),
  ]);
  const next =
    decision === "veto"
      ? ['The veto has no effect until "thsm ceremony submit --veto" has delivered it.']
      : [];
  return {
    value: { file, statements: statements.map(({ id }) => id) },
    text: [...lines, `Send back this file, which has no secret: ${oneLine(file)}`, ...next],
  };
}

function rule(title: string): string {
  return `== ${title} `.padEnd(80, "=");
}

/** The answer differs if there are warnings, so that habit does not confirm them. */
async function confirm(decision: Decision, warnings: number): Promise<void> {
  const phrase =
    decision === "approve" && warnings > 0
      ? `approve despite ${counted(warnings, "warning")}`
      : decision;
  const terminal = createInterface({ input: process.stdin, output: process.stderr });
  const answer = await new Promise<string>((resolve) => {
    // Ctrl-C and Ctrl-D close it without an answer.
    terminal.once("close", () => resolve(""));
    terminal.question(`Type "${phrase}" to sign, or press Enter to stop: `, resolve);
  });
  terminal.close();
  if (answer.trim().toLowerCase() !== phrase)
    throw new HsmError("ERR_ABORTED", `nothing was signed, because the answer was not "${phrase}"`);
}
