/** @module The two ways in which a key stops being a session key. If they race, the order of THSM_KEY decides. */
import { HsmError } from "../../base/errors.js";
import type { KeyRecord } from "../../keys/key-record.js";
import { neverEnds } from "../../streams/wire/key-attributes.js";
import type { CallOptions, Names } from "../api.js";
import type { Bus } from "../bus.js";
import { recordDestruction } from "./destroy.js";
import { decideAll, relabelling } from "./key-updates.js";

/** The `reason` of a destruction by the daemon that serves the key's session. */
export const sessionKeyEnded = "its session no longer needs it";

/** Returns false, and leaves the key alone, if it does not belong to `owner` any more. */
export async function endSessionKey(
  bus: Bus,
  record: KeyRecord,
  owner: string,
  { signal, timeoutMs = Infinity }: CallOptions,
): Promise<boolean> {
  const destruction = {
    reason: sessionKeyEnded,
    owner,
    signal,
    deadlineMs: Date.now() + timeoutMs,
  };
  return await recordDestruction(bus, record, destruction);
}

/**
 * Resolves only if THSM_KEY shows the key as active and permanent.
 * @throws HsmError `ERR_KEY_NOT_ACTIVE`; `ERR_REFUSED_BY_POLICY` if the nodes do not list this client; what publishing throws
 */
export async function makePermanent(
  bus: Bus,
  record: KeyRecord,
  names: Names,
  options: CallOptions,
): Promise<void> {
  const { keyId, owner } = record;
  if (record.state === "active" && owner !== undefined) {
    bus.keys.requireMayDecide(bus.client, record);
    const isRenamed = names.label !== undefined || names.id !== undefined;
    // The names come first, so that other applications never see the key without them.
    const renaming = isRenamed ? relabelling(record, names, undefined) : [];
    const permanent = { type: "bound", owner, ends: neverEnds } as const;
    await decideAll(bus, record, [...renaming, permanent], options);
  }
  const now = bus.keys.record(keyId);
  if (now?.state !== "active" || now.owner !== undefined) {
    const text = `session key ${keyId} ended before it became permanent`;
    throw new HsmError("ERR_KEY_NOT_ACTIVE", text);
  }
}
