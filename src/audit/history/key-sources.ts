/** @module Reads the key logs or exports from which THSM_KEY is recovered. */
import { realpath, stat } from "node:fs/promises";
import { HsmError, unlessRefused } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { OmissionFilter, type Omission, type OmittedKey } from "../../keys/omission.js";
import type { KeySource } from "../../keys/recovery.js";
import type { StoredMessage } from "../../streams/wire/envelope.js";
import { readKeyLog } from "../../streams/files/key-log.js";
import { streamNames } from "../../streams/wire/subjects.js";
import { adoptIfNext } from "../../streams/topics/topic-reader.js";
import { exportedHistory, unreadable } from "./ndjson.js";
import { isClusterEvent, readClusterEvent } from "../../streams/wire/cluster-events.js";

export interface ReadSource extends KeySource {
  /** How many messages were left out. */
  readonly omitted: number;
  readonly omittedKeys: readonly OmittedKey[];
}

/** @throws HsmError `ERR_INVALID_ARGUMENT` */
export async function readSources(
  paths: readonly string[],
  cluster: Cluster,
  omit: Omission | undefined,
): Promise<ReadSource[]> {
  const sources = new Map<string, ReadSource>();
  const exports = new Set<string>();
  if (cluster.roster !== undefined) for (const name of paths) await learnRosters(cluster, name);
  for (const name of paths) {
    const filter = omit && new OmissionFilter(cluster, omit);
    try {
      if ((await stat(name)).isDirectory()) exports.add(name);
      const messages: StoredMessage[] = [];
      for await (const message of messagesIn(name))
        if (filter?.omits(message) !== true) messages.push(message);
      // A file that is named twice must not vote twice.
      sources.set(await realpath(name), {
        name,
        messages,
        omitted: filter?.count ?? 0,
        omittedKeys: [...(filter?.keys.values() ?? [])],
      });
    } catch (cause) {
      throw cause instanceof HsmError && cause.message.includes(name)
        ? cause
        : unreadable(name, cause);
    }
  }
  const all = [...sources.values()];
  if (exports.size > 0 && all.some(({ name }) => !exports.has(name))) {
    const text =
      "specify either key logs or exports, not both: an export comes from the NATS servers, so it must not count as a node's copy";
    throw new HsmError("ERR_INVALID_ARGUMENT", text);
  }
  if (all.some(({ messages }) => messages.length > 0)) return all;
  const text = `${paths.join(", ")}: found no THSM_KEY messages; specify the nodes' THSM_KEY.ndjson, or the directory of an export`;
  throw new HsmError("ERR_INVALID_ARGUMENT", text);
}

/** The sources may have messages of members that joined after this machine last connected. */
async function learnRosters(cluster: Cluster, path: string): Promise<void> {
  try {
    for await (const message of messagesIn(path)) {
      if (isClusterEvent(message))
        adoptIfNext(
          cluster,
          unlessRefused(() => readClusterEvent(message)),
        );
    }
  } catch (cause) {
    throw unreadable(path, cause);
  }
}

async function* messagesIn(path: string): AsyncGenerator<StoredMessage> {
  if ((await stat(path)).isDirectory()) {
    for await (const entry of exportedHistory(path).entries(streamNames.keys)) {
      if ("message" in entry) yield entry.message;
    }
  } else {
    for await (const message of readKeyLog(path)) if (message !== undefined) yield message;
  }
}

/** Every key that may be in use is named, because nothing else would show that it is missing. */
export function omissionWarnings(
  sources: readonly ReadSource[],
  { client, since }: Omission,
): string[] {
  const count = Math.max(...sources.map(({ omitted }) => omitted));
  const keys = new Map(
    sources.flatMap(({ omittedKeys }) => omittedKeys.map(({ keyId, label }) => [keyId, label])),
  );
  return [
    `left out ${count} messages because of what ${client} published since ${since.toISOString()}`,
    ...[...keys].map(([keyId, label]) => {
      const what =
        label === undefined
          ? `the later messages of ${client} on key ${keyId}`
          : `key ${JSON.stringify(label)} (${keyId}), which was activated`;
      return `left out ${what}: if you need this key, repeat the recovery with --keep ${keyId}, and do not erase its shares`;
    }),
  ];
}
