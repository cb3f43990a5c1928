/**
 * @module `thsm node seal`: gives a node a new secret, and chooses what protects it. Root handles the TPM and the unit. It uses
 * the node's files, and runs the node's command, only as the node's user.
 */
import { timingSafeEqual } from "node:crypto";
import { dirname, join } from "node:path";
import { statfs } from "node:fs/promises";
import { isUtf8 } from "node:buffer";
import { listNodeShares } from "../../health/jobs/node-shares.js";
import { runJob } from "../../health/jobs/run-job.js";
import { HsmError } from "../../base/errors.js";
import { readCluster } from "../../identity/cluster.js";
import { newRecoveryCode } from "../../identity/recovery-code.js";
import {
  asIdentityLoss,
  checkListedShares,
  checkStateFiles,
  Conversion,
  fetchSealingKey,
  hasCredential,
  identityPlaceOf,
  readNodeConfig,
  type NodeConfig,
  type Seal,
} from "../../node/index.js";
import { userFor } from "../../base/process/service-user.js";
import { asOwner, type Owner } from "../../base/process/users.js";
import { statOf } from "../../base/process/trust.js";
import { withPassphraseFile, type SavePassphrase } from "../../identity/passphrase-file.js";
import { moveIdentity } from "./move-identity.js";
import { NodeUnit } from "./node-unit.js";
import { decryptCredential, provideCredential } from "./tpm-credential.js";

export interface SealSteps {
  /** Resolves when the code is safe. The node is unchanged until then. */
  readonly keepCode: (recoveryCode: string) => Promise<void>;
  readonly onProgress: (done: number, all: number) => void;
}

/** The type that statfs reports. */
const tmpfs = 0x01021994;

export class NodeSealer {
  readonly node: string;
  readonly unit: NodeUnit | undefined;
  readonly #configFile: string;
  readonly #config: NodeConfig;
  readonly #user: Owner;
  readonly #conversion: Conversion;
  #isRecovered = false;
  #lacksAllShares = false;

  private constructor(
    configFile: string,
    config: NodeConfig,
    user: Owner,
    conversion: Conversion,
    unit: NodeUnit | undefined,
  ) {
    this.node = config.name;
    this.unit = unit;
    this.#configFile = configFile;
    this.#config = config;
    this.#user = user;
    this.#conversion = conversion;
  }

  /** Changes nothing. The caller disposes of the result. @throws HsmError `ERR_INVALID_CONFIG`, `ERR_UNTRUSTED_FILE` */
  static async open(configFile: string): Promise<NodeSealer> {
    const config = await asOwner(userFor(configFile), () => readNodeConfig(configFile));
    const user = userFor(configFile, [join(config.dataDir, "secret")]);
    const conversion = await asOwner(user, () => Conversion.open(config.dataDir)).catch(
      (error: unknown) => {
        throw config.identityFile === undefined ? asIdentityLoss(error) : error;
      },
    );
    return new NodeSealer(configFile, config, user, conversion, await NodeUnit.of(configFile));
  }

  /** Undefined if the node's secret is not sealed. */
  get seal(): Seal | undefined {
    return this.#conversion.seal;
  }

  /** Whether sealing covers the node's identity key. */
  get hasIdentity(): boolean {
    return this.#identity !== undefined;
  }

