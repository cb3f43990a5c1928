/** @module The folders of a development cluster. Each stands for one machine, and the directory itself for the admin workstation. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { agentFiles } from "../../deployment/agent-config.js";
import type { FolderOf } from "../../deployment/cluster-plan.js";
import { readCluster, type Cluster } from "../../identity/cluster.js";

export { isDevelopmentCluster } from "../../deployment/development.js";

export const folders = {
  nats: "nats",
  node: (name: string): string => join("nodes", name),
  client: "client",
  operator: "operator",
  auditor: "auditor",
  provisioner: "provisioner",
} as const;

export const socketName = "pkcs11d.sock";

/** For the members that a new cluster has. */
export const folderOf: FolderOf = ({ role, name }) => {
  if (role === "server") return folders.nats;
  if (role === "node") return folders.node(name);
  return name === "workstation" ? name : role;
};

/** The workstation learns of an approved roster only at its next command, but the agent stores each one. */
export function currentMembers(dir: string): Promise<Cluster> {
  const ofAgent = join(dir, folders.nats, agentFiles.cluster);
  return readCluster(
    existsSync(ofAgent) ? ofAgent : join(dir, folders.provisioner, "cluster.toml"),
  );
}
