/** @module The options of an audit. */
import type { Note } from "../../streams/checkpoint/note.js";
import type { Mark } from "../history/positions.js";
import type { AuditScope } from "./scope.js";

export interface AuditOptions {
  /** Whether to recombine the shares of each result, which is most of the work. Default true. */
  readonly recombine?: boolean;
  /**
   * The mark of an earlier audit of this cluster. The log must begin with the entries that it read. Signatures
   * that it verified are skipped; all other checks run again.
   */
  readonly bookmark?: Mark;
  /** Receives the mark for the next audit when this one completes. */
  readonly onMark?: (mark: Mark) => void;
  /** Limits what is reported. Every message of the source is still checked. Default: everything. */
  readonly scope?: AuditScope;
  /** Saved checkpoints. The log must still contain every request that they cover. */
  readonly checkpoints?: readonly Note[];
  /** Whether every admitted message is an item too. Default false. */
  readonly events?: boolean;
  /** Whether every judged signing is an item too. Default false. */
  readonly signings?: boolean;
  /**
   * How many inputs of complete signings stay in memory, at 2 to 4 kB each. This is how far one stream may lag
   * behind another. Default 4000.
   */
  readonly heldInputs?: number;
  /** How many inputs of all signings may be in memory before the oldest is judged, even if incomplete. */
  readonly openInputs?: number;
}
