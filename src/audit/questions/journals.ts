/** @module Counts the answers in a copy of a node's journal. They show who signed while the audit log has a gap. */
import { createReadStream } from "node:fs";
import { HsmError, reasonOf, unlessRefused } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { verifyMessage } from "../../streams/wire/envelope.js";
import { listSegments, parseLine } from "../../streams/files/journal-segments.js";
import { linesOf } from "../../streams/files/lines.js";
import { readShares } from "../../streams/wire/open.js";
import { isInScope, type AuditScope } from "../checks/scope.js";
import { unreadable } from "../history/ndjson.js";

/** The inputs for which one node gave its shares to one client with one key. */
interface JournalUse {
  readonly client: string;
  readonly key: string;
  readonly first: string;
  readonly last: string;
  readonly inputs: number;
}

export interface JournalSummary {
  readonly directory: string;
  /** The journal's owner, and the times of its first and last valid message. */
  node?: string;
  first?: string;
  last?: string;
  uses: JournalUse[];
  /** Invalid lines, which are not counted, and breaks in the hash chain. */
  readonly faults: string[];
}

const maxFaults = 100;

/** @throws HsmError `ERR_INVALID_ARGUMENT` */
export async function summariseJournal(
  directory: string,
  cluster: Cluster,
  scope: AuditScope,
): Promise<JournalSummary> {
  const summary: JournalSummary = { directory, uses: [], faults: [] };
  const uses = new Map<string, JournalUse>();
  let end = { n: 0, hash: "" };
  for await (const [where, line] of journalLines(directory)) {
    const fault = (text: string): void => {
      if (summary.faults.length < maxFaults) summary.faults.push(`${where}: ${text}`);
    };
    const entry = unlessRefused(() => parseLine(line, where));
    if (entry === undefined) {
      fault("the line cannot be parsed");
      continue;
    }
    const { n, prev, time, message } = entry;
    try {
      const { role, name } = verifyMessage(cluster, message);
      if (role !== "node" || name !== (summary.node ??= name))
        throw new Error(`${role} ${name} signed it`);
      if (end.n > 0 && prev !== end.hash) fault(`message ${n} does not follow message ${end.n}`);
      // A repeated line must not count twice.
      if (n <= end.n) continue;
      end = { n, hash: message.hash };
      summary.first ??= time;
      summary.last = time;
      for (const answer of message.stream === "THSM_SHARE" ? readShares(message) : []) {
        if (answer.kind !== "shares" || !isInScope(scope, answer)) continue;
        const { client, key, shares = [] } = answer;
        const { first = time, inputs = 0 } = uses.get(`${client} ${key}`) ?? {};
        const use = { client, key, first, last: time, inputs: inputs + shares.length };
        uses.set(`${client} ${key}`, use);
      }
    } catch (error) {
      fault(reasonOf(error));
    }
  }
  return { ...summary, uses: [...uses.values()] };
}

async function* journalLines(directory: string): AsyncGenerator<[where: string, line: string]> {
  try {
    const files = await listSegments(directory);
    if (files.length === 0) throw new HsmError("ERR_JOURNAL", "it has no journal files");
    for (const { path: file } of files) {
      let number = 0;
      for await (const line of linesOf(createReadStream(file))) {
        number++;
        // A node fills the end of its newest file with spaces in advance.
        if (line.trim() !== "") yield [`${file}:${number}`, line];
      }
    }
  } catch (cause) {
    throw unreadable(directory, cause);
  }
}
