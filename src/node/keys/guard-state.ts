/**
 * @module The guards and vetoes on a node's own disk. They outrank THSM_KEY, and neither `--accept-history` nor a recovery
 * of the streams changes them.
 */
import { mkdir } from "node:fs/promises";
import { join } from "node:path";
import { parseStatement, statementId } from "../../keys/ceremony/statement-text.js";
import type { GuardStatement } from "../../keys/ceremony/statement.js";
import { validated } from "../../base/validation/validate.js";
import { IsArray, IsBoolean, IsString, Matches } from "../../base/validation/validators.js";
import { locateMailbox } from "../../identity/approvals/mailbox.js";
import { KeyFiles } from "./key-files.js";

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

/** Stored beside the guard's file. Its loss only makes the node ask again. */
class MoveFile {
  /** `id dealing expiry`: the administrator has approved this guard, and so one move of that dealing. Or empty. */
  @Matches(/^([0-9a-f]{64} [0-9a-f]{64} \d{1,15})?$/) readonly approved!: string;
}

interface StoredGuard extends Readonly<StateFile> {
  readonly guard: { readonly id: string; readonly statement: GuardStatement } | undefined;
}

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
  readonly files: KeyFiles<StoredGuard>;
  readonly #moves: KeyFiles<MoveFile>;
  readonly #movesFolder: string;

  private constructor(
    files: KeyFiles<StoredGuard>,
    moves: KeyFiles<MoveFile>,
    movesFolder: string,
  ) {
    this.files = files;
    this.#moves = moves;
    this.#movesFolder = movesFolder;
  }

  /** Changes no file. */
  static async read(dataDir: string): Promise<GuardState> {
    const folder = join(dataDir, "moves");
    const moves = await KeyFiles.read(folder, (plain) => validated(MoveFile, plain, "ERR_JOURNAL"));
    return new GuardState(
      await KeyFiles.read(locateMailbox(dataDir, "guard"), parseState),
      moves,
      folder,
    );
  }

  approvedMove(key: string): string {
    return this.#moves.states.get(key)?.approved ?? "";
  }

  /** Resolves when the change is on disk. */
  async setApprovedMove(key: string, approved: string): Promise<void> {
    if (approved === this.approvedMove(key)) return;
    await mkdir(this.#movesFolder, { recursive: true, mode: 0o700 });
    await this.#moves.write(key, JSON.stringify({ approved }), { approved });
  }

  get keys(): string[] {
    return [...this.files.states.keys()];
  }

  has(key: string): boolean {
    return this.files.states.has(key);
  }

  of(key: string): StoredGuard {
    return this.files.states.get(key) ?? none;
  }

  /** Resolves when the change is on disk. */
  async update(key: string, change: Partial<StateFile>): Promise<void> {
    const { guard: _guard, ...before } = this.of(key);
    const next = { ...before, ...change };
    const content = JSON.stringify(next);
    if (content === JSON.stringify(before)) return;
    await this.files.write(key, content, { ...next, guard: parseStoredGuard(next.text) });
  }
}

function parseStoredGuard(text: string): StoredGuard["guard"] {
  const statement = text === "" ? undefined : parseStatement(text);
  return statement?.action === "guard" ? { id: statementId(text), statement } : undefined;
}

function parseState(plain: unknown): StoredGuard {
  const file = validated(StateFile, plain, "ERR_JOURNAL");
  return Object.assign(file, { guard: parseStoredGuard(file.text) });
}
