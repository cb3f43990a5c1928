/** @module Finds the cluster's keys among those that zones publish. */
import { hash } from "node:crypto";
import { readClientConfig } from "../../../client/config.js";
import { dnskeyNameOf } from "../../../keys/group-key.js";
import { idDigits } from "../../../streams/channels/machine-report.js";
import { StreamReader } from "../../../streams/access/read.js";
import { readKeys } from "../../cluster/key-state.js";
import { connectViewer, readMachine } from "../../cluster/viewer.js";

export interface OwnKey {
  readonly mark: string;
  readonly id: string;
  /** Absent if the client may not use the key. */
  readonly token: string | undefined;
  readonly isDestroyed: boolean;
}

/** `publicKey` is as in `ZoneKey` of dns/. */
export function markOf(publicKey: string): string {
  return hash("sha256", publicKey, "base64url").slice(0, 22);
}

/**
 * `marks` may also have the ids of a listing. A key that was imported or restored again comes after its destroyed copies.
 * @throws HsmError `ERR_BROKER_UNREACHABLE`
 */
export async function findZoneKeys(input: {
  readonly configFile: string;
  readonly marks: readonly string[];
}): Promise<OwnKey[]> {
  const [machine, marks] = [await readMachine(input.configFile), new Set(input.marks)];
  await using viewer = await connectViewer(machine, machine.servers, 3000, true);
  const { connection, cluster, name } = viewer;
  const { outboxDirectory } = await readClientConfig(input.configFile);
  const { tracker } = await readKeys(machine, new StreamReader(connection), outboxDirectory);
  const found: OwnKey[] = [];
  const records = tracker.table.select(({ state }) => ["active", "destroyed"].includes(state));
  for (const { proposal, id, state, letGo } of records) {
    const mark = markOf(dnskeyNameOf(proposal) ?? "");
    const token = cluster.mayUse(name, proposal.token) ? proposal.token : undefined;
    const isDestroyed = state === "destroyed" || letGo.has(name);
    const key = { mark, id: id.slice(0, idDigits), token, isDestroyed };
    if (marks.has(mark) || marks.has(key.id)) found.push(key);
  }
  return found.toSorted((a, b) => Number(b.isDestroyed) - Number(a.isDestroyed));
}
