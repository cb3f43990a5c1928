/**
 * @module The guards and vetoes on a node's own disk. They outrank THSM_KEY, and neither `--accept-history` nor a recovery
 * of the streams changes them.
 */
import { readdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import { parseStatement, statementId } from "../../ceremony/statement-text.js";
import type { GuardStatement } from "../../ceremony/statement.js";
import { HsmError } from "../../errors.js";
import { guardsFolder } from "../../identity/guard-console.js";
import { isMissing, writeSecretFile } from "../../identity/secret-file.js";
import { parseJson, validated } from "../../validation/validate.js";
import { IsArray, IsBoolean, IsString, Matches } from "../../validation/validators.js";

const hex64 = /^[0-9a-f]{64}$/;

class StateFile {
  /** No share of the key signs without a guard. */
  @IsBoolean() readonly needsGuard!: boolean;
  /** The guard's text, or empty. */
  @IsString() readonly text!: string;
  /** Ids of all guards that the node has stored. */
  @IsArray() @Matches(hex64, { each: true }) readonly bound!: string[];
  /** Ids of vetoed statements, and the guard ids that were replaced while the node had no share. */
  @IsArray() @Matches(hex64, { each: true }) readonly closed!: string[];
  /** Dealings that were restored from a backup. Their shares stay locked until the administrator approves a guard. */
  @IsArray() @Matches(hex64, { each: true }) readonly restored!: string[];
  /** `id milliseconds` for each guard that the node is waiting to accept. */
  @IsArray() @Matches(/^[0-9a-f]{64} \d{1,15}$/, { each: true }) readonly waited!: string[];
}

export interface StoredGuard extends Readonly<StateFile> {
  readonly guard: { readonly id: string; readonly statement: GuardStatement } | undefined;
}

const stateFile = /^([0-9a-f]{32})\.state$/;
const none: StoredGuard = {
  needsGuard: false,
  text: "",
  bound: [],
  closed: [],
  restored: [],
  waited: [],
  guard: undefined,
};

/** Updates of one key must not overlap. */
export class GuardState {
  readonly #directory: string;
  readonly #keys = new Map<string, StoredGuard>();

  private constructor(directory: string) {
    this.#directory = directory;
  }

  /** Changes no file. @throws HsmError `ERR_JOURNAL` for a damaged one */
  static async read(dataDir: string): Promise<GuardState> {
    const state = new GuardState(join(dataDir, guardsFolder));
    const names = await readdir(state.#directory).catch((error: unknown) => {
      if (isMissing(error)) return [];
      throw error;
    });
    for (const name of names) {
      const [, key] = stateFile.exec(name) ?? [];
      if (key !== undefined) state.#keys.set(key, await readState(join(state.#directory, name)));
    }
    return state;
  }

  get keys(): string[] {
    return [...this.#keys.keys()];
  }

  has(key: string): boolean {
    return this.#keys.has(key);
  }

  of(key: string): StoredGuard {
    return this.#keys.get(key) ?? none;
  }

  /** Resolves when the change is on disk. */
  async update(key: string, change: Partial<StateFile>): Promise<void> {
    const { guard: _guard, ...before } = this.of(key);
    const next = { ...before, ...change };
    const content = JSON.stringify(next);
    if (content === JSON.stringify(before)) return;
    await writeSecretFile(join(this.#directory, `${key}.state`), content);
    this.#keys.set(key, { ...next, guard: guardIn(next.text) });
  }
}

function guardIn(text: string): StoredGuard["guard"] {
  const statement = text === "" ? undefined : parseStatement(text);
  return statement?.action === "guard" ? { id: statementId(text), statement } : undefined;
}

async function readState(path: string): Promise<StoredGuard> {
  const bytes = await readFile(path);
  try {
    const file = validated(StateFile, parseJson(bytes), "ERR_JOURNAL");
    return Object.assign(file, { guard: guardIn(file.text) });
  } catch (cause) {
    const text = `${path} is damaged: remove it, start the node, and approve the key's guard again with thsm node approve`;
    throw new HsmError("ERR_JOURNAL", text, { cause });
  }
}
