/** @module Selects the keys that a command works on. Without a `token`, all of the client's tokens are searched. */
import type { RecordedBackup } from "../../client/api.js";
import { clusterStatus } from "../../health/index.js";
import {
  readClientConfig,
  type DestroyedKey,
  type HsmClient,
  type KeyInfo,
} from "../../client/index.js";
import { HsmError } from "../../base/errors.js";
import { printMessage } from "../../base/process/terminal.js";
import { dayMs } from "../../base/util/durations.js";
import { isEcdsa } from "../../dns/ecdsa-curves.js";
import { needsRestoreWithout, type KeyMargin } from "../../client/keys/margins.js";
import { readCluster } from "../../identity/cluster.js";
import { maxListedKeys } from "../../streams/wire/beats.js";
import { keysText } from "../../base/util/key-groups.js";
import { oneLine } from "../../base/util/one-line.js";
import { chooseKey } from "./choose-key.js";
import { hexOf, keysNamed } from "./key-name.js";

export async function inTokens<T>(
  { tokens }: Pick<HsmClient, "tokens">,
  token: string | undefined,
  list: (token: string) => Promise<readonly T[]>,
): Promise<T[]> {
  return (await Promise.all((token === undefined ? tokens : [token]).map(list))).flat();
}

export function activeKeys(client: HsmClient, token?: string): Promise<KeyInfo[]> {
  return inTokens(client, token, (name) => client.keys(name));
}

/** Skips session keys, which are destroyed when their session ends. */
export async function lastingKeys(client: HsmClient, token?: string): Promise<KeyInfo[]> {
  return (await activeKeys(client, token)).filter(({ owner }) => owner === undefined);
}

export function destroyedKeys(client: HsmClient, token?: string): Promise<DestroyedKey[]> {
  return inTokens(client, token, (name) => client.destroyedKeys(name));
}

/** Returns all recorded backups of this client's keys. */
export function backupsOf(client: HsmClient, token?: string): Promise<RecordedBackup[]> {
  return inTokens(client, token, (name) => client.backups(name));
}

/** The keys that a refresh of all keys covers. Prints why it skips the others. */
export function refreshableAmong(keys: readonly KeyInfo[]): KeyInfo[] {
  const imported = keys.filter((one) => one.algorithm === "rsa" && one.isImported === true);
  const labels = imported.map(({ label }) => label).join(", ");
  if (imported.length > 0)
    printMessage(
      oneLine(
        `imported RSA keys are refreshed only if you name them (docs/security/threat-model.md): ${labels}`,
      ),
    );
  return [...new Set(keys).difference(new Set(imported))];
}

export function lacksRoundTags({ algorithm, requiresRoundTags, owner }: KeyInfo): boolean {
  return isEcdsa(algorithm) && requiresRoundTags !== true && owner === undefined;
}

/** `resume`: when the interrupted run began. */
export function dueForRefresh(
  keys: readonly KeyInfo[],
  days = 0,
  resume: number = Infinity,
): KeyInfo[] {
  const latestMs = Math.min(resume, Date.now() - days * dayMs);
  return keys.filter(({ dealtAt }) => Date.parse(dealtAt) <= latestMs);
}

/** Judges the keys as `thsm status` does, so that the two agree on which keys need a restore. @throws as `idsNeedingRestore` */
export async function idsToRestore(configFile: string, lost: readonly string[]): Promise<string[]> {
  const { name, cluster } = await readClientConfig(configFile);
  const tokens = (await readCluster(cluster)).tokensOf(name).map((one) => one.name);
  const { margins } = await clusterStatus(configFile, { isQuick: true });
  return idsNeedingRestore(margins, lost, tokens);
}

/**
 * Includes the keys of other tokens that may need a restore.
 * @throws HsmError `ERR_CONFLICT` if the nodes' reports leave that open for a key of `tokens` that has a backup
 */
export function idsNeedingRestore(
  margins: readonly KeyMargin[],
  lost: readonly string[],
  tokens: readonly string[],
): string[] {
  const open = margins.filter(
    (one) =>
      one.hasBackup && tokens.includes(one.token) && needsRestoreWithout(one, lost) === undefined,
  );
  if (open.length > 0) {
    throw new HsmError(
      "ERR_CONFLICT",
      `cannot tell whether to restore ${keysText(open)}, because a node lacks more shares than the ${maxListedKeys} that it can report. Run thsm doctor on the nodes. If the shares are gone, run thsm backup restore --all, which restores every key in the files that you specify`,
    );
  }
  return margins
    .filter((one) => needsRestoreWithout(one, lost) !== false)
    .map(({ keyId }) => keyId);
}

/**
 * A destroyed key is not listed in any token, but its full id still selects it. OpenDNSSEC's labels and CKA_IDs look like ids.
 * @throws as `chooseKey`
 */
export async function idToDestroy(
  client: HsmClient,
  token: string | undefined,
  wanted: string,
): Promise<string> {
  const known = [...(await client.keyCatalog()).summaries()];
  if (!known.some(({ keyId }) => keyId === wanted)) {
    const { keyId } = await chooseKey(client, token, wanted, { byTag: false });
    // The name must not fit another key in another way. A repeated command would move on to that key.
    const rivals = [
      known.filter((one) => one.label === wanted),
      known.filter((one) => one.id === hexOf(wanted)),
    ];
    if (rivals.every((same) => same.length === 0 || same.some((one) => one.keyId === keyId)))
      return keyId;
    const text = `${JSON.stringify(wanted)} names the key ${keyId}, but is also another key's label or CKA_ID: specify the id`;
    throw new HsmError("ERR_INVALID_ARGUMENT", text);
  }
  if (token !== undefined) await requireToken(client, token, wanted);
  return wanted;
}

/** A key whose generation is unfinished is in no token's list. It passes, because only its id can select it. */
async function requireToken(client: HsmClient, token: string, keyId: string): Promise<void> {
  for (const name of new Set([token, ...client.tokens])) {
    const keys = [...(await client.keys(name)), ...(await client.destroyedKeys(name))];
    if (name === token || !keys.some((one) => one.keyId === keyId)) continue;
    const text = `key ${keyId} belongs to token ${name}, not to ${token}; no key was destroyed`;
    throw new HsmError("ERR_UNKNOWN_KEY", text);
  }
}

/** A name selects a destroyed key only if no active key fits. */
export async function chooseDestroyed(
  client: HsmClient,
  token: string | undefined,
  wanted: string,
): Promise<DestroyedKey | undefined> {
  const [active, destroyed] = [await activeKeys(client, token), await destroyedKeys(client, token)];
  const listed = new Set([...active, ...destroyed].map(({ keyId }) => keyId));
  const summaries = [...(await client.keyCatalog()).summaries()];
  const named = keysNamed(
    summaries.filter(({ keyId }) => listed.has(keyId)),
    wanted,
  );
  const matches = ({ keyId }: { readonly keyId: string }): boolean =>
    named.some((one) => one.keyId === keyId);
  const all = destroyed.filter(matches);
  const revivable = all.filter(({ isRevivable }) => isRevivable);
  if (active.some(matches)) {
    for (const { keyId } of revivable)
      printMessage(`a destroyed key also matches; to revive it, run: thsm key keep ${keyId}`);
    return undefined;
  }
  if (revivable.length > 1) {
    const ids = revivable.map(({ keyId }) => keyId).join(", ");
    const text = `${JSON.stringify(wanted)} matches several destroyed keys; specify one of these ids: ${ids}`;
    throw new HsmError("ERR_INVALID_ARGUMENT", text);
  }
  return revivable[0] ?? all.at(-1);
}
