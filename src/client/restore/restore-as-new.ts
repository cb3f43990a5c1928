/**
 * @module Restores backups as new keys with the same public key, after the keys were destroyed or the streams
 * were lost.
 */
import { dirname } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { backupHash, custodiansOf } from "../../custodians/backup.js";
import { HsmError, reasonOf } from "../../errors.js";
import { fromHex } from "../../util/encoding.js";
import { keyAlgorithms } from "../../scheme/index.js";
import { signMessage, type SignedMessage } from "../../streams/envelope.js";
import { formatVersion } from "../../streams/fields.js";
import { RedealWished } from "../../streams/redeals.js";
import { keySubject, streamNames } from "../../streams/subjects.js";
import { validated } from "../../validation/validate.js";
import { encodings, hashes, type KeyInfo, type RedealResult, type RestoreOptions } from "../api.js";
import type { Bus } from "../bus.js";
import type { NewKeyOptions, ProposalTerms } from "../keygen/key-proposal.js";
import { requireBackup } from "../changes/backup.js";
import type { KeygenContext } from "../keygen/keygen.js";
import { absenceOf, Exchange, type CustodianRequest } from "./exchange.js";
import type { OpenedBackup } from "../redeal/plan.js";
import type { RedealContext } from "../redeal/redeal.js";
import { Redealer } from "../dealer/redealer.js";

export interface RestoreContext extends RedealContext {
  /**
   * Validates the options, and returns how many nodes must sign and how many must accept a share.
   * @throws HsmError
   */
  readonly check: (options: NewKeyOptions) => Pick<ProposalTerms, "threshold" | "minimum">;
  readonly backupDirectory: string | undefined;
  /** Deals the key that the dealer process holds, and activates it. */
  readonly make: (options: NewKeyOptions, dealer: KeygenContext["dealer"]) => Promise<KeyInfo>;
}

const answerMs = 3_600_000;
const pollMs = 100;

/**
 * Collects the custodians' parts, and creates a new key from each backup in turn.
 * @throws HsmError as `HsmClient.restoreKeys`
 */
export async function restoreAsNew(
  context: RestoreContext,
  backups: readonly OpenedBackup[],
  options: RestoreOptions,
  signal: AbortSignal,
): Promise<RedealResult[]> {
  // Validate everything before the custodians are asked.
  for (const backup of backups) {
    requireNew(context.bus, backup);
    requireDefaultSharing(context, backup, options);
    const { backup: copy } = keyOptionsOf(context, backup, options);
    if (copy !== undefined) await requireBackup(copy);
  }
  const redealer = new Redealer();
  const exchange = new Exchange(options, redealer);
  try {
    const asked: CustodianRequest[] = [];
    for (const backup of backups) {
      const { key } = backup.file;
      const sealingKey = await redealer.listen(key, signal);
      asked.push({ key, message: signedRequest(context, backup, options, sealingKey), backup });
    }
    await exchange.ask(asked);
    await awaitParts(context, exchange, asked, options, signal);
    const results: RedealResult[] = [];
    for (const one of asked) results.push(await dealAsNew(context, redealer, one, options, signal));
    return results;
  } finally {
    redealer.end();
    await exchange.end();
  }
}

/** @throws HsmError `ERR_CONFLICT` if the key is active: a second sharing would double the shares at risk */
function requireNew({ keys }: Bus, { file }: OpenedBackup): void {
  const known = [...keys.all()].find(
    (record) =>
      record.state === "active" &&
      record.proposal.algorithm === file.algorithm &&
      keys.publicKey(record) === file.publicKey,
  );
  if (known === undefined) return;
  const text = `key ${known.label} (${known.keyId}) is active and has the same public key as the backup: there is nothing to restore`;
  throw new HsmError("ERR_CONFLICT", text);
}

