/** @module The ECDSA keys that the identity keys of their nodes can reveal. Pure. */
import { isEcdsa } from "../../dns/ecdsa-curves.js";
import { nodesWithShare, requiresRoundTags } from "../../keys/dealing.js";
import type { KeyRecord } from "../../keys/key-record.js";
import { findingsByKeys, type StatusFinding } from "../findings.js";

export function findingsOfTags(records: readonly KeyRecord[]): StatusFinding[] {
  return findingsByKeys(
    "key-lacks-tags",
    records,
    ({ state, owner, proposal, dealing, others }) => {
      if (state !== "active" || owner !== undefined || !isEcdsa(proposal.algorithm))
        return undefined;
      const risk = "so copies of the nodes' identity keys can reveal the private key";
      if (!requiresRoundTags(dealing)) {
        return `: round tags are not required, ${risk}. Once all machines are upgraded, run thsm key refresh --require-tags on a client of token ${proposal.token}`;
      }
      // Nodes sign with earlier shares until they have erased them. Those of an unfinished dealing answer test requests.
      const nodes = others.filter((one) => !requiresRoundTags(one)).flatMap(nodesWithShare);
      if (nodes.length === 0) return undefined;
      return `: earlier shares without round tags remain on ${[...new Set(nodes)].join(", ")}, ${risk}. Start all of the key's nodes. If the shares stay, run thsm node erase there without a key id to see why`;
    },
  );
}
