/** @module `thsm ceremony guard`: writes the statement that sets or replaces a key's guard. */
import type { Command } from "commander";
import { maxApprovers } from "../../ceremony/statement.js";
import type { GuardTerms } from "../../client/index.js";
import { formatStatement } from "../../ceremony/statement-text.js";
import { paragraph } from "../../reports/statement/format.js";
import { summaryOf } from "../../reports/statement/summary.js";
import { print, type GlobalOptions } from "../context.js";
import { exitCodes } from "../exit-codes.js";
import { readApprovers } from "../../procedures/ceremony/approvers-file.js";
import { nextSteps, saveDraft, consequencesOf } from "../../procedures/ceremony/guard-drafts.js";
import { integerBetween, parseDuration, parseZone } from "../parse.js";
import { printMessage } from "../../process/terminal.js";
import { chooseKey } from "../../procedures/choose-key.js";
import { withClient } from "../../procedures/member-config.js";
import { parseDnssecAlgorithm } from "../key/kinds.js";

interface GuardFlags extends Omit<GuardTerms, "keyId" | "approvers" | "isRecovery"> {
  readonly dir: string;
  readonly token?: string;
  readonly approvers?: string;
  readonly recover?: boolean;
}

export function addGuard(parent: Command, program: Command): void {
  parent
    .command("guard")
    .description("set or replace the guard of a KSK, which then signs only what approvers allow")
    .argument("<key>", "the key's label, id, id prefix or CKA_ID")
    .requiredOption("--dir <dir>", "directory for the statement and its approvals (required)")
    .option("--token <name>", "search only this token")
    .option("--zone <name>", "the KSK's zone", parseZone)
    .option(
      "--approvers <file>",
      "one line for each approver: a name, then their OpenSSH public key",
    )
    .option(
      "--quorum <m>",
      "number of approvers who must sign a statement",
      integerBetween(1, maxApprovers),
    )
    .option(
      "--algorithm <name>",
      "the DNSSEC algorithm of an RSA key: 8 (the usual one) or 10",
      parseDnssecAlgorithm,
    )
    .option(
      "--max-validity <time>",
      "longest validity period of a signature (at first 31d)",
      parseDuration,
    )
    .option(
      "--look-ahead <time>",
      "longest time from signing to a signature's expiration (at first 200d)",
      parseDuration,
    )
    .option(
      "--delay <time>",
      "how long nodes wait before they replace this guard, at most 14d (at first 3d)",
      parseDuration,
    )
    .option("--recover", "ask the node administrators instead of the present approvers")
    .addHelpText(
      "after",
      `
The command only writes a statement, and prints the next steps. A first guard
needs --zone, --approvers and --quorum. A later one keeps what you do not
specify. Times have the unit s, m, h, d or w.

Warning: a guard can never be removed. A guarded key signs only in a ceremony,
so do not guard a ZSK, a CSK, or a KSK that a name server uses online. See
docs/keys/guards.md.

Examples:
  thsm ceremony guard ksk --zone example.com --approvers approvers.txt \\
    --quorum 2 --dir g1
  # An approver leaves
  thsm ceremony guard ksk --approvers approvers.txt --dir g2

${exitCodes}`,
    )
    .action(async (wanted: string, flags: GuardFlags) => {
      const { dir, token, approvers: list, recover: isRecovery = false, ...terms } = flags;
      const options = program.opts<GlobalOptions>();
      const approvers = list === undefined ? {} : { approvers: await readApprovers(list) };
      await withClient(options, async (client) => {
        const found = await chooseKey(client, token, wanted, { byTag: false });
        const { keyId, guard } = found;
        const draft = await saveDraft(
          dir,
          await client.draftGuard({ keyId, ...terms, ...approvers, isRecovery }),
        );
        const { id, file, statement } = draft;
        printMessage(
          summaryOf(statement, { earlier: guard ? [formatStatement(guard.statement)] : [] }),
        );
        for (const text of consequencesOf(found, statement))
          printMessage(paragraph(text, "WARNING: "));
        printMessage("");
        print(options, { keyId, id, file }, nextSteps(dir, draft, found));
      });
    });
}