  /** Opens the present secret with the recovery passphrase or, without one, as the node does. @throws HsmError */
  async unlock(recoveryCode?: string): Promise<void> {
    const fetch = (seal: Seal): Promise<Uint8Array> => this.#fetch(seal);
    await this.#conversion.unlock(recoveryCode === undefined ? { fetch } : { recoveryCode });
    this.#isRecovered = recoveryCode !== undefined;
    await this.#requireOwnSecret();
    const identity = this.#identity;
    if (identity) await asOwner(this.#user, () => this.#conversion.requireIdentity(identity));
  }

  /** Call `unlock` first. Returns as `convert`. @throws as `convert`, and HsmError `ERR_JOURNAL` if the node has lost its state */
  async moveIdentity(): Promise<boolean | undefined> {
    const { name, dataDir, cluster } = this.#config;
    const expected = await asOwner(this.#user, async () => {
      // A node that starts without its volume creates a secret in the mount point, where the identity would be lost.
      if (statOf(join(dataDir, "published")) === undefined || this.#lacksAllShares) {
        const text = `node ${name} has not served from ${dataDir}, or has none of its shares there: check that the directory is mounted, and wait until thsm status shows the node without a warning`;
        throw new HsmError("ERR_INVALID_CONFIG", text);
      }
      await checkStateFiles(dataDir);
      return (await readCluster(cluster)).find("node", name)?.identity.text ?? "";
    });
    const run = (): Promise<void> =>
      asOwner(this.#user, () => moveIdentity(this.#configFile, this.#conversion, expected));
    return await (this.unit?.whileStopped(run) ?? run().then(() => undefined));
  }

  /** As `unlock`, and checks that the next start of the service gets the same key. */
  async check(): Promise<void> {
    await this.unlock();
    if (!isCredential(this.seal) || this.unit?.passesCredential !== false) return;
    const text = `${this.unit.name} does not load the node's credential, so the node cannot start again: run thsm node seal`;
    throw new HsmError("ERR_INVALID_CONFIG", text);
  }

  /**
   * Call `unlock` first. Without `next`, the new secret is not sealed. Returns whether the service runs again, or undefined
   * if it was not started.
   * @throws HsmError `ERR_CONFLICT` if a node runs that systemd does not manage
   */
  async convert(
    next: Seal | undefined,
    { keepCode, onProgress }: SealSteps,
  ): Promise<boolean | undefined> {
    const { unit } = this;
    const usesTpm = isCredential(next) && !this.#isGiven;
    // A credential that has just opened the secret must stay, even if the TPM fails once.
    const isInUse = isCredential(this.seal) && !this.#isRecovered;
    if (usesTpm && !isInUse) await provideCredential(this.#requireUnit().credential);
    const protection = next && {
      ...next,
      sealingKey: await this.#stableKey(next),
      recoveryCode: newRecoveryCode(),
    };
    const run = async (): Promise<void> => {
      // After a crash at any point, the unit has the credential if either secret needs it.
      if (usesTpm) await unit?.passCredential();
      if ((next ?? this.seal) !== undefined)
        await asOwner(this.#user, () =>
          this.#conversion.run(protection, onProgress, this.#identity),
        );
      // A unit that loads a credential fails with the TPM, even if the node does not need it.
      if (!isCredential(next) && unit?.passesCredential === true) await unit.withholdCredential();
    };
    try {
      if (protection !== undefined) await keepCode(protection.recoveryCode);
      if (unit !== undefined) return await unit.whileStopped(run);
      await run();
      return undefined;
    } finally {
      protection?.sealingKey.fill(0);
    }
  }

  /**
   * Runs `convert` for a script. Any disk may turn out to be the node's, and keeps the blocks of a deleted file.
   * @throws HsmError `ERR_INVALID_ARGUMENT`, and as `withPassphraseFile`
   */
  async withCodeFile<T>(file: string, convert: (save: SavePassphrase) => Promise<T>): Promise<T> {
    const { type } = await statfs(dirname(file)).catch(() => ({ type: 0 }));
    if (type !== tmpfs || statOf(file)?.isFile() === false) {
      const text = `${file} must be a new file in memory, such as in /dev/shm, because the passphrase opens the node's shares`;
      throw new HsmError("ERR_INVALID_ARGUMENT", text);
    }
    // A conversion that fails after it has written the new secret still takes effect.
    const stamp = (): string =>
      ["secret", "secret.next"]
        .map((name) => statOf(join(this.#config.dataDir, name))?.ctimeMs)
        .join();
    const before = stamp();
    return await withPassphraseFile(file, this.#config.dataDir, convert, () => stamp() !== before);
  }

  /** Erases the node's secrets from memory. */
  [Symbol.dispose](): void {
    this.#conversion.erase();
  }

  /** Undefined if the node's identity is a plain file. */
  get #identity(): ReturnType<typeof identityPlaceOf> | undefined {
    const isInVault = this.#config.identityFile === undefined;
    return isInVault ? identityPlaceOf(this.#configFile, this.#config) : undefined;
  }

  /** Whether this process has received the credential, and no unit needs its own. */
  get #isGiven(): boolean {
    return this.unit === undefined && hasCredential();
  }

  /** The file may be a wrong or an older one. After a conversion with that, the right one would open nothing. */
  async #requireOwnSecret(): Promise<void> {
    const { dataDir, name: node, cluster: clusterFile } = this.#config;
    // A process that can return to root must not decode the node's snapshot.
    const listed = await runJob(this.#user, listNodeShares, { dataDir, node, clusterFile });
    const { verified, unverified, unusable, isLocked } = await asOwner(this.#user, async () =>
      checkListedShares(await this.#conversion.inspect(), listed),
    );
    this.#lacksAllShares = verified === 0 && unusable.length > 0;
    const damaged = unusable.find(({ cause }) => cause === "damaged");
    // A recovery must not depend on the key log.
    const isUnproven = verified === 0 && unverified > 0 && !isLocked && !this.#isRecovered;
    if (damaged === undefined && !isUnproven) return;
    const text =
      damaged === undefined
        ? "the node's key log lists none of its shares as active, so its secret cannot be tested: start the node, and repeat this command once it holds a key"
        : `the node's secret does not open all its shares (${damaged.text}): restore the right secret. If a share is damaged, move it away, and repair it as thsm status advises`;
    throw new HsmError("ERR_INVALID_KEY_SHARE", text);
  }

  async #stableKey(seal: Seal): Promise<Uint8Array> {
    const [key, again] = [await this.#fetch(seal), await this.#fetch(seal)];
    const fault = keyFault(seal, key, again);
    again.fill(0);
    if (fault === undefined) return key;
    key.fill(0);
    const text = `the command ${fault}: specify one that always fetches the same random key from elsewhere`;
    throw new HsmError("ERR_INVALID_ARGUMENT", text);
  }

  async #fetch(seal: Seal): Promise<Uint8Array> {
    if (seal.command !== undefined || this.#isGiven) return await fetchSealingKey(seal, this.#user);
    return await decryptCredential(this.#requireUnit().credential);
  }

  #requireUnit(): NodeUnit {
    if (this.unit !== undefined) return this.unit;
    const text =
      "a TPM credential needs root, and a node that systemd runs from /etc/thsm. Otherwise specify --command, or set CREDENTIALS_DIRECTORY (docs/operate/sealing.md)";
    throw new HsmError("ERR_INVALID_ARGUMENT", text);
  }
}

function isCredential(seal: Seal | undefined): boolean {
  return seal !== undefined && seal.command === undefined;
}

/** Why two results of the source cannot be a sealing key. */
function keyFault({ command }: Seal, key: Uint8Array, again: Uint8Array): string | undefined {
  if (key.length !== again.length || !timingSafeEqual(key, again))
    return "printed two different keys";
  // Random bytes are practically never UTF-8.
  if (command === undefined || !isUtf8(key)) return undefined;
  const text = Buffer.from(key).toString().trim();
  // For example, the page of a login proxy, which anybody can fetch.
  if (!/^[\w+/=\r\n-]+$/.test(text)) return "printed text that is neither hexadecimal nor base64";
  return command.includes(text)
    ? "contains the key, and the node's disk stores the command"
    : undefined;
}
