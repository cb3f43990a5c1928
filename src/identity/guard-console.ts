/** @module The guards that a node has not stored yet, as its console lists them. `console.ts` reads and writes the files. */
import { Equals, IsArray, IsBoolean, IsInt, IsString } from "../validation/validators.js";

/** In the data directory. It is apart from the redeals, because scripts approve all of those. */
export const guardsFolder = "guards";

/** It has no id, because the administrator must get that from the approvers. */
export class ShownGuard {
  @IsString() readonly text!: string;
  /** The guard that the node has stored. Empty if it has none. */
  @IsString() readonly present!: string;
  @IsString() readonly label!: string;
  /** The client that submitted it. */
  @IsString() readonly client!: string;
  /** If false, the node accepts the guard after the wait, or at once if its administrator approves. If true, it needs both. */
  @IsBoolean() readonly needsApproval!: boolean;
  @IsInt() readonly secondsLeft!: number;
  /** The administrator's verdict: "approve", "reject" or empty. */
  @IsString() readonly verdict!: string;
}

export class GuardListing {
  @Equals(1) readonly version?: number;
  @IsArray() readonly guards!: object[];
}
