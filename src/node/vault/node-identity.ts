/**
 * @module The node's identity key, login and TLS key, encrypted together under the node's secret like a share.
 * A second copy lies beside node.toml, so that only the loss of the secret loses them.
 * The login and the TLS key also exist as plain files, because a node that cannot unseal must be able to report that.
 */
import { dirname, join } from "node:path";
import { detailOf, HsmError, withDetail } from "../../base/errors.js";
import { parseIdentityFile } from "../../identity/identity-file.js";
import type { IdentityKey } from "../../identity/identity-key.js";
import {
  isMissingSecret,
  readSecretFile,
  syncDirectory,
  writeSecretFile,
} from "../../identity/secret-file.js";
import { joinSecrets } from "../../base/native/secrets.js";
import { mkdir } from "../../base/process/files.js";
import { identityName } from "./conversion.js";
import { nextSuffix, SecretFile, secretName } from "./node-secret.js";
import { canFetch } from "./sealing-key.js";
import { encryptShareFile, openShareFile, type ShareBinding } from "./share-file.js";

export interface IdentityPlace {
  readonly dataDir: string;
  /** The second encrypted copy. */
  readonly copy: string;
  /** The plain files: the login, and the TLS key if there is one. */
  readonly plainFiles: readonly string[];
}

/** No key id has this form. */
const binding: ShareBinding = { key: identityName, epoch: 0, party: 0, proposal: "" };

/** The content of identity.json, followed by that of the plain files. A zero byte separates them. */
export class NodeIdentity {
  readonly #place: IdentityPlace;
  readonly #content: Buffer;
  readonly #encrypted: Uint8Array;

  private constructor(place: IdentityPlace, content: Uint8Array, encrypted: Uint8Array) {
    this.#place = place;
    this.#content = Buffer.from(content.buffer, content.byteOffset, content.length);
    this.#encrypted = encrypted;
  }

  /** `files` are identity.json and the sources of the plain files. Writes nothing. @throws HsmError `ERR_INVALID_CONFIG` */
  static async encrypt(
    place: IdentityPlace,
    secret: Uint8Array,
    files: readonly string[],
  ): Promise<NodeIdentity> {
    const parts: Uint8Array[] = [];
    try {
      for (const file of files) {
        const bytes = await readSecretFile(file);
        parts.push(bytes, Uint8Array.of(0));
        if (bytes.length === 0 || bytes.includes(0))
          throw new HsmError("ERR_INVALID_CONFIG", `${file} is damaged: restore it`);
      }
      const content = joinSecrets(parts.slice(0, -1));
      return new NodeIdentity(place, content, encryptShareFile(secret, binding, content));
    } finally {
      for (const part of parts) part.fill(0);
    }
  }

  /** Changes nothing. @throws HsmError `ERR_INVALID_CONFIG` if no copy opens, `ERR_UNTRUSTED_FILE` */
  static async decrypt(place: IdentityPlace, secret: Uint8Array): Promise<NodeIdentity> {
    const own = ownFile(place);
    const failures: unknown[] = [];
    for (const path of [own, own + nextSuffix, place.copy]) {
      const file = await readSecretFile(path).catch((error: unknown) => {
        if (!isMissingSecret(error)) failures.push(error);
      });
      const content = file && opened(secret, file);
      if (file && content) return new NodeIdentity(place, content, file);
    }
    if (failures.length > 0) throw failures[0];
    const secretFile = join(place.dataDir, secretName);
    throw identityLost(`${secretFile} opens neither ${own} nor ${place.copy}`);
  }

  /** Undefined if `unseals` allows no attempt on a sealed secret. @throws as `decrypt` and `SecretFile.unseal` */
  static open(place: IdentityPlace, unseals: "always"): Promise<NodeIdentity>;
  static open(
    place: IdentityPlace,
    unseals: "if-possible" | "never",
  ): Promise<NodeIdentity | undefined>;
  static async open(
    place: IdentityPlace,
    unseals: "always" | "if-possible" | "never",
  ): Promise<NodeIdentity | undefined> {
    const file = await SecretFile.read(place.dataDir).catch((error: unknown) => {
      throw asIdentityLoss(error);
    });
    if (file === undefined) throw identityLost(`${join(place.dataDir, secretName)} is missing`);
    const { seal } = file;
    if (seal && unseals !== "always" && (unseals === "never" || !canFetch(seal))) return undefined;
    const secret = await file.unseal();
    file.erase();
    return await NodeIdentity.decrypt(place, secret).finally(() => secret.fill(0));
  }

