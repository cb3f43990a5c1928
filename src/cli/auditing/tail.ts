/**
 * `thsm audit tail`: prints messages as they are stored.
 *
 * @module
 */
import {
  formatTailLine,
  openLive,
  readCursor,
  tailHistory,
  writeCursor,
  type TailPosition,
} from "../../audit/index.js";
import { HsmError } from "../../base/errors.js";
import { printMessage } from "../../base/process/terminal.js";
import { actingFor } from "../../base/process/service-user.js";
import { ConfirmedOutput } from "../confirmed-output.js";
import { integerBetween, parseKeyId } from "../parse.js";
import { auditorOf } from "../../admin/auditing/history.js";
import { warnOfUnknownMembers, auditorFlag } from "./source.js";
import { command, type Row } from "../row.js";
import { formatResult } from "../run.js";

export const auditTail: Row = command({
  description:
    "follow the audit log: print requests, answers, results and events as they are stored",
  flags: {
    ...auditorFlag,
    "--dir <dir>": "directory of a development cluster",
    "--last <n>": {
      help: "start with the last n stored messages",
      parse: integerBetween(0, 100_000),
      default: 10,
    },
    "--cursor-file <file>": "save the position in this file, and resume from it if it exists",
    "--session <id>": "show only messages about this session",
    "--key <id>": {
      help: "show only messages about this key",
      parse: parseKeyId,
      repeated: "refuse",
    },
    "--client <name>": "show only messages from this client, and the answers to it",
    "--node <name>": "show only messages from, to or about this node",
    "--failures": "show only failures, refusals and misbehaviour",
  },
  help: `
--json prints one object per line. The filters also apply to the messages that
--last selects. The command resumes after a NATS outage.

With --cursor-file, a restart misses no message, and --last applies only to the
first start. The position is saved after the output is written, about once a
second, so the last lines may be printed again after a crash.

Trimmed entries are read from this auditor's archive. Lost entries and a
replaced stream are reported as JUNK, regardless of the filters.

Each message's signature is verified. A message that fails this check or is
malformed is printed as JUNK with the reason, regardless of the filters.
Messages are not checked against each other, and the threshold signatures in
them are not verified: use thsm audit verify for that.

Examples:
  thsm audit tail --last 0 --client knot --json |
    jq -r 'select(.type == "result") | .rid'
  thsm audit tail --json --cursor-file tail.cursor >>audit.ndjson`,
  async run(flags, context) {
    const { as: _as, dir: _dir, last, cursorFile, ...filter } = flags;
    if (cursorFile !== undefined && context.quiet === true) {
      const text =
        "--quiet would discard the lines that --cursor-file records as printed: remove one of the two";
      throw new HsmError("ERR_INVALID_ARGUMENT", text);
    }
    const stopping = new AbortController();
    const end = (): void => stopping.abort();
    const { connection, cluster, archive } = await openLive(actingFor(auditorOf(flags).configFile));
    warnOfUnknownMembers(cluster, filter);
    // Closing the connection ends a pending read, which would otherwise wait for an unreachable server.
    stopping.signal.addEventListener("abort", () => void connection.close());
    process.once("SIGINT", end).once("SIGTERM", end);
    // The reader has closed the pipe, as `head` does.
    process.stdout.on("error", end);
    try {
      const { signal } = stopping;
      const following = { ...filter, last, signal, archive, onSilence: reportOutage };
      if (cursorFile === undefined) {
        for await (const line of tailHistory(connection, cluster, following))
          context.report({ value: line, text: formatTailLine(line) });
        return;
      }
      const output = new ConfirmedOutput();
      const from = await readCursor(cursorFile, cluster);
      const onPosition = async (position: TailPosition): Promise<void> => {
        output.sync();
        await writeCursor(cursorFile, cluster, position);
      };
      for await (const line of tailHistory(connection, cluster, {
        ...following,
        from,
        onPosition,
      })) {
        const text = formatResult(context, { value: line, text: formatTailLine(line) });
        if (!(await output.write(text, signal))) return;
      }
    } finally {
      await connection.close();
    }
  },
});

function reportOutage({ message }: HsmError): void {
  printMessage(`${message}; waiting for NATS`);
}
