/** @module `thsm ceremony guard`: writes the statement that sets or replaces a key's guard. */
import { maxApprovers } from "../../streams/wire/guards.js";
import { formatStatement } from "../../keys/ceremony/statement-text.js";
import { paragraph } from "../../admin/ceremony/views/format.js";
import { summaryOf } from "../../admin/ceremony/views/summary.js";
import { readApprovers } from "../../admin/ceremony/approvers-file.js";
import { nextSteps, saveDraft, consequencesOf } from "../../admin/ceremony/guard-drafts.js";
import { integerBetween, parseDuration } from "../parse.js";
import { printMessage } from "../../base/process/terminal.js";
import { chooseKey } from "../../admin/key/choose-key.js";
import { parseDnssecAlgorithm } from "../key/kinds.js";
import { command, type Row } from "../row.js";
import { keyArgument, tokenFlag, zoneFlag } from "../flags.js";
import { openClient } from "../login.js";

export const ceremonyGuard: Row = command({
  description: "set or replace the guard of a KSK, which then signs only what approvers allow",
  args: keyArgument,
  flags: {
    "--dir <dir>": {
      help: "directory for the statement and its approvals (required)",
      required: true,
    },
    ...tokenFlag,
    "--zone <name>": zoneFlag("the KSK's zone"),
    "--approvers <file>": {
      help: "one line for each approver: a name, then their OpenSSH public key",
      repeated: "refuse",
    },
    "--quorum <m>": {
      help: "number of approvers who must sign a statement",
      parse: integerBetween(1, maxApprovers),
    },
    "--algorithm <name>": {
      help: "the DNSSEC algorithm of an RSA key: 8 (the usual one) or 10",
      parse: parseDnssecAlgorithm,
    },
    "--max-validity <time>": {
      help: "longest validity period of a signature (at first 31d)",
      parse: parseDuration,
    },
    "--look-ahead <time>": {
      help: "longest time from signing to a signature's expiration (at first 200d)",
      parse: parseDuration,
    },
    "--delay <time>": {
      help: "how long nodes wait before they replace this guard, at most 14d (at first 3d)",
      parse: parseDuration,
    },
    "--recover": "ask the node administrators instead of the present approvers",
  },
  help: `
The command only writes a statement. A first guard needs --zone, --approvers and
--quorum. A later one keeps what you do not specify. Times have the unit s, m,
h, d or w.

Warning: a guard can never be removed. A guarded key signs only in a ceremony,
so do not guard a ZSK, a CSK, or a KSK that a name server uses online. See
docs/keys/guards.md.

Examples:
  thsm ceremony guard ksk --zone example.com --approvers approvers.txt \\
    --quorum 2 --dir g1
  # An approver leaves
  thsm ceremony guard ksk --approvers approvers.txt --dir g2`,
  async run({ key, dir, token, approvers: list, recover: isRecovery = false, ...terms }, context) {
    const approvers = list === undefined ? {} : { approvers: await readApprovers(list) };
    const client = await openClient(context);
    const found = await chooseKey(client, token, key, { byTag: false });
    const { keyId, guard } = found;
    const draft = await saveDraft(
      dir,
      await client.draftGuard({ keyId, ...terms, ...approvers, isRecovery }),
    );
    const { id, file, statement } = draft;
    printMessage(
      summaryOf(statement, { earlier: guard ? [formatStatement(guard.statement)] : [] }),
    );
    for (const text of consequencesOf(found, statement)) printMessage(paragraph(text, "WARNING: "));
    printMessage("");
    return { value: { keyId, id, file }, text: nextSteps(dir, draft, found) };
  },
});
