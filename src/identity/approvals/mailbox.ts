/**
 * @module A node's console: the node shows its requests in a listing, and its administrator answers with verdicts. Both are files
 * in the data directory, which only the node's user and root can write, so no message, login or certificate can approve
 * anything. The administrator's commands must run as the directory's owner.
 */
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { HsmError, unlessRefused } from "../../base/errors.js";
import {
  eraseDrafts,
  isMissingSecret,
  readIfPresent,
  readSecretFile,
  requireSafeDirectory,
  syncDirectory,
  writeSecretFile,
} from "../secret-file.js";
import { IsPath } from "../settings-file.js";
import { silentLogger, type Logger } from "../../base/log.js";
import { parseIfValid, parseJson } from "../../base/validation/validate.js";
import { mkdir, rm } from "../../base/process/files.js";
import { StampedRead } from "../../base/util/file-stamp.js";
import { parseOldVerdict } from "./old-verdicts.js";
import { parseListing, type Kind, type Listings } from "./requests.js";
import { nameVerdict, Verdict, verdictFault } from "./verdict.js";

/** The part of node.toml that the administrator's commands need. */
export class NodeDataConfig {
  @IsPath() readonly dataDir!: string;
}

interface Place {
  /** Below the data directory. */
  readonly folder: string;
  readonly listing: string;
  /** The file of a verdict. `*` stands for the verdict's name. */
  readonly verdict: string;
}

/** Where each kind has its files. These paths are released. */
const places: Readonly<Record<Kind, Place>> = {
  redeal: { folder: "console", listing: "state.json", verdict: "*" },
  roster: { folder: "console", listing: "roster.json", verdict: "roster-*" },
  guard: { folder: "guards", listing: "state.json", verdict: "*" },
  erasure: { folder: "erasures", listing: "kept.json", verdict: "*.order" },
  state: { folder: "", listing: "confirmation.report", verdict: "confirmation.*" },
};

/** The folder of a kind's listing and verdicts. The node keeps its own state for guards and erasures in the same folders. */
export function locateMailbox(dataDir: string, kind: Kind): string {
  return join(dataDir, places[kind].folder);
}

/** Whether this file in the data directory itself is the administrator's, who may be writing it at any time. */
export function isStateVerdict(file: string): boolean {
  return file === places.state.verdict.replace("*", "order");
}

export class Mailbox<K extends Kind> {
  readonly #kind: K;
  readonly #folder: string;
  readonly #listing: string;
  readonly #verdictFile: RegExp;
  /** The node looks for verdicts every second. */
  readonly #files: StampedRead<string[]>;
  readonly #log: Logger;
  /** The reasons for refusals, by the name of a verdict or request. Each is logged once. */
  readonly #refusals = new Map<string, string>();
  #shown = "";

  constructor(dataDir: string, kind: K, log: Logger = silentLogger) {
    const { listing, verdict } = places[kind];
    this.#kind = kind;
    this.#folder = locateMailbox(dataDir, kind);
    this.#listing = join(this.#folder, listing);
    const names = kind === "state" ? "order" : `[0-9a-f]{${kind === "erasure" ? 32 : 64}}`;
    this.#verdictFile = new RegExp(`^${verdict.replace(".", "\\.").replace("*", `(${names})`)}$`);
    this.#files = new StampedRead(this.#folder, (folder) => readdir(folder));
    this.#log = log;
  }

