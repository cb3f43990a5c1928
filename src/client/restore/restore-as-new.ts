/**
 * @module Restores backups as new keys with the same public key, after the keys were destroyed or the streams
 * were lost.
 */
import { dirname } from "node:path";
import { backupHash, custodiansOf } from "../../custodians/backup.js";
import { HsmError, reasonOf } from "../../errors.js";
import { fromHex } from "../../util/encoding.js";
import { keyAlgorithms } from "../../scheme/index.js";
import { encodings, hashes, type KeyInfo, type RedealResult, type RestoreOptions } from "../api.js";
import type { NewKeyOptions, ProposalTerms } from "../keygen/key-proposal.js";
import { requireBackup } from "../changes/backup.js";
import { inLanes } from "../changes/bulk.js";
import { requireRoom } from "../changes/key-reserve.js";
import type { KeygenContext } from "../keygen/deal-new-key.js";
import { Redealers } from "../dealer/redealer.js";
import type { ChangeContext } from "../changes/driver.js";
import { pause } from "../changes/waiting.js";
import { signKeyEvent } from "../keys/decisions.js";
import { requestBody } from "../redeal/plan.js";
import { defaultApprovalMs } from "../redeal/run.js";
import { policyOfLimits } from "../keygen/policy-limits.js";
import { Exchange, exchangePollMs, type CustodianRequest, type OpenedBackup } from "./exchange.js";
import type { PublicKeys } from "./public-keys.js";

export interface RestoreContext extends ChangeContext {
  /**
   * Validates the options, and returns how many nodes must sign and how many must accept a share.
   * @throws HsmError
   */
  readonly check: (options: NewKeyOptions) => Pick<ProposalTerms, "threshold" | "minimum">;
  readonly backupDirectory: string | undefined;
  /** Deals the key that the dealer process holds, and activates it. */
  readonly make: (options: NewKeyOptions, dealer: KeygenContext["dealer"]) => Promise<KeyInfo>;
}

export type IndexedContext = RestoreContext & { readonly publicKeys: PublicKeys };

/** The key to make from a backup. */
interface NewKey extends Pick<ProposalTerms, "threshold" | "minimum"> {
  readonly backup: OpenedBackup;
  readonly keyOptions: NewKeyOptions;
  readonly nodes: readonly string[];
}

/**
 * Collects the custodians' parts, and creates a new key from each backup.
 * @throws HsmError as `HsmClient.restoreKeys`
 */
export async function restoreAsNew(
  context: IndexedContext,
  backups: readonly { readonly backup: OpenedBackup; readonly isLocked: boolean }[],
  options: RestoreOptions,
  signal: AbortSignal,
): Promise<RedealResult[]> {
  const { bus, cluster, client } = context;
  const { reason, timeoutMs = defaultApprovalMs } = options;
  const nodes = cluster.parties.map(({ name }) => name);
  // Validate everything before the custodians are asked.
  const keys: NewKey[] = [];
  for (const { backup, isLocked } of backups) {
    requireNew(context, backup);
    const keyOptions = keyOptionsOf(context, backup, options, isLocked);
    const { threshold, minimum } = context.check(keyOptions);
    requireDefaultSharing(nodes, threshold, options);
    if (keyOptions.backup !== undefined) await requireBackup(keyOptions.backup);
    keys.push({ backup, keyOptions, nodes, threshold, minimum });
  }
  if (options.isRehearsal !== true) await requireRoom(bus, keys.length);
  const dealers = new Redealers();
  const exchange = new Exchange(options, dealers);
  try {
    const asked: CustodianRequest[] = [];
    for (const { backup, threshold } of keys) {
      const { key } = backup.file;
      const sealingKey = await dealers.of(key).listen(key, signal);
      // The request has the usual format but is not published, as it redeals no recorded key.
      const origin = { keyId: key, base: "0".repeat(64), restores: backupHash(backup.bytes) };
      const terms = { ...origin, nodes, threshold, lost: [], sealingKey };
      const body = requestBody(cluster, client, terms, reason, timeoutMs);
      asked.push({ key, message: signKeyEvent(bus, key, body), backup });
    }
    await exchange.ask(asked);
    // A rehearsal needs no node.
    const minimum = options.isRehearsal === true ? 0 : Math.max(...keys.map((one) => one.minimum));
    const endsMs = performance.now() + timeoutMs;
    for (;;) {
      await exchange.collect(signal);
      const missing = asked.some((one) => !exchange.isComplete(one.message.hash))
        ? "not enough custodians answered in time"
        : exchange.missingNodes(bus, nodes, minimum);
      if (missing === undefined) break;
      if (performance.now() >= endsMs) throw new HsmError("ERR_DEADLINE", missing);
      await pause(exchangePollMs, signal);
    }
    return await inLanes(
      keys,
      ({ backup }) => backup.file.key,
      (one) => dealAsNew(context, dealers, one, options, signal),
    );
  } finally {
    dealers.end();
    await exchange.close();
  }
}

