/**
 * `thsm audit tail`: prints messages as they are stored.
 *
 * @module
 */
import type { Command } from "commander";
import {
  formatTailLine,
  openLive,
  readCursor,
  tailHistory,
  writeCursor,
  type TailPosition,
} from "../../audit/index.js";
import { HsmError } from "../../errors.js";
import { printMessage } from "../../process/terminal.js";
import { actingFor } from "../../process/service-user.js";
import { ConfirmedOutput } from "../confirmed-output.js";
import { answerOf, print, type GlobalOptions } from "../context.js";
import { integerBetween, parseKeyId } from "../parse.js";
import { auditorOf } from "../../procedures/auditing/history.js";
import { warnOfUnknownMembers } from "./source.js";
import { auditorOption } from "../spellings.js";

interface TailFlags {
  readonly as?: string;
  readonly dir?: string;
  readonly session?: string;
  readonly key?: string;
  readonly client?: string;
  readonly node?: string;
  readonly failures?: boolean;
  readonly last: number;
  readonly cursorFile?: string;
}

export function addTailCommand(program: Command, audit: Command): void {
  audit
    .command("tail")
    .description(
      "follow the audit log: print requests, answers, results and events as they are stored",
    )
    .addOption(auditorOption())
    .option("--dir <dir>", "directory of a development cluster")
    .option("--last <n>", "start with the last n stored messages", integerBetween(0, 100_000), 10)
    .option(
      "--cursor-file <file>",
      "save the position in this file, and resume from it if it exists",
    )
    .option("--session <id>", "show only messages about this session")
    .option("--key <id>", "show only messages about this key", parseKeyId)
    .option("--client <name>", "show only messages from this client, and the answers to it")
    .option("--node <name>", "show only messages from, to or about this node")
    .option("--failures", "show only failures, refusals and misbehaviour")
    .addHelpText(
      "after",
      `
Prints one line per message, or one JSON object per line with --json. The
filters also apply to the messages that --last selects. The command runs until
you press Ctrl-C, and resumes automatically after a NATS outage.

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
  thsm audit tail --failures
  thsm audit tail --last 0 --client knot --json |
    jq -r 'select(.type == "result") | .rid'
  thsm audit tail --json --cursor-file tail.cursor >>audit.ndjson

Exit codes:
  0  stopped with Ctrl-C
  1  usage error
  2  NATS was unreachable at the start, or a file cannot be used`,
    )
    .action(async (flags: TailFlags) => {
      const options = program.opts<GlobalOptions>();
      const { as: _as, dir: _dir, last, cursorFile, ...filter } = flags;
      if (cursorFile !== undefined && options.quiet === true) {
        const text =
          "--quiet would discard the lines that --cursor-file records as printed: remove one of the two";
        throw new HsmError("ERR_INVALID_ARGUMENT", text);
      }
      const stopping = new AbortController();
      const end = (): void => stopping.abort();
      const { connection, cluster, archive } = await openLive(
        actingFor(auditorOf(flags).configFile),
      );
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
            print(options, line, formatTailLine(line));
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
        }))
          if (!(await output.write(answerOf(options, line, formatTailLine(line)), signal))) return;
      } finally {
        await connection.close();
      }
    });
}

function reportOutage({ message }: HsmError): void {
  printMessage(`${message}; waiting for NATS`);
}
