/** @module THSM_KEY: an auditor's receipt for one segment of its archive. */
import { Equals, IsBoolean } from "../validation/validators.js";
import {
  formatVersion,
  IsCount,
  IsList,
  IsMessageHash,
  IsName,
  IsText,
  IsTime,
  IsVersion,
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
  @IsTime() readonly time!: string;
}
