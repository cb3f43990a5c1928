/**
 * @module Which dealings this node has known to be active, on its own disk. A broker that withholds one event, or an entry of
 * cluster.toml that became another one, makes a key look as if it had never been active: no reason to erase its shares.
 */
import { open, readFile } from "node:fs/promises";
import { join } from "node:path";
import { syncDirectory } from "../identity/secret-file.js";
import { GroupCommit } from "./group-commit.js";

export class ActiveDealings {
  /** Hashes of their proposals. */
  readonly #known: Set<string>;
  readonly #commits: GroupCommit<string, string>;

  private constructor(path: string, known: Set<string>) {
    this.#known = known;
    this.#commits = new GroupCommit({
      what: path,
      gatherMs: 0,
      write: async (lines) => {
        await append(path, lines.map((line) => `\n${line}`).join(""));
        for (const line of lines) apply(known, line);
        return lines;
      },
      // The node signs on. It confirms no later dealing, so that the shares before it stay.
      onFailure: () => undefined,
    });
  }

  static async open(dataDir: string): Promise<ActiveDealings> {
    const path = join(dataDir, "active");
    await append(path, "");
    await syncDirectory(dataDir);
    const known = new Set<string>();
    for (const line of (await readFile(path, "utf8")).split("\n")) apply(known, line);
    return new ActiveDealings(path, known);
  }

  has(hash: string): boolean {
    return this.#known.has(hash);
  }

  /** Resolves when it is on disk. @throws HsmError `ERR_JOURNAL` */
  async add(hash: string): Promise<void> {
    if (!this.has(hash)) await this.#commits.add(hash);
  }

  /** Never rejects: a full disk must not prevent the erasure that follows. */
  async remove(hash: string): Promise<void> {
    if (this.has(hash)) await this.#commits.add(`-${hash}`).catch(() => undefined);
  }
}

function apply(known: Set<string>, line: string): void {
  if (line.startsWith("-")) known.delete(line.slice(1));
  else known.add(line);
}

async function append(path: string, text: string): Promise<void> {
  const file = await open(path, "a", 0o600);
  try {
    await file.appendFile(text);
    await file.datasync();
  } finally {
    await file.close();
  }
}
