/**
 * `thsm audit list`: prints one line for each signing request.
 *
 * @module
 */
import type { Command } from "commander";
import { formatFinding, formatSigningLine, listSignings } from "../../audit/index.js";
import { findingsExitCode } from "../exit-codes.js";
import { printMessage } from "../../process/terminal.js";
import { withHistory, type SourceFlags } from "../../procedures/auditing/history.js";
import { withKeyId } from "../../procedures/auditing/key-scope.js";
import {
  jobsOf,
  scopeOf,
  warnOfUnknownMembers,
  withArithmetic,
  withScope,
  withSource,
  type ArithmeticFlags,
  type ScopeFlags,
} from "./source.js";
import { print, type GlobalOptions } from "../context.js";
import { showProgress } from "../progress.js";

export interface FilterFlags extends ScopeFlags {
  readonly client?: string;
  readonly node?: string;
  readonly failures?: boolean;
}

/** Adds the flags that filter signing requests. */
function withFilter(command: Command): Command {
  return withScope(command)
    .option("--client <name>", "show only requests from this client")
    .option("--node <name>", "show only requests that were sent to this node")
    .option("--failures", "show only requests that did not end with valid signatures");
}

export function addListCommand(program: Command, audit: Command): void {
  withArithmetic(withFilter(withSource(audit.command("list"))))
    .description("list signing requests with their time, client, key, nodes and outcome")
    .addHelpText(
      "after",
      `
Prints one line per request, or one JSON object per line with --json. Messages
and signatures are verified as they are listed. Findings go to standard error.

Examples:
  thsm audit list --since 2026-03-01T00:00:00Z \\
    --key 0123456789abcdef0123456789abcdef
  thsm audit list --failures --client knot
  thsm audit list --json | jq -r 'select(.elapsedMs > 500) | .rid'

Exit codes:
  0  no findings
  1  usage error
  2  the audit log could not be read
  3  at least one finding`,
    )
    .action(async (flags: SourceFlags & FilterFlags & ArithmeticFlags) => {
      const options = program.opts<GlobalOptions>();
      const { client, node, failures } = flags;
      const filter = {
        ...(client === undefined ? {} : { client }),
        ...(node === undefined ? {} : { node }),
        ...(failures === undefined ? {} : { failures }),
      };
      const scope = scopeOf(flags);
      await withHistory(flags, async ({ source, cluster }) => {
        const progress = showProgress();
        let lines = 0;
        let findings = 0;
        const items = listSignings(source, cluster, {
          ...filter,
          scope: await withKeyId(scope, source),
          recombine: false,
          threads: jobsOf(flags.jobs),
        });
        for await (const item of items) {
          if (item.type === "signing") {
            lines++;
            print(options, item.line, formatSigningLine(item.line));
          } else if (item.finding.severity === "finding") {
            findings++;
            printMessage(formatFinding(item.finding));
          }
        }
        progress.end(`${lines} requests, ${findings} findings`);
        if (lines === 0) warnOfUnknownMembers(cluster, filter);
        if (findings > 0) process.exitCode = findingsExitCode;
      });
    });
}
