/**
 * @module Exchanges files with the custodians: writes a restore request to a directory, and polls it for their
 * answers. People carry the files, so custodians need no access to NATS.
 */
import { mkdir, readdir, rm, stat } from "node:fs/promises";
import { join, resolve } from "node:path";
import {
  readAnswer,
  requestFingerprint,
  requestText,
  type RestoreAnswer,
} from "../../custodians/restore-request.js";
import { readSavedFile } from "../../custodians/saved-file.js";
import { describeError, HsmError, reasonOf } from "../../errors.js";
import { writeFileDurably } from "../../identity/secret-file.js";
import type { SignedMessage } from "../../streams/envelope.js";
import type { RestoreOptions } from "../api.js";
import type { Bus } from "../bus.js";
import type { OpenedBackup } from "../redeal/plan.js";
import type { Redealer } from "../dealer/redealer.js";

/** The request to restore one key. */
export interface CustodianRequest {
  readonly key: string;
  readonly message: SignedMessage;
  readonly backup: OpenedBackup;
}

/** A backup part that has been verified. */
export interface TakenPart {
  /** The hash of the request that it answers. */
  readonly requestHash: string;
  /** The custodian's name, public keys, and signature. */
  readonly name: string;
  readonly custodian: string;
  readonly signature: string;
}

const pollMs = 500;

export class Exchange {
  readonly #options: Pick<RestoreOptions, "onRequest" | "onRemark">;
  readonly #directory: string;
  readonly #redealer: Redealer;
  readonly #asked = new Map<string, CustodianRequest>();
  /** The path, size and time of each file that was read. A file that was still being copied is read again. */
  readonly #seen = new Set<string>();
  /** The accepted parts, as `request custodian`. */
  readonly #taken = new Set<string>();
  #request: string | undefined;
  #polledMs = -Infinity;
  #isUnreadable = false;

  constructor(
    { exchange, ...options }: Pick<RestoreOptions, "exchange" | "onRequest" | "onRemark">,
    redealer: Redealer,
  ) {
    this.#options = options;
    this.#directory = resolve(exchange);
    this.#redealer = redealer;
  }

  /** @throws HsmError `ERR_INVALID_ARGUMENT` when the request cannot be written */
  async ask(requests: readonly CustodianRequest[]): Promise<void> {
    for (const one of requests) this.#asked.set(one.message.hash, one);
    const fingerprint = requestFingerprint(requests.map(({ message }) => message.hash));
    const file = join(this.#directory, `restore-${fingerprint.slice(0, 4)}.request`);
    const restores = requests.map((one) => ({ ...one, backup: one.backup.bytes }));
    const content = Buffer.from(requestText(restores), "utf8");
    try {
      await mkdir(this.#directory, { recursive: true });
      await writeFileDurably(file, content, 0o644);
    } catch (cause) {
      const text = `cannot write the request ${file}: ${reasonOf(cause)}`;
      throw new HsmError("ERR_INVALID_ARGUMENT", text, { cause });
    }
    this.#request = file;
    this.#options.onRequest?.({ file, content, fingerprint });
  }

  /** Returns the valid parts that have arrived since the last call. */
  async look(signal: AbortSignal): Promise<TakenPart[]> {
    if (performance.now() < this.#polledMs + pollMs) return [];
    this.#polledMs = performance.now();
    if (!this.#redealer.isAlive) {
      const text =
        "the dealer process has exited, so the custodians' answers can no longer be decrypted: start the restore again";
      throw new HsmError("ERR_KEY_ABANDONED", text);
    }
    const taken: TakenPart[] = [];
    for (const name of await this.#list()) {
      if (!name.endsWith(".answer")) continue;
      const answer = await this.#read(join(this.#directory, name));
      if (answer !== undefined) taken.push(...(await this.#take(answer, signal)));
    }
    return taken;
  }

  /** Tolerates a missing directory, which may be on a USB stick that is with a custodian. */
  async #list(): Promise<string[]> {
    try {
      const names = await readdir(this.#directory);
      this.#isUnreadable = false;
      return names;
    } catch {
      if (!this.#isUnreadable) {
        this.#options.onRemark?.(
          `cannot read ${this.#directory}: make it available again and put the answers there`,
        );
      }
      this.#isUnreadable = true;
      return [];
    }
  }

  /** Removes the request, so that no custodian answers it in vain. */
  async end(): Promise<void> {
    if (this.#request !== undefined) await rm(this.#request, { force: true });
    this.#request = undefined;
  }

  async #read(path: string): Promise<RestoreAnswer | undefined> {
    try {
      const { size, mtimeMs } = await stat(path);
      const state = `${path} ${size} ${mtimeMs}`;
      if (this.#seen.has(state)) return undefined;
      this.#seen.add(state);
      return readAnswer(await readSavedFile(path, "answer"));
    } catch {
      // Show neither the file's name nor the error: an attacker could craft both to mislead the operator.
      this.#refuse("a file that is damaged or is not an answer");
      return undefined;
    }
  }

  async #take({ custodian, key, parts }: RestoreAnswer, signal: AbortSignal): Promise<TakenPart[]> {
    const taken: TakenPart[] = [];
    for (const given of parts) {
      const { wish: requestHash, signature } = given;
      const asked = this.#asked.get(requestHash);
      const name = `${requestHash} ${key}`;
      if (asked === undefined) {
        this.#refuse(`the answer of ${custodian}: it belongs to a different request`);
        break;
      }
      if (this.#taken.has(name)) continue;
      const { file, bytes } = asked.backup;
      const index = file.custodianKeys.indexOf(key);
      try {
        if (index < 0) {
          const text = `the backup has no part for this key of custodian ${custodian}`;
          throw new HsmError("ERR_UNKNOWN_SENDER", text);
        }
        await this.#redealer.takePart(asked.key, key, given, bytes, signal);
      } catch (error) {
        if (signal.aborted || !this.#redealer.isAlive) throw error;
        this.#refuse(`the answer of ${custodian}: ${describeError(error)}`);
        continue;
      }
      this.#taken.add(name);
      taken.push({
        requestHash,
        name: file.custodians[index] ?? custodian,
        custodian: key,
        signature,
      });
    }
    return taken;
  }

  #refuse(what: string): void {
    this.#options.onRemark?.(`ignored ${what}`);
  }
}

/** Names the nodes to start before the custodians' parts are used. Undefined if enough nodes are up. */
export function absenceOf(
  { health }: Pick<Bus, "health">,
  nodes: readonly string[],
  minimum: number = nodes.length,
): string | undefined {
  const down = nodes.filter((node) => !health.isAlive(node));
  return nodes.length - down.length >= minimum
    ? undefined
    : `waiting for ${down.join(", ")}: start the nodes that are down`;
}
