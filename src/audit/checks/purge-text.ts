/** @module Describes the entries that a rotation purged, for findings and for `thsm audit tail`. */
import type { Rotated } from "../../streams/audit-events.js";

/** For example "THSM_REQ up to entry 4 (exported up to 9)". */
export function describePurge({ letGo }: Pick<Rotated, "letGo">): string {
  return letGo
    .map((cut) => {
      const [stream, purged, exported] = cut.split(" ");
      return `${stream} up to entry ${purged} (exported up to ${exported})`;
    })
    .join(", ");
}
