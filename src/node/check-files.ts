/** @module Checks a node's data directory without NATS. It changes nothing, so the node may be running. */
import { access, constants, readdir } from "node:fs/promises";
import { join } from "node:path";
import { HsmError, reasonOf, withDetail, wrapError } from "../base/errors.js";
import type { Cluster } from "../identity/cluster.js";
import { isMissing } from "../identity/secret-file.js";
import { ActiveShares, type ActiveShare, type ShareList } from "../keys/active-shares.js";
import { keyLogName } from "../streams/files/key-log.js";
import { replayKeyLog } from "../streams/files/logged-history.js";
import { requireMayWrite } from "../base/process/files.js";
import { Vault } from "./vault/index.js";
import { Inventory } from "./keys/inventory.js";

/** Reading one file at a time would spend most of the time in waking the I/O threads. */
const filesAtOnce = 64;

export interface UnusableShare {
  readonly keyId: string;
  /** Undefined if the node's key log has no record of the key. */
  readonly label: string | undefined;
  readonly cause: "missing" | "damaged";
  /** Names the file and what is wrong with it. */
  readonly text: string;
}

interface ShareCheck {
  /** Shares of active keys that were decrypted and authenticated. */
  readonly verified: number;
  /** Other share files. Without a record of the key, only the form of a file can be checked. */
  readonly unverified: number;
  readonly unusable: readonly UnusableShare[];
  /** The secret was not unsealed, so only the form of the files is checked. */
  readonly isLocked: boolean;
}

/**
 * Checks that the node can decrypt its share of each key that its key log lists as active.
 * @throws HsmError `ERR_UNTRUSTED_FILE`, `ERR_INVALID_CONFIG` if the node would not start with these files
 */
export async function checkShares(
  dataDir: string,
  node: string,
  cluster: Cluster,
  inspected?: Vault,
): Promise<ShareCheck> {
  const vault = inspected ?? (await Vault.inspect(dataDir, true));
  const active = new ActiveShares(cluster);
  await replayKeyLog(dataDir, node, cluster, active);
  return await checkListedShares(vault, active.of(node));
}

/** As `checkShares`, for a caller that has the list. */
export async function checkListedShares(
  vault: Vault,
  { hasKeys, shares }: ShareList,
): Promise<ShareCheck> {
  const { index: store, isLocked } = vault;
  const faultOf = async ({ label, ...binding }: ActiveShare): Promise<UnusableShare[]> => {
    const { key: keyId, epoch, proposal } = binding;
    try {
      const file = { key: keyId, proposal: epoch === 0 ? undefined : proposal };
      await (isLocked ? vault.requireWellFormed(file) : vault.check(binding));
      return [];
    } catch (error) {
      const cause = store.has(binding) ? "damaged" : "missing";
      return [{ keyId, label, cause, text: reasonOf(error) }];
    }
  };
  const unusable: UnusableShare[] = [];
  for (let done = 0; done < shares.length; done += filesAtOnce) {
    const faults = await Promise.all(shares.slice(done, done + filesAtOnce).map(faultOf));
    unusable.push(...faults.flat());
  }
  const verified = isLocked ? 0 : shares.length - unusable.length;
  // Without a key log, any of the files may be in use.
  for (const share of hasKeys ? [] : store.shares) {
    await vault.requireWellFormed(share).catch((error: unknown) => {
      unusable.push({
        keyId: share.key,
        label: undefined,
        cause: "damaged",
        text: reasonOf(error),
      });
    });
  }
  const damaged = unusable.filter(({ cause }) => cause === "damaged").length;
  return { verified, unverified: store.shares.length - verified - damaged, unusable, isLocked };
}

/**
 * Checks that a node can write its directories, and has not recorded a loss of its state.
 * @throws HsmError `ERR_JOURNAL`, `ERR_INVALID_CONFIG`, `ERR_UNTRUSTED_FILE`
 */
export async function checkStateFiles(dataDir: string): Promise<void> {
  requireMayWrite(join(dataDir, "lock"));
  const entries = await readdir(dataDir, { withFileTypes: true }).catch((cause: unknown) => {
    if (isMissing(cause)) return undefined;
    throw wrapError("ERR_INVALID_CONFIG", `cannot read ${dataDir}`, cause);
  });
  if (entries === undefined) return;
  const written = new Set(["keys", "journal", "rates", "active", keyLogName]);
  const paths = entries.filter(({ name }) => written.has(name)).map(({ name }) => name);
  for (const path of [dataDir, ...paths.map((name) => join(dataDir, name))]) {
    await access(path, constants.R_OK | constants.W_OK).catch((cause: unknown) => {
      throw wrapError("ERR_INVALID_CONFIG", `this user cannot write to ${path}`, cause);
    });
  }
  const { refusal } = await Inventory.read(dataDir);
  if (refusal !== undefined)
    throw withDetail(new HsmError("ERR_JOURNAL", refusal), { kind: "state-unconfirmed" });
}
