/** @module `thsm audit journal`: shows who signed with which key, from copies of the nodes' journals. */
import { summariseJournal, type JournalSummary } from "../../audit/index.js";
import { journalParts } from "../../streams/files/journal-segments.js";
import { oneLine } from "../../base/util/one-line.js";
import { alignColumns } from "../../base/util/columns.js";
import { parseKeyId } from "../parse.js";
import { clusterOf } from "../../admin/auditing/history.js";
import { requireMatch, scopeOf, clusterFileFlag, periodFlags } from "./source.js";
import { command, type Row } from "../row.js";

export const auditJournal: Row = command({
  description: "verify nodes' journals, and count who signed with which key",
  args: { "<dir...>": "copies of /var/lib/thsm/journal, one per node" },
  flags: {
    ...periodFlags,
    // A journal has no labels.
    "--key <id>": { help: "report only on this key", parse: parseKeyId, repeated: "refuse" },
    ...clusterFileFlag,
  },
  exitCodes: { 3: "a journal is damaged" },
  async run(flags, { report }) {
    const scope = scopeOf(flags);
    const cluster = await clusterOf(flags.cluster);
    const journals: JournalSummary[] = [];
    for (const directory of flags.dir) {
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
    const isClean = journals.every(({ faults }) => faults.length === 0);
    report({
      value: { version: 1, journals },
      text: [...table, "", ...notes.map(oneLine)],
      isClean,
    });
    if (isClean && Object.keys(scope).length > 0) requireMatch(rows.length);
  },
});
