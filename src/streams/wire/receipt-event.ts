/** @module THSM_KEY: an auditor's receipt for one segment of its archive. */
import { Equals, IsBoolean } from "../../base/validation/validators.js";
import {
  formatVersion,
  IsCount,
  IsList,
  IsMessageHash,
  IsName,
  IsText,
  IsTime,
  IsVersion,
  MayBeAbsent,
} from "./fields.js";

export class Archived {
  @IsVersion() readonly version: number = formatVersion;
  @Equals("archived") readonly type = "archived";
  @IsName() readonly auditor!: string;
  /** Counts from 1. */
  @IsCount() readonly segment!: number;
  /** The message hash of the preceding receipt. */
  @IsMessageHash() readonly previous!: string;
  @IsMessageHash() readonly roster!: string;
  /** SHA-256 of the segment's manifest.json and bounds.json. */
  @IsMessageHash() readonly manifest!: string;
  @IsMessageHash() readonly bounds!: string;
  /** "STREAM FIRST LAST HASH": the range that the whole archive has, and the hash of its last entry. */
  @IsList(/^THSM_(?:KEY|REQ|SHARE|AUDIT) \d{1,15} \d{1,15} [0-9a-f]{64}$/, 4, 4, 120)
  readonly streams!: readonly string[];
  /** The streams did not continue the preceding segment, so this one has all their entries. */
  @IsBoolean() readonly diverged!: boolean;
  /** A checkpoint that a majority of the nodes signed, or "", and the roots of its full Merkle subtrees. */
  @IsText(8192) readonly checkpoint!: string;
  @IsList(/^[0-9a-f]{64}$/, 0, 53, 64) readonly subtrees!: readonly string[];
  /** "NODE FIRST LAST PREV HASH" for each `ChainRun`. Only with `confirmJournals`. */
  @MayBeAbsent()
  @IsList(/^[\w-]{1,64} \d{1,15} \d{1,15} [0-9a-f]{64} [0-9a-f]{64}$/, 0, 256, 226)
  readonly chains?: readonly string[] | undefined;
  @IsTime() readonly time!: string;
}

/** Linked messages of a node that the archive has. `prev` is the hash before the first, and `hash` that of the last. */
export interface ChainRun {
  readonly node: string;
  readonly first: number;
  readonly last: number;
  readonly prev: string;
  readonly hash: string;
}

export function chainRunsOf({ chains = [] }: Pick<Archived, "chains">): ChainRun[] {
  return chains.map((line) => {
    const [node = "", first, last, prev = "", hash = ""] = line.split(" ");
    return { node, first: Number(first), last: Number(last), prev, hash };
  });
}