/** @throws HsmError `ERR_INVALID_ARGUMENT` for a choice of nodes or a threshold that a new key cannot have */
function requireDefaultSharing(
  context: RestoreContext,
  backup: OpenedBackup,
  options: RestoreOptions,
): void {
  const all = context.cluster.parties.map(({ name }) => name);
  const { threshold: usual } = context.check(keyOptionsOf(context, backup, options));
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

/**
 * The request for the custodians. It has the usual format but is not published, as it redeals no recorded key.
 */
function signedRequest(
  context: RestoreContext,
  backup: OpenedBackup,
  options: RestoreOptions,
  sealingKey: string,
): SignedMessage {
  const { bus, cluster, client, check } = context;
  const { key } = backup.file;
  const now = Date.now();
  const body = {
    version: formatVersion,
    type: "redeal-wished",
    key,
    client,
    proposal: "0".repeat(64),
    threshold: check(keyOptionsOf(context, backup, options)).threshold,
    parties: cluster.parties.map(({ name }) => name),
    identities: cluster.parties.map(({ identity }) => identity.text),
    reason: options.reason,
    sealingKey,
    restores: backupHash(backup.bytes),
    time: new Date(now).toISOString(),
    expires: new Date(now + (options.timeoutMs ?? answerMs)).toISOString(),
  };
  const request = validated(RedealWished, body, "ERR_INVALID_ARGUMENT");
  return signMessage(bus.identity.require(), streamNames.keys, keySubject(key), request);
}

/** Waits until every backup has enough parts, and enough nodes are up. @throws HsmError `ERR_DEADLINE` */
async function awaitParts(
  context: RestoreContext,
  exchange: Exchange,
  asked: readonly CustodianRequest[],
  options: RestoreOptions,
  signal: AbortSignal,
): Promise<void> {
  const { timeoutMs = answerMs, isRehearsal = false, onProgress, onRemark } = options;
  const parties = context.cluster.parties.map(({ name }) => name);
  const minima = asked.map(
    ({ backup }) => context.check(keyOptionsOf(context, backup, options)).minimum,
  );
  const given = new Map(asked.map(({ message }) => [message.hash, new Set<string>()]));
  const isEnough = ({ message, backup }: CustodianRequest): boolean =>
    (given.get(message.hash)?.size ?? 0) >= backup.file.opening;
  const endsMs = performance.now() + timeoutMs;
  let reported: string | undefined;
  for (;;) {
    for (const { requestHash, name } of await exchange.look(signal)) {
      const one = asked.find(({ message }) => message.hash === requestHash);
      const names = given.get(requestHash);
      if (one === undefined || names === undefined) continue;
      names.add(name);
      const { custodians, opening } = one.backup.file;
      const open = custodians.filter((custodian) => !names.has(custodian));
      const base = { keyId: one.key, hash: requestHash, step: "vouched", total: opening } as const;
      onProgress?.({ ...base, nodes: [...names], open });
    }
    let missing: string | undefined = "not enough custodians answered in time";
    if (asked.every(isEnough)) {
      missing = isRehearsal ? undefined : absenceOf(context.bus, parties, Math.max(...minima));
      if (missing === undefined) return;
      if (missing !== reported) onRemark?.(missing);
      reported = missing;
    }
    if (performance.now() >= endsMs) throw new HsmError("ERR_DEADLINE", missing);
    await delay(pollMs, undefined, { signal }).catch((cause: unknown) => {
      throw new HsmError("ERR_ABORTED", "the restore was cancelled", { cause });
    });
  }
}

/** Deals a reconstructed key as a new key. A rehearsal distributes no shares. */
async function dealAsNew(
  context: RestoreContext,
  redealer: Redealer,
  { key, backup }: CustodianRequest,
  options: RestoreOptions,
  signal: AbortSignal,
): Promise<RedealResult> {
  const { make, check, cluster, bus } = context;
  const keyOptions = keyOptionsOf(context, backup, options);
  const parties = cluster.parties.map(({ name }) => name);
  const base = {
    keyId: key,
    formerly: key,
    epoch: 0,
    nodes: parties,
    pending: [],
    unconfirmed: [],
  };
  const { threshold } = check(keyOptions);
  try {
    // Check again, because the custodians may have taken days to answer.
    requireNew(bus, backup);
    if (options.isRehearsal === true) {
      await redealer.deal(key, parties.length, threshold, signal);
      return { ...base, threshold, isRehearsed: true };
    }
    const made = await make(keyOptions, {
      deal: (count, needed, dealSignal) => redealer.deal(key, count, needed, dealSignal),
      seal: (to, dealSignal) => redealer.seal(to, dealSignal),
      // The file that is being restored also serves as the new key's backup.
      backUp: () => Promise.resolve(backup.bytes),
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
    policy: {
      encodings: encodings.filter((name) => file.encodings.includes(name)),
      hashes: hashes.filter((name) => file.hashes.includes(name)),
      maxInputs,
      proofs,
      ...(zone === undefined ? {} : { zone }),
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
