/** @module What a signer remembers across reboots, and the lock that keeps its service and a takeover apart. */
import { join } from "node:path";
import { HsmError, unlessRefused } from "../base/errors.js";
import { readIfPresent, writeFileDurably } from "../identity/secret-file.js";
import { tryLock } from "../base/native/kernel.js";
import { mkdir, open, rename } from "../base/process/files.js";
import { pollUntil } from "../base/util/waiting.js";
import { parseJson, validated } from "../base/validation/validate.js";
import {
  Equals,
  IsArray,
  IsBoolean,
  IsInt,
  IsOptional,
  IsString,
} from "../base/validation/validators.js";
import { signingSeconds } from "./control.js";
import { listsIn, type KeyList } from "./key-lists.js";

class Claim {
  @IsString() zone!: string;
  @IsInt() serial!: number;
}

class StoredState {
  @Equals(1) version!: 1;
  @IsBoolean() isActive!: boolean;
  @IsOptional() @IsInt() tookOverMs?: number;
  @IsArray() claims!: readonly unknown[];
  @IsArray() lists!: readonly unknown[];
}

export class State {
  /** This signer takes the zones that are added later. */
  isActive = false;
  /** When it last took over by itself. */
  tookOverMs: number | undefined;
  /** The zones that this signer has taken over, each with its first serial. */
  claims: Map<string, number> = new Map();
  /** The list that this signer has last written or applied. */
  lists: Map<string, KeyList> = new Map();
  readonly #file: string;
  #stored = "";

  private constructor(file: string) {
    this.#file = file;
  }

  /** A signer without a usable file is a standby. A damaged file is kept under another name. */
  static async read(directory: string, parity: number): Promise<State> {
    const state = new State(join(directory, "state.json"));
    const bytes = await readIfPresent(state.#file);
    if (bytes !== undefined && unlessRefused(() => state.#load(bytes, parity)) === undefined)
      await rename(state.#file, `${state.#file}.damaged-${Date.now()}`);
    return state;
  }

  #load(bytes: Buffer, parity: number): true {
    const stored = validated(StoredState, parseJson(bytes), "ERR_INVALID_MESSAGE");
    const claims = stored.claims.map((one) => validated(Claim, one, "ERR_INVALID_MESSAGE"));
    this.lists = listsIn(stored.lists);
    this.#stored = bytes.toString();
    // This machine is a clone of the other signer.
    if (claims.some(({ serial }) => serial % 2 !== parity)) return true;
    this.claims = new Map(claims.map(({ zone, serial }) => [zone, serial]));
    this.isActive = stored.isActive;
    this.tookOverMs = stored.tookOverMs;
    return true;
  }

  async save(): Promise<void> {
    const text = JSON.stringify({
      version: 1,
      isActive: this.isActive,
      tookOverMs: this.tookOverMs,
      claims: Array.from(this.claims, ([zone, serial]) => ({ zone, serial })),
      lists: [...this.lists.values()],
    });
    if (text !== this.#stored) await writeFileDurably(this.#file, text);
    this.#stored = text;
  }
}

/** Locks the directory itself, which works on a full disk. @throws HsmError `ERR_CONFLICT` */
export async function withLock<T>(directory: string, action: () => Promise<T>): Promise<T> {
  await mkdir(directory, { recursive: true, mode: 0o750 });
  const handle = await open(directory, "r");
  try {
    const polling = { everyMs: 50, limitMs: 1000 * signingSeconds };
    if (!(await pollUntil(() => tryLock(handle.fd, "exclusive"), polling)))
      throw new HsmError("ERR_CONFLICT", `another thsm knot command still holds ${directory}`);
    return await action();
  } finally {
    await handle.close();
  }
}
