/**
 * @module Notices that a file which protects the shares was lost or reverted, even if NATS hides what the file recorded.
 * Each such file has a count that only grows, and the inventory keeps the last one. It is written after those files, so
 * a crash can only leave it behind.
 */
import { join } from "node:path";
import { readIfPresent, writeSecretFile } from "../../identity/secret-file.js";
import { parseIfValid } from "../../base/validation/validate.js";
import { IsArray, IsString, Matches } from "../../base/validation/validators.js";
import { confirmCommand } from "../../identity/approvals/requests.js";

class InventoryFile {
  /** `name count`. The names are `roster`, `active`, `guards/KEY` and `erasures/KEY`. */
  @IsArray() @Matches(/^\S+ \d{1,15}$/, { each: true }) readonly counts: string[] = [];
  /** Names whose count has fallen, and `rollback-N` if the node had published message N before its files were reverted. */
  @IsArray() @IsString({ each: true }) readonly lost: string[] = [];
}

const mostNamed = 3;

export class Inventory {
  /** What the administrator has not confirmed yet. */
  lost: readonly string[];
  readonly damage: string | undefined;
  readonly #path: string;
  #counts: readonly string[];

  private constructor(path: string, file: InventoryFile | undefined) {
    this.#path = path;
    ({ lost: this.lost, counts: this.#counts } = file ?? new InventoryFile());
    if (file === undefined)
      this.damage = `${path} was damaged, so a lost guard or veto could go unnoticed`;
  }

  /** Changes no file. */
  static async read(dataDir: string): Promise<Inventory> {
    const path = join(dataDir, "inventory");
    const bytes = (await readIfPresent(path)) ?? Buffer.from("{}");
    return new Inventory(path, parseIfValid(InventoryFile, bytes));
  }

  get counts(): [name: string, count: number][] {
    return this.#counts.map((line) => [line.split(" ")[0] ?? "", Number(line.split(" ")[1])]);
  }

  /** Why the node erases and deals nothing. Undefined if it may. */
  get refusal(): string | undefined {
    if (this.lost.length === 0) return undefined;
    const more = this.lost.length > mostNamed ? ` and ${this.lost.length - mostNamed} more` : "";
    const what = this.isReverted
      ? "this node's data is older than its messages"
      : `this node has lost its record of ${this.lost.slice(0, mostNamed).join(", ")}${more}`;
    return `${what}: its administrator must run ${confirmCommand}`;
  }

  get isReverted(): boolean {
    return this.lost.some(isRollback);
  }

  get locksAll(): boolean {
    return this.isReverted || this.lost.includes("roster");
  }

  /** Whether the node must not sign with this key. */
  locks(key: string): boolean {
    return this.locksAll || this.lost.some((name) => name.endsWith(key));
  }

  /** Resolves when the losses are on disk. A rollback replaces an earlier one. */
  async addLosses(names: readonly string[]): Promise<void> {
    const kept = this.lost.filter((name) => !(isRollback(name) && names.some(isRollback)));
    await this.#write(this.#counts, [...new Set([...kept, ...names])]);
  }

  /** `isConfirmed` ends all losses. */
  async save(counts: ReadonlyMap<string, number>, isConfirmed: boolean = false): Promise<void> {
    const lines = [...counts].map(([name, count]) => `${name} ${count}`);
    await this.#write(lines, isConfirmed ? [] : this.lost);
  }

  async #write(counts: readonly string[], lost: readonly string[]): Promise<void> {
    const text = JSON.stringify({ counts, lost });
    if (text === JSON.stringify({ counts: this.#counts, lost: this.lost })) return;
    await writeSecretFile(this.#path, text);
    this.#counts = counts;
    this.lost = lost;
  }
}

function isRollback(name: string): boolean {
  return name.startsWith("rollback-");
}
