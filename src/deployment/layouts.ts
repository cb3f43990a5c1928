/** @module Where the packages expect each role's files, and which user and units belong to it. */
import { existsSync, readdirSync } from "node:fs";
import { join, resolve } from "node:path";
import { agentFiles } from "./agent-config.js";
import type { PartRole } from "./public-part.js";

export type HostRole = Exclude<PartRole, "provisioner">;

export interface Layout {
  readonly dir: string;
  readonly state: string;
  /** Undefined if the files stay with the user who created them. */
  readonly user?: string;
  readonly units: readonly string[];
}

export const layouts: Readonly<Record<HostRole, Layout>> = {
  server: {
    dir: "/etc/nats",
    state: "/var/lib/nats",
    user: "nats",
    units: ["thsm-nats.service", "thsm-agent.service"],
  },
  node: {
    dir: "/etc/thsm",
    state: "/var/lib/thsm",
    user: "thsm-node",
    units: ["thsm-node@node.service"],
  },
  client: {
    dir: "/etc/thsm",
    state: "/var/lib/thsm-pkcs11d",
    user: "thsm",
    units: ["thsm-pkcs11d.socket", "thsm-pkcs11d.service"],
  },
  auditor: {
    dir: "/etc/thsm-auditor",
    state: "/var/lib/thsm-archive",
    user: "thsm-auditor",
    units: ["thsm-archive.timer", "thsm-monitor.service"],
  },
  operator: { dir: "/etc/thsm", state: "", units: [] },
};

/** All roles. A host with several looks at the cluster as the first. */
export const viewerRoles: readonly HostRole[] = ["client", "operator", "auditor", "node", "server"];

/** Runs on every host that has joined. */
export const reportTimer = "thsm-report.timer";

export function configNameOf(role: HostRole): string {
  return role === "server" ? agentFiles.config : `${role}.toml`;
}

/** The file with which this role logs in, if it is where the packages expect it. */
export function installedConfig(role: HostRole): string | undefined {
  const file = join(layouts[role].dir, configNameOf(role));
  return existsSync(file) ? file : undefined;
}

/** The role whose installed configuration this file is. */
export function installedRoleOf(file: string): HostRole | undefined {
  return viewerRoles.find((role) => installedConfig(role) === resolve(file));
}

function timersIn(directory: string): { unit: string; dir: string }[] {
  return (existsSync(directory) ? readdirSync(directory) : []).flatMap((name) => {
    const [, unit, instance] = /^(?:stamp-)?(thsm-renew@(.+)\.timer)$/.exec(name) ?? [];
    if (unit === undefined || instance === undefined) return [];
    const bytes = `/${instance.replaceAll("-", "/")}`.replaceAll(/\\x(\w\w)/g, (_, hex: string) =>
      String.fromCharCode(Number.parseInt(hex, 16)),
    );
    return { unit, dir: Buffer.from(bytes, "latin1").toString("utf8") };
  });
}

/**
 * The instances of thsm-renew@.timer, each of which names the directory of an admin workstation. One that was disabled
 * counts while none is enabled, its directory exists, and systemd keeps its stamp.
 */
export function renewalTimers(): { unit: string; dir: string }[] {
  const enabled = timersIn("/etc/systemd/system/timers.target.wants");
  const former = timersIn("/var/lib/systemd/timers").filter(({ dir }) =>
    existsSync(join(dir, "plan.toml")),
  );
  return enabled.length > 0 ? enabled : former;
}

/** The sealing key of the node that `thsm-node@INSTANCE` runs, which only the TPM decrypts. */
export function sealCredential(instance: string): string {
  return `/etc/credstore.encrypted/thsm-seal.${instance}`;
}

/** Makes a node's unit load the credential that `thsm node seal` has created. */
export function sealDropIn(unit: string): string {
  return `/etc/systemd/system/${unit}.d/seal.conf`;
}
