/**
 * @module The event streams in `recorded/`, which the simulator produced, with real signatures of custodians.
 * Line 1 of a file has the cluster and the key's
 * final state. Each other line has an event, with its message hash and the code of its refusal, if it was refused.
 */
import { readdirSync, readFileSync } from "node:fs";
import { Cluster } from "../../src/identity/cluster.js";
import type { KeyEvent } from "../../src/streams/wire/keys.js";
import { readKeyEvent } from "../../src/streams/wire/open.js";
import { fileOf, keyEvent } from "../simulator/members.js";

const directory = new URL("../../../test/keys/recorded/", import.meta.url);

export interface RecordedStream {
  readonly name: string;
  readonly cluster: Cluster;
  readonly key: string;
  readonly final: unknown;
  readonly entries: readonly { event: KeyEvent; hash: string; refused?: string }[];
}

export const recordedStreams: RecordedStream[] = readdirSync(directory).map((name) => {
  const lines = readFileSync(new URL(name, directory), "utf8").trimEnd().split("\n");
  const [{ nodes, members, key, final }, ...entries] = lines.map((line) => JSON.parse(line));
  const parsed = entries.map((one) => ({ ...one, event: parse(one.event) }));
  return { name, cluster: new Cluster(fileOf(nodes, members), "/"), key, final, entries: parsed };
});

function parse(body: { key: string }): KeyEvent | undefined {
  return readKeyEvent(keyEvent("alice", body.key, body));
}
