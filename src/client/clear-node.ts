/** @module Records an operator's decision that a node may be trusted again. */
import { HsmError } from "../base/errors.js";
import { formatVersion } from "../streams/wire/fields.js";
import { withOperator } from "../streams/members/operator.js";
import type { Written } from "../streams/wire/written.js";
import type { NodeCleared } from "../streams/wire/audit-events.js";

/** The record of `clearNode`. Reports about the node that precede it no longer count. */
export interface Cleared {
  readonly node: string;
  readonly operator: string;
  /** The sequence number of the record in THSM_AUDIT. */
  readonly seq: number;
}

/**
 * Clears a culprit or suspect, so that clients use the node again. `configFile` is the path of
 * operator.toml.
 * @throws HsmError `ERR_INVALID_CONFIG`; `ERR_INVALID_ARGUMENT`; `ERR_BROKER_UNREACHABLE`
 */
export async function clearNode(
  configFile: string,
  node: string,
  reason: string | undefined,
): Promise<Cleared> {
  return await withOperator(configFile, async ({ name: operator, cluster, say }) => {
    if (cluster.find("node", node) === undefined) {
      const names = cluster.nodes.map(({ name }) => name).join(", ");
      throw new HsmError(
        "ERR_INVALID_ARGUMENT",
        `there is no node ${node}; the nodes are ${names}`,
      );
    }
    const time = new Date().toISOString();
    const body: Written<NodeCleared> = {
      version: formatVersion,
      type: "node-cleared",
      operator,
      node,
      reason,
      time,
    };
    const { seq } = await say({ kind: "clear", operator, node }, body);
    return { node, operator, seq };
  });
}