/** @throws HsmError `ERR_CONFLICT` if the key is active: a second sharing would double the shares at risk */
function requireNew({ publicKeys }: IndexedContext, { file }: OpenedBackup): void {
  const known = publicKeys
    .find(file.publicKey)
    .find(({ state, proposal }) => state === "active" && proposal.algorithm === file.algorithm);
  if (known === undefined) return;
  const text = `key ${known.label} (${known.keyId}) is active and has the same public key as the backup: there is nothing to restore`;
  throw new HsmError("ERR_CONFLICT", text);
}

/** @throws HsmError `ERR_INVALID_ARGUMENT` for a choice of nodes or a threshold that a new key cannot have */
function requireDefaultSharing(
  all: readonly string[],
  usual: number,
  options: RestoreOptions,
): void {
  const { nodes = all, lost = [], threshold = usual } = options;
  const isAll =
    nodes.toSorted().join() === all.toSorted().join() && !lost.some((node) => all.includes(node));
  if (isAll && threshold === usual) return;
  throw new HsmError(
    "ERR_INVALID_ARGUMENT",
    `--as-new gives shares to all nodes (${usual} of ${all.join(", ")}). To leave a node out, first retire it with` +
      " thsm cluster change --retire. For another threshold, set threshold in client.toml",
  );
}

/** Deals a reconstructed key as a new key. A rehearsal distributes no shares. */
async function dealAsNew(
  context: IndexedContext,
  dealers: Redealers,
  { backup, keyOptions, nodes, threshold }: NewKey,
  options: RestoreOptions,
  signal: AbortSignal,
): Promise<RedealResult> {
  const { key } = backup.file;
  const redealer = dealers.of(key);
  const base = { keyId: key, formerly: key, epoch: 0, nodes, pending: [], unconfirmed: [] };
  try {
    // Check again, because the custodians may have taken days to answer.
    requireNew(context, backup);
    if (options.isRehearsal === true) {
      await redealer.redeal(key, nodes.length, threshold, signal);
      return { ...base, threshold, isRehearsed: true };
    }
    const made = await context.make(keyOptions, {
      deal: (count, needed, dealSignal) => redealer.redeal(key, count, needed, dealSignal),
      seal: (to, dealSignal) => redealer.seal(to, dealSignal),
      // The file that is being restored also serves as the new key's backup.
      backUp: () => Promise.resolve(backup.bytes),
    });
    const holders = { nodes: made.parties, total: made.parties.length, open: [] };
    options.onProgress?.({
      keyId: key,
      hash: backupHash(backup.bytes),
      step: "active",
      ...holders,
    });
    return { ...base, keyId: made.keyId, threshold: made.threshold, nodes: made.parties };
  } catch (cause) {
    if (signal.aborted) throw cause;
    // Continue with the other keys, whose parts have already been collected.
    return { ...base, threshold, failure: reasonOf(cause) };
  }
}

/** The key's settings from the backup, with the token and clients overridden by the options. */
function keyOptionsOf(
  { backupDirectory }: Pick<RestoreContext, "backupDirectory">,
  { path, file }: OpenedBackup,
  { token = file.token, clients = file.clients }: Pick<RestoreOptions, "token" | "clients">,
  isLocked: boolean,
): NewKeyOptions {
  const { label, id, algorithm, maxInputs, proofs, opening, zone, imported = false } = file;
  const { rateLimit, ratePeriodSeconds } = file;
  const kind = keyAlgorithms.find((one) => one === algorithm);
  return {
    token,
    label,
    id: fromHex(id, "id"),
    ...(kind === undefined ? {} : { algorithm: kind }),
    isImported: imported,
    mayUseReserve: true,
    requires: isLocked ? [...(file.requires ?? []), "guard", "restored"] : file.requires,
    policy: {
      encodings: encodings.filter((name) => file.encodings.includes(name)),
      hashes: hashes.filter((name) => file.hashes.includes(name)),
      maxInputs,
      proofs,
      ...(zone === undefined ? {} : { zone }),
      ...policyOfLimits(file.limits),
      ...(clients === undefined ? {} : { clients }),
      ...(rateLimit === undefined || ratePeriodSeconds === undefined
        ? {}
        : { rate: { signatures: rateLimit, perSeconds: ratePeriodSeconds } }),
    },
    backup: {
      custodians: custodiansOf(file),
      opening,
      directory: backupDirectory ?? dirname(path),
    },
  };
}
