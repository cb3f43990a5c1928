/** @module The Merkle tree over THSM_REQ, whose leaf index is always the sequence number minus 1. */
import { emptyLeaf } from "./checkpoint.js";
import { GrowingTree } from "./merkle.js";

export class RequestTree extends GrowingTree {
  /** The tree covers only the entries after this one, and has empty leaves before. It is 0 until checkpoints restart. */
  readonly skipped: number;

  /** Without `from`, the tree ends with the skipped entries. @throws HsmError `ERR_INVALID_ARGUMENT` */
  constructor(skipped: number = 0, from?: Pick<GrowingTree, "size" | "subtrees">) {
    super(from?.size, from?.subtrees);
    this.skipped = skipped;
    if (from === undefined) this.append(emptyLeaf, skipped);
  }

  copy(): RequestTree {
    return new RequestTree(this.skipped, this);
  }
}
