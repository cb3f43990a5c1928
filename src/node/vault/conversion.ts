/**
 * @module Moves a stopped node's shares to a new secret. It writes every new file beside the old one, and the secret's
 * last. Until that file exists, the old files count. From then on the new ones do, and any later run puts them in place.
 */
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import {
  eraseDrafts,
  eraseFile,
  readSecretFile,
  syncDirectory,
  writeSecretFile,
} from "../../identity/secret-file.js";
import { rename } from "../../base/process/files.js";
import {
  newSecret,
  nextSuffix,
  type SecretFile,
  secretName,
  type SealProtection,
  secretLost,
} from "./node-secret.js";
import { isShareFile, rewrapShareFile, shareFileName } from "./share-file.js";

const filesAtOnce = 16;
/** The file among the shares that has the node's identity, in the same format. */
export const identityName = "identity";

export type OnProgress = (done: number, all: number) => void;

/** The caller holds the directory's lock, and has settled any earlier conversion. `secret` is undefined if the node has none. */
export async function convert(
  dataDir: string,
  secret: Uint8Array | undefined,
  protection: SealProtection | undefined,
  onProgress: OnProgress,
): Promise<void> {
  const directory = join(dataDir, "keys");
  const names = (await readdir(directory)).filter(
    (name) => name === identityName || shareFileName.test(name),
  );
  const path = join(dataDir, secretName);
  const next = newSecret(protection);
  try {
    for (let done = 0; done < names.length; done += filesAtOnce) {
      if (secret === undefined) throw secretLost(path, `${path} is missing`);
      const some = names.slice(done, done + filesAtOnce);
      // A failure must not erase the secrets while other files are still being written with them.
      const results = await Promise.allSettled(
        some.map((name) => rewrap(directory, name, secret, next.secret)),
      );
      for (const result of results) if (result.status === "rejected") throw result.reason;
      onProgress(done + some.length, names.length);
    }
    await writeSecretFile(path + nextSuffix, next.file);
  } finally {
    for (const used of [next.secret, next.file]) used.fill(0);
  }
  await settleConversion(dataDir, { isNext: true });
}

/** Completes a conversion that was decided, or erases the files of one that was not. Also erases all drafts. */
export async function settleConversion(
  dataDir: string,
  file: Pick<SecretFile, "isNext"> | undefined,
): Promise<void> {
  const directory = join(dataDir, "keys");
  await eraseDrafts(directory);
  await eraseDrafts(dataDir, secretName);
  await eraseDrafts(dataDir, secretName + nextSuffix);
  // A killed process may have left the decision unsynced. A power cut must not undo it after the first rename.
  if (file?.isNext === true) await syncDirectory(dataDir);
  for (const name of await readdir(directory)) {
    if (!name.endsWith(nextSuffix)) continue;
    const path = join(directory, name);
    await (file?.isNext === true
      ? rename(path, path.slice(0, -nextSuffix.length))
      : eraseFile(path));
  }
  // A killed process may also have renamed or removed a share without syncing, and this one will report on what it finds.
  await syncDirectory(directory);
  if (file?.isNext !== true) return;
  // Without the old secret, the blocks of the old share files are useless.
  const path = join(dataDir, secretName);
  await eraseFile(path);
  await rename(path + nextSuffix, path);
  await syncDirectory(dataDir);
}

async function rewrap(
  directory: string,
  name: string,
  secret: Uint8Array,
  next: Uint8Array,
): Promise<void> {
  const path = join(directory, name);
  const old = await readSecretFile(path);
  let file: Uint8Array | undefined;
  try {
    if (isShareFile(old)) file = rewrapShareFile(secret, next, name.slice(0, 32), old);
  } catch {
    // The file is damaged. It stays, so that the node still reports it.
  }
  old.fill(0);
  if (file !== undefined)
    await writeSecretFile(path + nextSuffix, file).finally(() => file.fill(0));
}
