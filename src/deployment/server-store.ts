/**
 * @module Where a NATS server keeps its streams. A server that joins a cluster deletes the streams that it had alone, as
 * orphans, after 30 s. So it gets a second store, and never opens the first one again.
 */
import { existsSync } from "node:fs";
import { readdir, readFile, stat } from "node:fs/promises";
import { join } from "node:path";
import { streamNames } from "../streams/wire/subjects.js";
import { agentFiles, type AgentConfig } from "./agent-config.js";

export interface StoredFile {
  /** Relative to the folder. */
  readonly name: string;
  readonly size: number;
  readonly mtimeMs: number;
}

export async function filesIn(folder: string): Promise<StoredFile[]> {
  const files: StoredFile[] = [];
  for (const name of await readdir(folder, { recursive: true })) {
    const found = await stat(join(folder, name));
    if (found.isFile()) files.push({ name, size: found.size, mtimeMs: found.mtimeMs });
  }
  return files;
}

export function streamFolder(storeDir: string, stream: string): string {
  return join(storeDir, "jetstream", "THSM", "streams", stream);
}

export function raftFolder(storeDir: string, group: string): string {
  return join(storeDir, "jetstream", "SYS", "_js_", group);
}

/** Only the store of a clustered server has Raft logs. */
export function hasSingleStore(storeDir: string): boolean {
  return (
    existsSync(streamFolder(storeDir, streamNames.keys)) && !existsSync(raftFolder(storeDir, ""))
  );
}

/** The disk counts too, so that neither an edit nor the loss of agent.toml exposes the first store. */
export function activeStore({ storeDir, hosts, hasSecondStore }: AgentConfig): string {
  const second = join(storeDir, "cluster");
  const isSecond = hasSecondStore === true || hasSingleStore(storeDir) || existsSync(second);
  return hosts.length > 1 && isSecond ? second : storeDir;
}

/** Whether this server admits only its agent, because the streams of the single server have yet to be copied. */
export function awaitsStreams(dir: string, { hosts }: AgentConfig): boolean {
  return hosts.length > 1 && existsSync(join(dir, agentFiles.awaitStreams));
}

/** The content of `awaitStreams` once the copy is complete. The other servers may then admit members, so the copy must stay. */
export const copiedMark = "copied\n";

export async function isCopied(awaitStreams: string): Promise<boolean> {
  return (await readFile(awaitStreams, "utf8")) === copiedMark;
}
