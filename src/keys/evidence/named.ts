/** @module Formats the nodes that a result blames. These are the client's claims, and need separate proof. */

/** The nodes that the client reports as culprits or suspects, and the hashes of the evidence. */
export interface Named {
  readonly culprits?: readonly string[];
  readonly suspects?: readonly string[];
  readonly evidence?: readonly string[];
}

/** A suffix for the description of a result. Empty if it blames no node. */
export function namedText({ culprits = [], suspects = [] }: Named): string {
  const lists = [
    ...(culprits.length === 0 ? [] : [`CULPRIT ${culprits.join(",")}`]),
    ...(suspects.length === 0 ? [] : [`SUSPECT ${suspects.join(",")}`]),
  ];
  return lists.length === 0 ? "" : `, reports ${lists.join(", ")}`;
}
