/** @module A folder with one small state file for each key that needs it. */
import { readFile, rm } from "node:fs/promises";
import { join } from "node:path";
import { unlessRefused } from "../../base/errors.js";
import { listIfPresent, syncDirectory, writeSecretFile } from "../../identity/secret-file.js";
import { parseJson } from "../../base/validation/validate.js";

const stateFile = /^([0-9a-f]{32})\.state$/;

/** Changes of one key must not overlap. */
export class KeyFiles<State> {
  readonly states: Map<string, State> = new Map<string, State>();
  /** The keys whose files could not be parsed. They have no state. */
  readonly damaged: string[] = [];
  /** How often this process has changed a file. */
  changes: number = 0;
  readonly #directory: string;
  readonly #parse: (plain: unknown) => State;

  private constructor(directory: string, parse: (plain: unknown) => State) {
    this.#directory = directory;
    this.#parse = parse;
  }

  /** Changes no file. `parse` throws an HsmError for a damaged one. */
  static async read<State>(
    directory: string,
    parse: (plain: unknown) => State,
  ): Promise<KeyFiles<State>> {
    const files = new KeyFiles<State>(directory, parse);
    const names = await listIfPresent(directory);
    for (const key of names.flatMap((name) => stateFile.exec(name)?.[1] ?? [])) {
      const bytes = await readFile(files.#pathOf(key));
      const state = unlessRefused(() => parse(parseJson(bytes)));
      if (state === undefined) files.damaged.push(key);
      else files.states.set(key, state);
    }
    return files;
  }

  /** The keys whose state a restart would not find. Changes no file. @throws what reading throws */
  async lostOnDisk(): Promise<string[]> {
    const known = [...this.states.keys()];
    const { states } = await KeyFiles.read(this.#directory, this.#parse);
    return known.filter((key) => this.states.has(key) && !states.has(key));
  }

  /** Resolves when `content` is on disk. */
  async write(key: string, content: string, state: State): Promise<void> {
    await writeSecretFile(this.#pathOf(key), content);
    this.states.set(key, state);
    this.changes++;
  }

  async remove(key: string): Promise<void> {
    await rm(this.#pathOf(key), { force: true });
    this.states.delete(key);
    this.changes++;
  }

  /** Call this once the loss is on record elsewhere. */
  async removeDamaged(): Promise<void> {
    for (const key of this.damaged) await this.remove(key);
    if (this.damaged.splice(0).length > 0) await syncDirectory(this.#directory);
  }

  #pathOf(key: string): string {
    return join(this.#directory, `${key}.state`);
  }
}
