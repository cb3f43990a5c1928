/** @module All checks of one member's configuration, as that member's user. */
import { basename } from "node:path";
import { roles, type Role } from "../../../identity/cluster.js";
import { LoginSettings } from "../../../identity/login-settings.js";
import { readConfig } from "../../../identity/settings-file.js";
import { MemberConfig } from "../../../streams/members/member.js";
import { remedy } from "../../remedies.js";
import type { DoctorRun } from "../doctor-run.js";
import type { ConfigKind } from "../files/config-kinds.js";
import { edit } from "../fix-commands.js";
import { checkLogins } from "../nats/servers.js";
import type { Outage, Service } from "../services/service.js";
import { checkAuditor } from "./auditor.js";
import { checkClient, type Client } from "./client.js";
import { checkMember, type MemberSettings } from "./member.js";
import { checkNode } from "./node.js";

interface RoleInput {
  readonly kind: ConfigKind;
  readonly path: string;
  /** The node, or the daemon that uses this client. */
  readonly service: Service | undefined;
}

/** A member with a fault in its files may still have a name and a role, and so report the fault. */
export interface CheckedRole {
  readonly name?: string | undefined;
  readonly role?: Role | "provisioner" | undefined;
  readonly isConnected?: boolean;
  readonly client?: Client | undefined;
  readonly outage?: Outage | undefined;
}

export async function checkRole(
  { kind, path, service }: RoleInput,
  host: DoctorRun,
): Promise<CheckedRole> {
  // A damaged configuration does not show its role.
  const usual = service
    ? kind === "node"
      ? kind
      : "client"
    : roles.find((one) => basename(path) === `${one}.toml`);
  const run = host.of(usual ?? "host");
  const settings: MemberSettings | undefined = await run.load(
    path,
    () => readConfig(kind === "provisioner" ? LoginSettings : MemberConfig, path, true),
    remedy("rejoin"),
  );
  if (settings === undefined) return {};
  const { name } = settings;
  if (kind === "node" && service)
    return { name, role: kind, ...(await checkNode(run, settings, service)) };

  const login = await checkMember(run, path, settings, service);
  const role = login?.role ?? usual;
  if (role === "node") run.report("SETTING_WRONG", `${path}: dataDir is missing`, edit(path));
  if (role === "auditor" && settings instanceof MemberConfig)
    await checkAuditor(run, path, settings);
  const client =
    role === "client" ? await checkClient(run.of(role), path, login, service) : undefined;
  const { isConnected } = await checkLogins(run, login);
  return { name, role, client, isConnected };
}
