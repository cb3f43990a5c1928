/** @module Cancels the destruction of a key whose nodes still hold their shares, and waits until each has recorded that. */
import { hasCode, HsmError } from "../../base/errors.js";
import { findRetention, previewRevival } from "../../keys/destruction.js";
import type { KeyRecord } from "../../keys/key-record.js";
import { holderNames } from "../../keys/dealing.js";
import type { CallOptions } from "../api.js";
import type { Bus } from "../bus.js";
import { publishDecision } from "./decisions.js";
import { defined } from "../../base/util/lists.js";

const answersMs = 15_000;

/**
 * @throws HsmError `ERR_KEY_NOT_ACTIVE` if too few shares are left, `ERR_CONFLICT` if the key is active under another
 * id; what publishing throws
 */
export async function reviveKey(bus: Bus, record: KeyRecord, options: CallOptions): Promise<void> {
  const { keyId, lastDecision: after, proposal } = record;
  if (previewRevival(record) === undefined) throw tooFewShares(keyId);
  const publicKey = bus.keys.publicKey(record);
  const { token, algorithm } = proposal;
  const others = bus.keys.select(
    (one) => one.state === "active" && one.token === token && one.algorithm === algorithm,
  );
  for (const twin of publicKey === undefined ? [] : others) {
    if (bus.keys.publicKey(twin) !== publicKey) continue;
    const text = `key ${keyId} cannot be revived: the active key ${twin.keyId} has the same public key`;
    throw new HsmError("ERR_CONFLICT", text);
  }
  await publishDecision(bus, record, { type: "revived", after }, options);
  await bus.keys.catchUp();
}

/**
 * A node that has not seen the revival erases its share when its delay ends. So every holder must answer.
 * @throws HsmError `ERR_DEADLINE` naming the nodes that have not, `ERR_KEY_NOT_ACTIVE`, `ERR_ABORTED`
 */
export async function awaitRevival(
  bus: Bus,
  keyId: string,
  { signal, timeoutMs = answersMs }: CallOptions,
): Promise<void> {
  let silent: string[] = [];
  const isOver = (record: KeyRecord | undefined): true | undefined => {
    if (record?.state !== "active") {
      const text = `key ${keyId} is still destroyed: its nodes have erased too many shares, or a client has destroyed it again`;
      throw new HsmError("ERR_KEY_NOT_ACTIVE", text);
    }
    const id = record.destructions.at(-1);
    if (id === undefined) return true;
    if (record.dealing.holders.length < record.dealing.threshold) throw tooFewShares(keyId);
    silent = holderNames(record.dealing)
      .filter((node) => bus.cluster.find("node", node)?.retired !== true)
      .filter((node) => findRetention(record, node, id)?.isClosed !== true);
    return silent.length === 0 ? true : undefined;
  };
  const limit = AbortSignal.timeout(Math.ceil(timeoutMs));
  try {
    await bus.keys.until(keyId, isOver, AbortSignal.any(defined([limit, signal])));
  } catch (cause) {
    if (!hasCode(cause, "ERR_DEADLINE")) throw cause;
    const text =
      `key ${keyId} is active again, but ${silent.join(", ")} did not confirm that the erasure is cancelled. Start each of these` +
      ` nodes and repeat this command, or run on each: thsm node keep ${keyId}`;
    throw new HsmError("ERR_DEADLINE", text, { cause });
  }
}

function tooFewShares(keyId: string): HsmError {
  const text = `key ${keyId} cannot be revived: its nodes have erased too many shares. If it has custodians, see thsm backup restore --help`;
  return new HsmError("ERR_KEY_NOT_ACTIVE", text);
}