  /** The node creates the folder. */
  async open(): Promise<this> {
    await mkdir(this.#folder, { recursive: true, mode: 0o700 });
    await this.#eraseDrafts();
    return this;
  }

  /** Writes the node's listing. It skips the write if the listing is unchanged. */
  async show(listing: Listings[K]): Promise<void> {
    const text = `${JSON.stringify(listing, undefined, 2)}\n`;
    if (text === this.#shown) return;
    if (this.#shown === "") await this.#eraseDrafts();
    await writeSecretFile(this.#listing, text);
    this.#shown = text;
  }

  /**
   * The verdicts whose kind, name and code are right, by name. Each is read only when it is due.
   * @throws HsmError `ERR_UNTRUSTED_FILE` if another user could have written one; `ERR_INVALID_CONFIG` for a faulty verdict
   * on an erasure, because that may have been an order to keep the shares
   */
  async *read(isKnown: (name: string) => boolean = () => false): AsyncGenerator<[string, Verdict]> {
    const kind = this.#kind;
    for (const name of (await this.#names()).filter((one) => !isKnown(one))) {
      const path = this.#pathOf(name);
      const bytes = await readSecretFile(path).catch((error: unknown) => {
        if (!isMissingSecret(error)) throw error;
      });
      if (bytes === undefined) continue;
      const verdict = unlessRefused(
        () => parseOldVerdict(kind, name, bytes) ?? parseIfValid(Verdict, bytes),
      );
      const fault = verdict && verdictFault(kind, name, verdict);
      if (verdict !== undefined && fault === undefined) yield [name, verdict];
      else if (kind !== "erasure") this.refuse(name, fault ?? "the file is damaged");
      else {
        const text = `${path} is damaged: remove it, then run thsm node erase or thsm node keep again`;
        throw new HsmError("ERR_INVALID_CONFIG", text);
      }
    }
  }

  /** All that `read` yields. */
  async verdicts(): Promise<Map<string, Verdict>> {
    return new Map(await Array.fromAsync(this.read()));
  }

  /** The node logs why it does not act on a verdict. */
  refuse(name: string, reason: string): void {
    if (this.#refusals.get(name) === reason) return;
    this.#refusals.set(name, reason);
    // The name of a verdict on a roster or a guard begins with its code.
    this.#log.warn(
      { event: "verdict-refused", kind: this.#kind, request: name.slice(-16), reason },
      "the node does not act on a verdict on its console: review it with thsm node approve",
    );
  }

  /** The node removes a verdict that has served its purpose. */
  async forget(name: string): Promise<void> {
    await rm(this.#pathOf(name), { force: true });
    await syncDirectory(this.#folder);
    this.#refusals.delete(name);
  }

  /** As `forget`, but leaves a verdict that the administrator has submitted since the node read `verdict`. */
  async forgetUnlessReplaced(verdict: Verdict): Promise<void> {
    const name = nameVerdict(verdict);
    for await (const [, present] of this.read((one) => one !== name))
      if (isDeepStrictEqual(present, verdict)) await this.forget(name);
  }

  /** The node's listing. Undefined if it has written none. @throws HsmError `ERR_INVALID_CONFIG`, `ERR_INVALID_MESSAGE` */
  async listing(): Promise<Listings[K] | undefined> {
    const plain = await this.#readListing();
    if (plain === undefined) return undefined;
    // Releases 0.4.0 to 0.6.0 have stored this field.
    const { checksVerdicts: _mark, ...listing } = plain;
    return parseListing[this.#kind](listing);
  }

  /** @throws HsmError as `listing`, and `ERR_INVALID_CONFIG` if there is none */
  async requireListing(): Promise<Listings[K]> {
    const listing = await this.listing();
    if (listing !== undefined) return listing;
    const text = `${this.#listing} is missing: start the node once with this release`;
    throw new HsmError("ERR_INVALID_CONFIG", text);
  }

  /**
   * Writes the administrator's verdict.
   * @throws HsmError `ERR_UNTRUSTED_FILE` if other users could also write a verdict
   */
  async submit(given: Omit<Verdict, "kind" | "time">): Promise<void> {
    await requireSafeDirectory(this.#folder);
    const verdict = { kind: this.#kind, ...given, time: new Date().toISOString() };
    await writeSecretFile(this.#pathOf(nameVerdict(verdict)), `${JSON.stringify(verdict)}\n`);
  }

  /** Whether the node has yet to remove this verdict. */
  async has(name: string): Promise<boolean> {
    return (await this.#names()).includes(name);
  }

  /** Erases only the listing's drafts: the administrator may be writing a verdict right now. */
  #eraseDrafts(): Promise<void> {
    return eraseDrafts(this.#folder, places[this.#kind].listing);
  }

  async #names(): Promise<string[]> {
    return (await this.#files.get()).flatMap((file) => this.#verdictFile.exec(file)?.[1] ?? []);
  }

  #pathOf(name: string): string {
    return join(this.#folder, places[this.#kind].verdict.replace("*", name));
  }

  async #readListing(): Promise<{ checksVerdicts?: unknown } | undefined> {
    const bytes = await readIfPresent(this.#listing).catch((cause: unknown) => {
      const text = `cannot read ${this.#listing}: run this command as root or as the node's user`;
      throw new HsmError("ERR_INVALID_CONFIG", text, { cause });
    });
    return bytes && Object(parseJson(bytes));
  }
}
