/** @module `thsm audit journal`: shows who signed with which key, from copies of the nodes' journals. */
import { Option, type Command } from "commander";
import { summariseJournal, type JournalSummary } from "../../audit/index.js";
import { journalParts } from "../../streams/files/journal-segments.js";
import { oneLine } from "../../util/one-line.js";
import { alignColumns } from "../../util/columns.js";
import { print, type GlobalOptions } from "../context.js";
import { findingsExitCode } from "../exit-codes.js";
import { parseKeyId } from "../parse.js";
import { clusterOf } from "../../procedures/auditing/history.js";
import { requireMatch, scopeOf, withScope, type ScopeFlags } from "./source.js";

export function addJournalCommand(program: Command, audit: Command): void {
  // A journal has no labels.
  const byId = new Option("--key <id>", "report only on this key").argParser(parseKeyId);
  withScope(audit.command("journal"), byId)
    .description("verify nodes' journals, and count who signed with which key (exit 3: damaged)")
    .argument("<dir...>", "copies of /var/lib/thsm/journal, one per node")
    .option("--cluster <file>", "cluster.toml (default: in the directory of $THSM_AUDITOR_CONFIG)")
    .action(async (directories: string[], flags: ScopeFlags & { cluster?: string }) => {
      const [scope, cluster] = [scopeOf(flags), await clusterOf(flags.cluster)];
      const journals: JournalSummary[] = [];
      for (const directory of directories) {
        // The summary explains a directory that cannot be read.
        for (const one of await journalParts(directory).catch(() => [directory]))
          journals.push(await summariseJournal(one, cluster, scope));
      }
      const rows = journals.flatMap(({ node = "", uses }) =>
        uses.map(({ client, key, first, last, inputs }) => [
          client,
          key,
          node,
          first,
          last,
          `${inputs}`,
        ]),
      );
      const notes = journals.flatMap(({ directory, node, first, last, faults }) => [
        ...(node === undefined ? [] : [`${directory}: node ${node}, from ${first} to ${last}`]),
        ...faults.map((text) => `DAMAGED ${text}`),
      ]);
      const table = alignColumns([["CLIENT", "KEY", "NODE", "FIRST", "LAST", "INPUTS"], ...rows]);
      const text = [...table, "", ...notes.map(oneLine)].join("\n");
      print(program.opts<GlobalOptions>(), { version: 1, journals }, text);
      if (journals.some(({ faults }) => faults.length > 0)) process.exitCode = findingsExitCode;
      else if (Object.keys(scope).length > 0) requireMatch(rows.length);
    });
}
