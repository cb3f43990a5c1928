/** @module What `thsm node seal` needs of the vault. The node's own program has none of it. */
import { join } from "node:path";
import { HsmError } from "../../errors.js";
import { lockDirectory } from "../../identity/process-lock.js";
import { mkdir } from "../../process/files.js";
import { SecretFile, type SealProtection } from "./node-secret.js";
import type { Fetch, Seal } from "./sealing-key.js";
import { convert, settleConversion, type OnProgress } from "./conversion.js";
import { KeyStore } from "./key-store.js";
import { Vault } from "./vault.js";

/** Holds a node's present secret for `thsm node seal`. */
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

  /** Call `unlock` first. Without `protection`, the new secret is not sealed. @throws HsmError `ERR_CONFLICT` if the node runs */
  async run(
    protection: SealProtection | undefined,
    onProgress: OnProgress = () => undefined,
  ): Promise<void> {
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
      await convert(dataDir, this.#secret, protection, onProgress).catch(async (error: unknown) => {
        // On a full disk, the new files would keep the node from starting.
        const left = await SecretFile.read(dataDir);
        if (left?.isNext !== true) await settleConversion(dataDir, left);
        throw error;
      });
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
