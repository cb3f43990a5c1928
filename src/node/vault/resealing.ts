/** @module What `thsm node seal` and `thsm node move-identity` need of the vault. The node's own program has none of it. */
import { join } from "node:path";
import { HsmError } from "../../base/errors.js";
import { lockDirectory } from "../../identity/process-lock.js";
import { mkdir } from "../../base/process/files.js";
import { identityLost, NodeIdentity, renewCopy, type IdentityPlace } from "./node-identity.js";
import { SecretFile, secretName, type SealProtection } from "./node-secret.js";
import type { Fetch, Seal } from "./sealing-key.js";
import { convert, settleConversion, type OnProgress } from "./conversion.js";
import { moveIntoVault, type IdentityMove } from "./identity-move.js";
import { KeyStore } from "./key-store.js";
import { Vault } from "./vault.js";

/** Holds a node's present secret for those commands. */
export class Conversion {
  readonly #dataDir: string;
  readonly #file: SecretFile | undefined;
  #secret: Uint8Array | undefined;

  private constructor(dataDir: string, file: SecretFile | undefined) {
    this.#dataDir = dataDir;
    this.#file = file;
  }

  /** Changes nothing. @throws as `SecretFile.read` */
  static async open(dataDir: string): Promise<Conversion> {
    return new Conversion(dataDir, await SecretFile.read(dataDir));
  }

  /** As `open`, but a node that has neither a secret nor a share gets a secret. */
  static async create(dataDir: string): Promise<Conversion> {
    await mkdir(dataDir, { recursive: true, mode: 0o700 });
    const release = await lockDirectory(dataDir);
    await KeyStore.open(dataDir).finally(release);
    return await Conversion.open(dataDir);
  }

  /** Undefined if the present secret is not sealed. */
  get seal(): Seal | undefined {
    return this.#file?.seal;
  }

  /** Opens the present secret. @throws as `SecretFile.unseal` and `SecretFile.open` */
  async unlock(by: { readonly fetch: Fetch } | { readonly recoveryCode: string }): Promise<void> {
    const secret = "fetch" in by ? await this.#file?.unseal(by.fetch) : this.#file?.open(by);
    this.#secret?.fill(0);
    this.#secret = secret;
  }

  /** The shares under the unlocked secret. It works until `erase`. */
  async inspect(): Promise<Vault> {
    return new Vault(await KeyStore.inspect(this.#dataDir, () => this.#secret));
  }

  /** Call `unlock` first. @throws as `NodeIdentity.decrypt` */
  async requireIdentity(place: IdentityPlace): Promise<void> {
    (await NodeIdentity.decrypt(place, this.#requireSecret())).erase();
  }

  /**
   * Call `unlock` first. Without `protection`, the new secret is not sealed. `identity` is given if the vault has it.
   * @throws HsmError `ERR_CONFLICT` if the node runs
   */
  async run(
    protection: SealProtection | undefined,
    onProgress: OnProgress = () => undefined,
    identity?: IdentityPlace,
  ): Promise<void> {
    const dataDir = this.#dataDir;
    await this.#whileLocked(async () => {
      // Only the vault's own copy moves to the new secret, so that copy must be intact.
      const held = identity && (await NodeIdentity.decrypt(identity, this.#requireSecret()));
      await held?.restore().finally(() => held.erase());
      await convert(dataDir, this.#secret, protection, onProgress).catch(async (error: unknown) => {
        // On a full disk, the new files would keep the node from starting.
        const left = await SecretFile.read(dataDir);
        if (left?.isNext !== true) await settleConversion(dataDir, left);
        throw error;
      });
      // The conversion has taken effect. The node tries again when it starts, and logs a failure.
      if (identity) await renewCopy(identity).catch(() => undefined);
    });
  }

  /** Call `unlock` first. @throws as `run` and `moveIntoVault` */
  async moveIdentity(move: IdentityMove): Promise<void> {
    const secret = this.#requireSecret();
    await this.#whileLocked(() => moveIntoVault(secret, move));
  }

  #requireSecret(): Uint8Array {
    if (this.#secret !== undefined) return this.#secret;
    throw identityLost(`${join(this.#dataDir, secretName)} is missing`);
  }

  async #whileLocked(action: () => Promise<void>): Promise<void> {
    const dataDir = this.#dataDir;
    await mkdir(join(dataDir, "keys"), { recursive: true, mode: 0o700 });
    const release = await lockDirectory(dataDir);
    try {
      const file = await SecretFile.read(dataDir);
      if (file?.hash !== this.#file?.hash || (file !== undefined && this.#secret === undefined))
        throw new HsmError(
          "ERR_CONFLICT",
          "the node's secret has changed meanwhile: repeat this command",
        );
      await settleConversion(dataDir, file);
      await action();
    } finally {
      await release();
    }
  }

  erase(): void {
    this.#file?.erase();
    this.#secret?.fill(0);
    this.#secret = undefined;
  }
}
