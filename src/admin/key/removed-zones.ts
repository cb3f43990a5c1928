/** @module Selects the keys that `thsm key destroy --zone` may destroy. Pure. */
import type { KeyInfo } from "../../client/index.js";
import { overdueMs } from "../../health/cluster/machines.js";
import { plainZone } from "../../health/host/zones/zone-lines.js";
import { KeyNames, neededKeysOf } from "../../health/key-names.js";
import { HsmError } from "../../base/errors.js";
import { idDigits, type MachineReport } from "../../streams/channels/machine-report.js";
import { toHex } from "../../base/util/encoding.js";
import { marksOf, publication, unsureClients } from "./in-use.js";

/**
 * One signer's report selects a key, and that of any other can save it. `keys` are the active ones of a token, and `signers` are
 * its clients.
 * @throws HsmError `ERR_CONFLICT` unless the reports prove that all keys of the zone are unused; `ERR_UNKNOWN_KEY` if it has none
 */
export function keysOfRemoved(
  zone: string,
  keys: readonly KeyInfo[],
  signers: readonly string[],
  all: readonly MachineReport[],
  nowMs: number = Date.now(),
): KeyInfo[] {
  const refusal = (reason: string): HsmError =>
    new HsmError("ERR_CONFLICT", `the keys of ${zone} were not destroyed, because ${reason}`);
  // A client without zones, such as a ceremony host, may be offline.
  const reports = all.filter(
    ({ name, time, zoneCount }) =>
      signers.includes(name) &&
      (zoneCount === 0 || Math.abs(nowMs - Date.parse(time)) <= overdueMs),
  );
  const reportedName = plainZone(zone);
  const checks = reports.flatMap(({ zones }) => zones.filter((one) => one.zone === reportedName));
  const named = checks.flatMap(neededKeysOf);
  // A report has only the start of a CKA_ID, which other keys can share.
  const selected = keys.filter((key) =>
    named.some(
      ({ id, tag }) =>
        toHex(key.id).slice(0, idDigits) === id &&
        marksOf(key).some((mark) => mark.endsWith(`.${tag}`)),
    ),
  );
  const newest = selected.map(({ createdAt }) => createdAt).toSorted();
  const [unsure] = unsureClients(signers, reports, newest.at(-1) ?? "");
  if (unsure) throw refusal(`${unsure} has no current report of all its keys: check thsm status`);
  if (checks.some(({ cause }) => cause !== "removed"))
    throw refusal("the zone is still signed or served");
  if (selected.length === 0)
    throw new HsmError("ERR_UNKNOWN_KEY", `no signer reports an active key of ${zone}`);
  const servers = checks.flatMap((one) => one.servers);
  const open = servers.find(({ state }) => state !== "cleared");
  // Each signer compares the DS records only with its own keys.
  const isUnasked = checks.some((one) => one.servers.every(({ kind }) => kind !== "parent"));
  if (open || isUnasked) {
    const server = open ? `its ${open.kind} ${open.address}` : "its parent";
    throw refusal(`${server} may still name them: see docs/operate/zones.md, “Remove a zone”`);
  }
  const others = reports.map(({ name, zones }) => ({
    name,
    zones: zones.filter((one) => one.zone !== reportedName),
  }));
  const names = KeyNames.of(others);
  for (const key of selected) {
    // What the nodes enforce outranks what a signer reports.
    const limit = key.guard?.statement.zone ?? key.policy.zone ?? zone;
    const use = names.get(toHex(key.id)) ?? publication(key, others);
    if (use || limit !== zone) throw refusal(`key ${key.keyId} is also for ${use?.name ?? limit}`);
  }
  return selected;
}