  /** @throws HsmError `ERR_INVALID_CONFIG` */
  key(): IdentityKey {
    const [json = new Uint8Array()] = this.#parts();
    return parseIdentityFile(ownFile(this.#place), json).openUnprotected();
  }

  /** Whether these bytes are those of one of its three files. */
  has(bytes: Uint8Array, but?: "no TLS key"): boolean {
    return this.#parts()
      .slice(0, but ? 2 : 3)
      .some((part) => part.equals(bytes));
  }

  /**
   * Writes what is missing or damaged in the data directory, and returns those paths. The caller holds the lock.
   * Without `replaces`, a plain file with other content stays, because its administrator may have replaced it.
   */
  async restore(replaces: boolean = false): Promise<string[]> {
    const own = ownFile(this.#place);
    if ((await mkdir(dirname(own), { recursive: true, mode: 0o700 })) !== undefined)
      await syncDirectory(this.#place.dataDir);
    const written = await this.#write(own);
    for (const [i, path] of this.#place.plainFiles.entries()) {
      const part = this.#parts()[i + 1];
      const held = await readOrEmpty(path);
      const isCut = part && held.length < part.length && held.equals(part.subarray(0, held.length));
      const isLost = replaces ? !this.has(held) : isCut === true || isBlank(held);
      held.fill(0);
      if (part === undefined || !isLost) continue;
      await writeSecretFile(path, part);
      written.push(path);
    }
    return written;
  }

  async saveCopy(): Promise<void> {
    await this.#write(this.#place.copy);
  }

  erase(): void {
    this.#content.fill(0);
  }

  async #write(path: string): Promise<string[]> {
    const held = await readSecretFile(path).catch(() => undefined);
    if (held?.equals(this.#encrypted) === true) return [];
    await writeSecretFile(path, this.#encrypted);
    return [path];
  }

  #parts(): Buffer[] {
    const parts: Buffer[] = [];
    for (let start = 0; start < this.#content.length;) {
      const end = this.#content.indexOf(0, start);
      parts.push(this.#content.subarray(start, end < 0 ? undefined : end));
      start = end < 0 ? Infinity : end + 1;
    }
    return parts;
  }
}

/** The error of a node without a usable secret, which has lost its identity together with its shares. */
export function identityLost(fault: string): HsmError {
  const text = `${fault}, so this node has no identity. If its data directory is not mounted, or a file was moved, put it back. If the secret is lost, replace the node (docs/operate/members.md, “Replace a node”)`;
  return withDetail(new HsmError("ERR_INVALID_CONFIG", text), { kind: "secret-lost", fault });
}

/** Replaces the advice for a lost secret, which suits only a node whose identity is a plain file. */
export function asIdentityLoss(error: unknown): unknown {
  const detail = detailOf(error);
  return detail?.kind === "secret-lost" ? identityLost(detail.fault) : error;
}

/** Call this after a conversion, which has made the second copy useless. */
export async function renewCopy(place: IdentityPlace): Promise<void> {
  await writeSecretFile(place.copy, await readSecretFile(ownFile(place)));
}

/** An interrupted erasure, or a power cut, leaves such a file. */
export function isBlank(bytes: Uint8Array): boolean {
  return bytes.every((byte) => byte === 0);
}

function ownFile({ dataDir }: IdentityPlace): string {
  return join(dataDir, "keys", identityName);
}

function opened(secret: Uint8Array, file: Uint8Array): Uint8Array | undefined {
  try {
    return openShareFile(secret, binding, file);
  } catch {
    return undefined;
  }
}

export async function readOrEmpty(path: string): Promise<Buffer> {
  return await readSecretFile(path).catch((error: unknown) => {
    if (isMissingSecret(error)) return Buffer.alloc(0);
    throw error;
  });
}
