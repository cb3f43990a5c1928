/**
 * @module A node's own console: what the node shows there, and its operator's word on it. Both are files in the node's
 * data directory, which nobody but its user and root can write: no message, login or certificate does the same.
 */
import { createHash } from "node:crypto";
import { mkdir, readdir } from "node:fs/promises";
import { join } from "node:path";
import { HsmError } from "../errors.js";
import { parseJson, validated } from "../validation/validate.js";
import {
  Equals,
  IsArray,
  IsBoolean,
  IsInt,
  IsOptional,
  IsString,
  Matches,
} from "../validation/validators.js";
import { inGroups } from "./custodian.js";
import { fromBase64url } from "../util/encoding.js";
import {
  eraseDrafts,
  eraseFile,
  isMissing,
  readIfPresent,
  readSecretFile,
  requireSafeDirectory,
  writeSecretFile,
} from "./secret-file.js";
import { IsPath, readConfig } from "./settings-file.js";

/** What the operator of a node is asked: whether it gives its share of a key to be dealt anew. */
export class ShownRedeal {
  /** Names the wish, with all that stands here. */
  @Matches(/^[0-9a-f]{64}$/) readonly hash!: string;
  @IsString() readonly key!: string;
  @IsString() readonly label!: string;
  @IsString() readonly token!: string;
  /** Who wishes it, and deals. */
  @IsString() readonly client!: string;
  @IsString() readonly reason!: string;
  @IsString() readonly expires!: string;
  @IsInt() readonly threshold!: number;
  @IsInt() readonly nextThreshold!: number;
  /** Nodes that have a share now, and those that shall have one. */
  @IsString({ each: true }) readonly holders!: string[];
  @IsString({ each: true }) readonly next!: string[];
  /** The identity of each of `next`, as `fingerprintOf` has it. */
  @IsString({ each: true }) readonly fingerprints!: string[];
  /** Holders whose shares nobody can erase any more. */
  @IsString({ each: true }) readonly lost!: string[];
  /** How many holders have to approve, and who has. */
  @IsInt() readonly needed!: number;
  @IsString({ each: true }) readonly approved!: string[];
  /** Who opens the key together with others, by name and fingerprint, and how many it takes; absent without custodians. */
  @IsOptional() @IsString({ each: true }) readonly custodians?: string[];
  @IsOptional() @IsInt() readonly opening?: number;
  /** The clients that may sign from then on. Absent if that does not change. */
  @IsOptional() @IsString({ each: true }) readonly clients?: string[];
  /** It comes out of their backup: no holder is asked. */
  @IsOptional() @IsBoolean() readonly isRestore?: boolean;
}

class ShownState {
  @Equals(1) readonly version: number = 1;
  @IsString() readonly node!: string;
  /** Fingerprint of the node's own identity, to be compared on other consoles. */
  @IsString() readonly fingerprint!: string;
  @IsArray() readonly redeals!: object[];
}

export interface ConsoleState {
  readonly node: string;
  readonly fingerprint: string;
  readonly redeals: readonly ShownRedeal[];
}

export type ConsoleVerdict = "approve" | "reject";

const stateFile = "state.json";
const verdictFile = /^[0-9a-f]{64}$/;

/** Of an identity key in base64url: SHA-256 in groups. It begins with the key's id. */
export function identityFingerprint(identity: string): string {
  return inGroups(createHash("sha256").update(fromBase64url(identity, "identity")).digest("hex"));
}

/**
 * Identifies exactly these redeal requests, with the one-time keys that receive the shares. The requester reads it out,
 * and the node's administrator types it.
 */
export function approvalFingerprint(hashes: readonly string[]): string {
  const text = ["thsm/v1 approval", ...hashes.toSorted()].join("\0");
  return inGroups(createHash("sha256").update(text).digest("hex"));
}

/** The console as its node has it. */
export class NodeConsole {
  readonly #directory: string;
  #shown = "";

  private constructor(directory: string) {
    this.#directory = directory;
  }

  static async open(dataDir: string): Promise<NodeConsole> {
    const directory = join(dataDir, "console");
    await mkdir(directory, { recursive: true, mode: 0o700 });
    // Its operator may be writing a verdict just now.
    await eraseDrafts(directory, stateFile);
    return new NodeConsole(directory);
  }

  /** Writes only what is new. */
  async show(state: ConsoleState): Promise<void> {
    const text = `${JSON.stringify({ version: 1, ...state }, undefined, 2)}\n`;
    if (text === this.#shown) return;
    await writeSecretFile(join(this.#directory, stateFile), text);
    this.#shown = text;
  }

  /**
   * What the operator has said, by the hash of what it is about.
   * @throws HsmError `ERR_UNTRUSTED_FILE` when somebody else may have said it
   */
  async verdicts(): Promise<ReadonlyMap<string, ConsoleVerdict>> {
    const names = (await readdir(this.#directory)).filter((name) => verdictFile.test(name));
    const found = new Map<string, ConsoleVerdict>();
    for (const name of names) {
      const text = (await readSecretFile(join(this.#directory, name))).toString("utf8").trim();
      if (text === "approve" || text === "reject") found.set(name, text);
    }
    return found;
  }

  async forget(hash: string): Promise<void> {
    await eraseFile(join(this.#directory, hash));
  }
}

/** What a node's administrator needs of node.toml. */
export class NodePlace {
  @IsPath() readonly dataDir!: string;
}

/** The console as its operator has it, by the node's node.toml. */
export class OperatorConsole {
  readonly #directory: string;

  private constructor(directory: string) {
    this.#directory = directory;
  }

  /** @throws HsmError `ERR_INVALID_CONFIG`, `ERR_UNTRUSTED_FILE` */
  static async open(configFile: string): Promise<OperatorConsole> {
    const { dataDir } = await readConfig(NodePlace, configFile, true);
    return new OperatorConsole(join(dataDir, "console"));
  }

  /** @throws HsmError `ERR_INVALID_CONFIG` when no node has shown anything here, or this user may not see it */
  async state(): Promise<ConsoleState> {
    const path = join(this.#directory, stateFile);
    let bytes;
    try {
      bytes = await readIfPresent(path);
    } catch (cause) {
      const text = `cannot read ${path}: run this command as the node's user, for example with runuser -u thsm-node`;
      throw new HsmError("ERR_INVALID_CONFIG", text, { cause });
    }
    if (bytes === undefined) {
      const text = `${path} is missing: start the node once with this release`;
      throw new HsmError("ERR_INVALID_CONFIG", text);
    }
    const { redeals, ...state } = validated(ShownState, parseJson(bytes), "ERR_INVALID_CONFIG");
    return {
      ...state,
      redeals: redeals.map((one) => validated(ShownRedeal, one, "ERR_INVALID_CONFIG")),
    };
  }

  /** @throws HsmError `ERR_UNTRUSTED_FILE` where others could say it, too */
  async say(hash: string, verdict: ConsoleVerdict): Promise<void> {
    await requireSafeDirectory(this.#directory);
    // Root says it for the node's user, who must be able to read it.
    const like = join(this.#directory, stateFile);
    await writeSecretFile(join(this.#directory, hash), `${verdict}\n`, like);
  }

  /** Whether the node has not yet taken note of the end of what was said. */
  async has(hash: string): Promise<boolean> {
    try {
      return (await readdir(this.#directory)).includes(hash);
    } catch (error) {
      if (isMissing(error)) return false;
      throw error;
    }
  }
}
