/**
 * `thsm audit export`, `import` and `replay`: copy the audit log from the streams to files, and back.
 *
 * @module
 */
import { resolve } from "node:path";
import type { Command } from "commander";
import { importHistory, writeHistory } from "../../audit/index.js";
import { withHistory, type SourceFlags, replayExport } from "../../procedures/auditing/history.js";
import { withSource } from "./source.js";
import { print, type GlobalOptions } from "../context.js";
import { showProgress } from "../progress.js";

export function addExportCommands(program: Command, audit: Command): void {
  withSource(audit.command("export"))
    .description("write the audit log to a directory, for archiving or offline verification")
    .argument("<target>", "a new or empty directory, or that of an interrupted export")
    .option("--compress", "compress the files with gzip")
    .addHelpText(
      "after",
      `
Writes one file per stream, with one JSON object per line. The same audit log
always produces the same bytes. To resume an interrupted export, run the same
command again. manifest.json is written last and marks the export as complete.

Example:
  thsm audit export --compress /var/tmp/audit-2026-11-22
  thsm audit verify --offline /var/tmp/audit-2026-11-22

Exit codes:
  0  the export is complete
  1  usage error
  2  the export failed`,
    )
    .action(async (target: string, flags: SourceFlags & { compress?: boolean }) => {
      await withHistory(flags, async ({ source }) => {
        const progress = showProgress();
        await writeHistory(source, target, {
          compress: flags.compress === true,
          onProgress: throttled(({ done, total }) => {
            progress.update(`wrote ${done} of ${total} messages`);
          }),
        });
        progress.end("exported");
        print(program.opts<GlobalOptions>(), { target: resolve(target) }, `exported to ${target}`);
      });
    });

  audit
    .command("import")
    .description("check an export against its manifest and copy it, uncompressed, to a directory")
    .argument("<export>", "a directory written by thsm audit export")
    .argument("<target>", "a new or empty directory")
    .addHelpText(
      "after",
      `
The manifest detects only accidental damage, such as an incomplete copy. To
detect tampering, run thsm audit verify. The cluster is not changed.

Example:
  thsm audit import /archive/2026-11-22 /tmp/history
  thsm audit verify --offline /tmp/history

Exit codes:
  0  the export was copied
  1  usage error
  2  the export is incomplete or damaged, or could not be copied`,
    )
    .action(async (directory: string, target: string) => {
      const streams = await importHistory(directory, target);
      const entries = Object.values(streams).reduce((sum, one) => sum + one.entries, 0);
      const value = { target: resolve(target), streams };
      print(program.opts<GlobalOptions>(), value, `${entries} entries imported to ${target}`);
    });

  audit
    .command("replay")
    .description("publish an export to a scratch nats-server, to inspect it with NATS tools")
    .argument("<export>", "a directory written by thsm audit export")
    .requiredOption(
      "--into <url>",
      "the scratch server; it needs JetStream and must not require a login",
    )
    .option(
      "--force",
      "first delete the audit log's streams on that server, even if they hold messages",
    )
    .addHelpText(
      "after",
      `
The replay preserves the order, subjects, payloads, signatures and sequence
numbers. The server assigns new timestamps, and the streams have no limits. Do
not use a cluster's own NATS server: its logins may not create streams.

Example:
  nats-server -js -sd /tmp/scratch -p 4333 &
  thsm audit replay /archive/2026-11-22 --into nats://127.0.0.1:4333
  thsm audit verify --server nats://127.0.0.1:4333
  nats -s nats://127.0.0.1:4333 stream view THSM_REQ

Exit codes:
  0  the export was replayed
  1  usage error
  2  the replay failed`,
    )
    .action(async (directory: string, { into, force }: { into: string; force?: boolean }) => {
      const progress = showProgress();
      await replayExport(directory, into, {
        force: force === true,
        onProgress: ({ done, total }) => progress.update(`published ${done} of ${total} messages`),
      }).catch((error: unknown) => {
        progress.end("failed");
        throw error;
      });
      progress.end("replayed");
      print(program.opts<GlobalOptions>(), { into }, `replayed ${directory} into ${into}`);
    });
}

/** Throttles progress updates, because one per message is too many for a terminal. */
function throttled<T extends { readonly done: number }>(show: (at: T) => void): (at: T) => void {
  let next = 0;
  return (at) => {
    if (at.done < next) return;
    next = at.done + 500;
    show(at);
  };
}
