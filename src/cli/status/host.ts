/** @module What plain `thsm status` does on a host that is not a name server. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { agentFiles } from "../../deployment/agent-config.js";
import { print, type GlobalOptions } from "../context.js";
import { formatDoctorFinding } from "../doctor.js";
import { examine } from "../../diagnosis/host/examine.js";
import { layouts } from "../../deployment/layouts.js";

/** The configuration of an installed member that may see the whole cluster. */
export function installedViewer(): string | undefined {
  return (["client", "operator", "auditor"] as const)
    .map((role) => join(layouts[role].dir, `${role}.toml`))
    .find((file) => existsSync(file));
}

export function isNodeOrServer(): boolean {
  return (
    existsSync(join(layouts.node.dir, "node.toml")) ||
    existsSync(join(layouts.server.dir, agentFiles.serverConf))
  );
}

/** The logins of a node and an agent may not see the cluster, so the doctor's findings take the place of a status. */
export async function printHostStatus(options: GlobalOptions): Promise<void> {
  const { findings } = await examine([], {});
  const lines = [
    `${findings.length === 0 ? "NO FAULT" : "FAULTS"} ON THIS HOST; to see whether signing works, run thsm status on a name server`,
    ...findings.map(formatDoctorFinding),
  ];
  print(options, { version: 1, scope: "host", findings }, lines.join("\n"));
  process.exitCode = findings.length === 0 ? 0 : 3;
}
