/**
 * `thsm audit export`, `import` and `replay`: copy the audit log from the streams to files, and back.
 *
 * @module
 */
import { resolve } from "node:path";
import { importHistory, writeHistory } from "../../audit/index.js";
import { replayExport } from "../../admin/auditing/history.js";
import { command, type Row } from "../row.js";
import { openLog, sourceFlags } from "./source.js";

/** One update for each message is too many for a terminal. */
const messagesPerUpdate = 500;

export const auditExport: Row = command({
  description: "write the audit log to a directory, for archiving or offline verification",
  args: { "<target>": "a new or empty directory, or that of an interrupted export" },
  flags: { ...sourceFlags, "--compress": "compress the files with gzip" },
  help: `
Writes one file per stream, with one JSON object per line. The same audit log
always produces the same bytes. To resume an interrupted export, run the same
command again. manifest.json is written last and marks the export as complete.`,
  async run({ target, compress = false, ...flags }, context) {
    const { source } = await openLog(flags, context);
    let next = 0;
    await writeHistory(source, target, {
      compress,
      onProgress: ({ done, total }) => {
        if (done < next) return;
        next = done + messagesPerUpdate;
        context.progress(`wrote ${done} of ${total} messages`);
      },
    });
    return {
      value: { target: resolve(target) },
      text: `exported to ${target}`,
      ending: "exported",
    };
  },
});

export const auditImport: Row = command({
  description: "check an export against its manifest and copy it, uncompressed, to a directory",
  args: {
    "<export>": "a directory written by thsm audit export",
    "<target>": "a new or empty directory",
  },
  help: `
The manifest detects only accidental damage, such as an incomplete copy. To
detect tampering, run thsm audit verify. The cluster is not changed.`,
  async run({ export: directory, target }) {
    const streams = await importHistory(directory, target);
    const entries = Object.values(streams).reduce((sum, one) => sum + one.entries, 0);
    return {
      value: { target: resolve(target), streams },
      text: `${entries} entries imported to ${target}`,
    };
  },
});

export const auditReplay: Row = command({
  description: "publish an export to a scratch nats-server, to inspect it with NATS tools",
  args: { "<export>": "a directory written by thsm audit export" },
  flags: {
    "--into <url>": {
      help: "the scratch server; it needs JetStream and must not require a login",
      required: true,
    },
    "--force": "first delete the audit log's streams on that server, even if they hold messages",
  },
  help: `
The replay preserves the order, subjects, payloads, signatures and sequence
numbers. The server assigns new timestamps, and the streams have no limits. Do
not use a cluster's own NATS server: its logins may not create streams.

Example:
  nats-server -js -sd /tmp/scratch -p 4333 &
  thsm audit replay /archive/2026-11-22 --into nats://127.0.0.1:4333
  thsm audit verify --server nats://127.0.0.1:4333
  nats -s nats://127.0.0.1:4333 stream view THSM_REQ`,
  async run({ export: directory, into, force = false }, { progress }) {
    await replayExport(directory, into, {
      force,
      onProgress: ({ done, total }) => progress(`published ${done} of ${total} messages`),
    });
    return { value: { into }, text: `replayed ${directory} into ${into}`, ending: "replayed" };
  },
});
