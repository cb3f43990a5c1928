/** @module Where the packages expect each role's files, and which user and units belong to it. */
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
    units: ["thsm-archive.timer"],
  },
  operator: { dir: "/etc/thsm", state: "", units: [] },
};
