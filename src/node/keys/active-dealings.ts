/**
 * @module Records on disk which dealings this node has seen become active. A withheld event or a changed entry
 * in cluster.toml can make a key appear never to have been active, and that must not cause its shares to be
 * erased. Neither must the loss of this file, so it also records which shares are unused.
 */
import { hash as digestOf } from "node:crypto";
import { open, readFile } from "node:fs/promises";
import { join } from "node:path";
import { HsmError } from "../../base/errors.js";
import { syncDirectory } from "../../identity/secret-file.js";
import { neverHolders, type DealingRecord } from "../../keys/dealing.js";
import type { KeyRecord } from "../../keys/key-record.js";
import type { ShareIndex } from "../vault/index.js";
import { GroupCommit } from "../storage/group-commit.js";

/** Stands for a key's first dealing, whose hash the name of its share's file does not reveal. */
export function firstDealingOf(key: string): string {
  return digestOf("sha256", `thsm/v1 first dealing\0${key}`);
}

/** Stands for the dealing with which a key began to require round tags. */
export function taggedDealingOf(key: string): string {
  return digestOf("sha256", `thsm/v1 tagged dealing\0${key}`);
}

/** Stands for a party that had not accepted a dealer's share when this node saw the key become active. */
function nameAbsence({ hash }: DealingRecord, node: string): string {
  return digestOf("sha256", `thsm/v1 absence\0${hash}\0${node}`);
}

/**
 * NATS and the dealer could later show a history without a holder's acceptance, so only the first sight of the activation
 * adds an absence. Call this before the dealing is recorded as active, and after each later event.
 */
export async function recordAbsences(
  active: Pick<ActiveDealings, "add" | "remove">,
  dealing: DealingRecord,
  isNewlyActive: boolean,
): Promise<void> {
  if (dealing.protocol !== "generation") return;
  for (const node of dealing.parties) {
    if (!neverHolders(dealing).includes(node)) await active.remove(nameAbsence(dealing, node));
    else if (isNewlyActive) await active.add(nameAbsence(dealing, node));
  }
}

/** Whether this node's disk agrees that the party never had a share of the key. A joint dealing's hash covers its absent parties. */
export function confirmsAbsence(
  { active, store }: { active: Pick<ActiveDealings, "has">; store: Pick<ShareIndex, "sharesOf"> },
  { keyId, dealing }: KeyRecord,
  node: string,
): boolean {
  // The first share's name has no hash. A later share shows a move that NATS now hides.
  const hasMoved = store.sharesOf(keyId).some(({ proposal = "" }) => active.has(proposal));
  return !hasMoved && (dealing.absent.includes(node) || active.has(nameAbsence(dealing, node)));
}

export class ActiveDealings {
  /** How many lines the file has. It never shrinks. */
  lines: number = 0;
  /** The hash of a dealing's proposal → whether it has been active. */
  readonly #known: Map<string, boolean>;
  readonly #commits: GroupCommit<string, HsmError | undefined>;

  private constructor(path: string, known: Map<string, boolean>) {
    this.#known = known;
    this.#commits = new GroupCommit({
      what: path,
      gatherMs: 0,
      // A failed write is returned, not thrown, so that later ones are tried. Each line starts with its own line break,
      // so a torn one cannot damage the next.
      write: async (lines) => {
        const failure = await append(path, lines.map((line) => `\n${line}`).join("")).then(
          () => undefined,
          (cause: unknown) => new HsmError("ERR_JOURNAL", `${path} cannot be written`, { cause }),
        );
        // A removal may have reached the disk despite the failure, so a later `add` must write its line again.
        for (const line of lines)
          if (failure === undefined || line.startsWith("-")) apply(known, line);
        if (failure === undefined) this.lines += lines.length;
        return lines.map(() => failure);
      },
      onFailure: () => undefined,
    });
  }

  static async open(dataDir: string): Promise<ActiveDealings> {
    const path = join(dataDir, "active");
    await append(path, "");
    await syncDirectory(dataDir);
    const known = new Map<string, boolean>();
    const lines = (await readFile(path, "utf8")).match(/^-?[0-9a-f]{64}$/gm) ?? [];
    for (const line of lines) apply(known, line);
    return Object.assign(new ActiveDealings(path, known), { lines: lines.length });
  }

  has(hash: string): boolean {
    return this.#known.get(hash) === true;
  }

  /** False for a dealing that the file does not mention. */
  isUnused(hash: string): boolean {
    return this.#known.get(hash) === false;
  }

  /** Call this before storing a new share. Never rejects: without the line, a failed dealing's share only stays longer. */
  async addUnused(hash: string): Promise<void> {
    if (!this.#known.has(hash)) await this.#commits.add(`-${hash}`);
  }

  /**
   * Resolves when the hash is on disk.
   * @throws HsmError `ERR_JOURNAL`. The node keeps signing, but confirms no later dealing, so the earlier
   * shares stay.
   */
  async add(hash: string): Promise<void> {
    const failure = this.has(hash) ? undefined : await this.#commits.add(hash);
    if (failure !== undefined) throw failure;
  }

  /** Never rejects: a full disk must not prevent the erasure that follows. */
  async remove(hash: string): Promise<void> {
    if (this.has(hash)) await this.#commits.add(`-${hash}`);
  }
}

function apply(known: Map<string, boolean>, line: string): void {
  if (line.startsWith("-")) known.set(line.slice(1), false);
  else known.set(line, true);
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
