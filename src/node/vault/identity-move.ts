/** @module Moves a stopped node's private keys into its vault. The node can start after each step, and a repetition completes the move. */
import { dirname } from "node:path";
import { detailOf, HsmError } from "../../base/errors.js";
import { eraseFile, syncDirectory } from "../../identity/secret-file.js";
import { isBlank, NodeIdentity, readOrEmpty, type IdentityPlace } from "./node-identity.js";

export interface IdentityMove {
  readonly place: IdentityPlace;
  /** identity.json, the login and any TLS key. They are not needed if the vault already has the identity. */
  readonly sources: readonly string[];
  /** The public identity key that the cluster lists. */
  readonly expected: string;
  /** Makes the node use the vault. It is called once the vault's files are on disk. */
  readonly onStored: () => Promise<void>;
  /** Each of these files is erased if the vault has its content, or if an interrupted erasure has left it blank. */
  readonly leftovers: readonly string[];
  /** Each of these is erased only if it is a copy of identity.json or of the login. */
  readonly suspects?: readonly string[];
}

/** The caller holds the directory's lock, and has settled any conversion. @throws HsmError `ERR_INVALID_CONFIG` */
export async function moveIntoVault(
  secret: Uint8Array,
  { place, sources, expected, onStored, leftovers, suspects = [] }: IdentityMove,
): Promise<void> {
  const identity = await NodeIdentity.decrypt(place, secret).catch((error: unknown) => {
    if (sources.length === 0 || detailOf(error)?.kind !== "secret-lost") throw error;
    return NodeIdentity.encrypt(place, secret, sources);
  });
  try {
    if (identity.key().publicKey.text !== expected)
      throw new HsmError(
        "ERR_INVALID_CONFIG",
        `nothing was changed, because the identity in ${place.dataDir} or ${sources[0] ?? place.copy} is not the one that cluster.toml lists for this node: check that this is the node's own data directory`,
      );
    await identity.restore(sources.length > 0);
    await identity.saveCopy();
    // A killed process may have left one of these files under a name that is not on disk yet.
    for (const directory of new Set([place.copy, ...place.plainFiles].map((one) => dirname(one))))
      await syncDirectory(directory);
    await onStored();
    const eraseIf = async (path: string, isDue: (bytes: Buffer) => boolean): Promise<void> => {
      const bytes = await readOrEmpty(path).catch(() => undefined);
      const isErased = bytes && !place.plainFiles.includes(path) && isDue(bytes);
      bytes?.fill(0);
      if (isErased) await eraseFile(path);
    };
    // Another service may use a copy of the TLS key. The last of `leftovers` marks the move as unfinished, so these go first.
    for (const path of suspects.filter((one) => !leftovers.includes(one)))
      await eraseIf(path, (bytes) => identity.has(bytes, "no TLS key"));
    // Another member may keep its own files under these names.
    for (const path of leftovers)
      await eraseIf(path, (bytes) => identity.has(bytes) || isBlank(bytes));
    // An erased file may have been a link to one of the plain files.
    await identity.restore();
  } finally {
    identity.erase();
  }
}
