/** @module Chooses the threshold of a cluster's new keys. */
import { HsmError } from "../../base/errors.js";
import { isValidThreshold, majorityOf } from "../../base/util/threshold.js";

interface PartiesFlags {
  readonly parties: number;
  readonly threshold?: number | undefined;
}

/** @throws HsmError `ERR_INVALID_ARGUMENT` unless the threshold is a majority of the parties, and at most all */
export function chooseThreshold({ parties, threshold }: PartiesFlags): number {
  const chosen = threshold ?? majorityOf(parties);
  if (isValidThreshold(chosen, parties)) return chosen;
  throw new HsmError(
    "ERR_INVALID_ARGUMENT",
    `threshold ${chosen} of ${parties} is invalid: it must be more than half of the nodes, and at most all of them`,
  );
}
