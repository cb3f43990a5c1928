/** @module Lists the shares that a node's files show as active. */
import { readCluster } from "../../identity/cluster.js";
import { ActiveShares, type ShareList } from "../../keys/active-shares.js";
import { replayKeyLog } from "../../streams/files/logged-history.js";

/** @throws HsmError `ERR_JOURNAL`, `ERR_INVALID_CONFIG` */
export async function listNodeShares(input: {
  readonly dataDir: string;
  readonly node: string;
  readonly clusterFile: string;
}): Promise<ShareList> {
  const cluster = await readCluster(input.clusterFile);
  const active = new ActiveShares(cluster);
  await replayKeyLog(input.dataDir, input.node, cluster, active);
  return active.of(input.node);
}
