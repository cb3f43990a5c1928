/** @module Damages the block files of a replica, and chooses a stream's leader. */
import { hash } from "node:crypto";
import { readdir, readFile, rm, stat, truncate, writeFile } from "node:fs/promises";
import { basename, join } from "node:path";
import { checksumOf } from "../../../src/agent/replica/checksum.js";
import { leaderInfo } from "../../../src/agent/replica/leadership.js";
import { stepDownOf } from "../../../src/deployment/agent-permissions.js";
import type { AgentCluster } from "../../support/agents.js";

/** Each gets the block files, oldest first. */
export const blockAccidents = {
  "loses its oldest block": (files: string[]): Promise<void> => rm(files[0]!),
  "loses a block in the middle": (files: string[]): Promise<void> => rm(files.at(-2)!),
  "loses its newest block": (files: string[]): Promise<void> => rm(files.at(-1)!),
  "has a truncated block": async (files: string[]): Promise<void> =>
    await truncate(files.at(-1)!, (await stat(files.at(-1)!)).size - 3000),
  "has a changed byte": async (files: string[]): Promise<void> => {
    const bytes = await readFile(files[0]!);
    bytes[3000]! ^= 1;
    await writeFile(files[0]!, bytes, { flag: "r+" });
  },
};

/** `folder` is that of the stream. Oldest first. */
export async function blocksIn(folder: string): Promise<string[]> {
  const dir = join(folder, "msgs");
  const names = (await readdir(dir)).filter((name) => name.endsWith(".blk"));
  return names.toSorted((a, b) => parseInt(a) - parseInt(b)).map((name) => join(dir, name));
}

/** Moves the second half of a block to a new one. NATS would need 4 MiB for that, which every new client would read. */
export async function split(file: string, stream: string): Promise<void> {
  const [bytes, index] = [await readFile(file), parseInt(basename(file)) + 1];
  const key = hash("sha256", `${stream}-${index}`, "buffer");
  let middle = 0;
  while (middle < bytes.length / 2) middle += bytes.readUIntLE(middle, 3);
  for (let at = middle; at < bytes.length; at += bytes.readUIntLE(at, 3)) {
    const record = bytes.subarray(at, at + bytes.readUIntLE(at, 3));
    const end = 22 + record.readUInt16LE(20);
    const hasHeaders = record.readInt32LE() < 0;
    const covered = [
      record.subarray(4, 20),
      record.subarray(22, end),
      record.subarray(end + (hasHeaders ? 4 : 0), -8),
    ];
    record.writeBigUInt64LE(checksumOf(key, Buffer.concat(covered)), record.length - 8);
  }
  await writeFile(join(file, `../${index}.blk`), bytes.subarray(middle));
  await truncate(file, middle);
}

export async function elect(site: AgentCluster, stream: string, server: string): Promise<void> {
  const operator = await site.connect("op");
  let [nextMs, pauseMs] = [0, 500];
  const choice = JSON.stringify({ placement: { preferred: server } });
  await site
    .until(`${server} as leader of ${stream}`, async () => {
      if ((await leaderInfo(operator, stream))?.cluster?.leader === server) return true;
      // Each election interrupts a catch-up, during which the server cannot win.
      if (performance.now() < nextMs) return false;
      nextMs = performance.now() + Math.min(16_000, (pauseMs *= 2));
      await operator.request(stepDownOf(stream), choice).catch(() => undefined);
      return false;
    })
    .finally(() => operator.close());
}
