/** @module Checks a new key before the caller gets it. It may come from this call, or from an earlier one with the same operation ID. */
import { HsmError } from "../../base/errors.js";
import { dealingsOf, type KeyRecord } from "../../keys/key-record.js";
import { unconfirmedNodes } from "../../keys/settlement.js";
import type { KeyInfo } from "../api.js";
import type { Bus } from "../bus.js";
import { waitFor } from "../changes/waiting.js";
import type { NewKeyOptions, ProposalTerms } from "./key-proposal.js";

/** Undefined if every node has a share. */
export function lackingText({
  keyId,
  label,
  lacking,
  parties,
  threshold,
}: KeyInfo): string | undefined {
  if (lacking.length === 0) return undefined;
  const spare =
    parties.length - lacking.length > threshold
      ? ""
      : ", so it has no spare share, and one more failure stops it";
  return `key ${label} has no share on ${lacking.join(", ")}${spare}. If thsm key list still shows that when all nodes are running, run: thsm key redeal ${keyId}`;
}

/**
 * Returns the key's latest record.
 * @throws HsmError `ERR_CONFLICT` for a key that the caller did not ask for; `ERR_DEADLINE`; `ERR_KEY_ABANDONED`
 */
export async function requireResult(
  bus: Pick<Bus, "keys">,
  activated: KeyRecord,
  { client, enrollmentMs, isDealerless }: ProposalTerms & Pick<NewKeyOptions, "isDealerless">,
  signal: AbortSignal,
): Promise<KeyRecord> {
  const { keyId } = activated;
  const [{ proposal, protocol } = activated.dealing] = dealingsOf(activated);
  // A NATS server learns the key id from the proposal, and can let another client use it first.
  if (proposal.client !== client) {
    const text = `client ${proposal.client} has created a key of its own under this call's key id ${keyId}: do not use that key, and treat that client as compromised`;
    throw new HsmError("ERR_CONFLICT", text);
  }
  if (protocol !== "joint") {
    if (isDealerless !== true) return activated;
    throw new HsmError(
      "ERR_CONFLICT",
      `a call with the same operation ID has dealt key ${keyId}: use a new operation ID`,
    );
  }
  // NATS can make a node erase a share that it has not confirmed.
  const current = (): KeyRecord => bus.keys.record(keyId) ?? activated;
  const isSettled = (): boolean => current().dealing.confirmed.size >= current().proposal.minimum;
  await waitFor(bus, isSettled, signal, AbortSignal.timeout(enrollmentMs));
  const record = current();
  if (record.state !== "active") {
    throw new HsmError("ERR_KEY_ABANDONED", "no key was created: it was destroyed at once");
  }
  const unconfirmed = unconfirmedNodes(record.dealing);
  if (record.proposal.minimum - unconfirmed.length >= record.proposal.threshold) return record;
  const text = `${unconfirmed.join(", ")} did not confirm their shares of the new key ${keyId}: run thsm status before you use it`;
  throw new HsmError("ERR_DEADLINE", text);
}
