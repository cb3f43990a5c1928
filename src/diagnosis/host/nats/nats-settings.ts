/** @module A NATS server's server.conf, and whether its settings give the members what they need. */
import { dirname, resolve } from "node:path";
import { maxPayload } from "../../../deployment/nats-config.js";
import { isLoopback } from "../../../identity/names.js";
import { folderOf } from "../fix-commands.js";
import { isHint } from "../../../streams/access/hints.js";
import { permissionsByRole } from "../../../deployment/nats-permissions.js";

/** The settings of a server.conf that `thsm` generated, with or without later edits. */
export class ServerConfig {
  readonly path: string;
  /** The text without comment lines. */
  readonly text: string;
  /** Only a comment gives a user's role and name. `entry` is the text of that user's entry. */
  readonly users: readonly { role: string; name: string; entry: string }[];

  constructor(path: string, text: string) {
    const comment = /^[ \t]*(#|\/\/).*$/gm;
    this.path = path;
    this.text = text.replaceAll(comment, "");
    this.users = Array.from(
      text.matchAll(/^ *# (\w+) ([\w-]+)\n *\{ nkey: ([^]*?)^ *\} \}/gm),
      ([, role = "", name = "", entry = ""]) => ({
        role,
        name,
        entry: entry.replaceAll(comment, ""),
      }),
    );
  }

  /** Returns values in file order, in which the client endpoint precedes the route endpoint. */
  values(name: string): string[] {
    const start = `(?:^|[{,])[ \\t]*(?:${name})(?:[ \\t]*[:=][ \\t]*|[ \\t]+)`;
    const setting = new RegExp(`${start}(?:"([^"\\n]*)"|([^"\\s#,}]+))`, "gm");
    return Array.from(this.text.matchAll(setting), ([, quoted, bare]) => quoted ?? bare ?? "");
  }

  paths(name: string): string[] {
    return this.values(name).map((value) => resolve(dirname(this.path), value));
  }

  /** The first value of a setting as a number. Undefined if the setting is absent. */
  amount(name: string): number | undefined {
    return amountOf(this.values(name)[0] ?? "");
  }

  /** The admin workstation's folder for this server. */
  get folder(): string {
    return folderOf(this.values("server_name")[0]);
  }

  /** The provisioner's permissions name each node, even if the node's own entry has been removed. */
  get nodes(): string[] {
    // An agent's permissions also name retired and blocked nodes, but not with INFO.
    return [...new Set(this.text.match(/(?<=\.INFO\.THSM_REQ\.node-)[\w-]+/g))];
  }
}

const seconds: Readonly<Record<string, number>> = { ns: 1e-9, us: 1e-6, ms: 1e-3, s: 1 };

/** Converts a size to bytes, and a duration to seconds. K is 1000, and KB is 1024. */
function amountOf(value: string): number | undefined {
  const [, digits, unit = ""] = /^(\d+(?:\.\d+)?)([num]?s|[KMGT](?:i?B?))?$/i.exec(value) ?? [];
  if (digits === undefined) return undefined;
  const power = unit === "" ? 0 : "KMGT".indexOf(unit.charAt(0).toUpperCase()) + 1;
  return Number(digits) * (seconds[unit] ?? (unit.length > 1 ? 1024 : 1000) ** power);
}

/** A setting's names, its lowest workable value, and what the server does below that value. */
type Minimum = readonly [names: string, value: string, effect: string];

const minimums: readonly Minimum[] = [
  ["max_payload|max_pay", `${maxPayload}`, "rejects long messages"],
  ["max_pending", "8MB", "disconnects members as slow consumers"],
  ["max_control_line", "1024", "rejects logins and long subjects"],
  ["max_subscriptions|max_subs", "32", "refuses subscriptions"],
  ["max_subscription_tokens|max_sub_tokens", "12", "refuses subscriptions"],
  ["max_streams", "5", "cannot hold all streams"],
  ["max_ack_pending", "1000", "refuses the nodes' consumers"],
  ["write_deadline|ping_interval", "1s", "disconnects members after a brief delay"],
  ["timeout", "0.5", "closes connections before the login is complete"],
];

/**
 * Describes each setting that keeps members from working, and its correction. `hosts` are the names in the server's
 * certificate. `reservedBytes` is the sum of the streams' capacities.
 */
export function settingFaults(
  config: ServerConfig,
  hosts: readonly string[],
  reservedBytes: number,
): string[] {
  const { text, users, nodes } = config;
  const isStandalone = !text.includes("nats-route:");
  // A command such as thsm status needs a connection besides those of the services.
  const connections = nodes.length + 2 * users.filter(({ role }) => role === "client").length + 1;
  const all: Minimum[] = [
    ...minimums,
    ["max_connections|max_conn", `${isStandalone ? connections : 1}`, "refuses members"],
    ["max_consumers", `${nodes.length}`, "cannot hold the nodes' consumers"],
  ];
  const faults = all.flatMap(([names, minimum, effect]) =>
    names.split("|").flatMap((name) =>
      config.values(name).flatMap((value) =>
        // Zero selects the default, or no limit.
        (amountOf(value) || Infinity) < (amountOf(minimum) ?? 0)
          ? `has ${name}: ${value}, so the server ${effect}: set it to at least ${minimum}`
          : [],
      ),
    ),
  );
  // The server's limit comes first, and that of the account THSM second.
  const [ofServer = "", ...ofAccounts] = config.values("max_file|max_file_store");
  const promised = ofAccounts.reduce((sum, value) => sum + (amountOf(value) ?? 0), 0);
  const limits = [
    [ofServer, Math.max(promised, reservedBytes), "the sum of the accounts' limits"],
    [ofAccounts[0] ?? "", reservedBytes, "the capacity of the streams"],
  ] as const;
  for (const [value, minimum, what] of limits) {
    if ((amountOf(value) ?? Infinity) >= minimum) continue;
    faults.push(
      `has max_file: ${value}, which is less than ${what}: set it to at least ${minimum}`,
    );
  }
  const [, host, port] = /^(.*):(\d+)$/.exec(config.values("listen")[0] ?? "") ?? [];
  const remote = hosts.filter((one) => !isLoopback(one) && one !== "0:0:0:0:0:0:0:1");
  if (host !== undefined && isLoopback(host) && remote.length > 0) {
    faults.push(
      `listens only on ${host}, so other machines cannot reach it as ${remote.join(", ")}: set listen: "0.0.0.0:${port}"`,
    );
  }
  if (config.values("handshake_first")[0] === "true")
    faults.push("has handshake_first: true, which members do not support: remove that line");
  if (nodes.length === 0) return faults;
  if (host !== undefined && !isLoopback(host) && config.values("cert_file").length === 0)
    faults.push("has no tls section, but members connect only with TLS: put the section back");
  if (/^\s*THSM\b[\s:={]*(jetstream[\s:=]*"?(disabled|false)|users)/m.test(text))
    faults.push("does not enable JetStream for the account THSM: put its jetstream line back");
  return [...faults, ...userFaults(config)];
}

function userFaults({ users, text, nodes }: ServerConfig): string[] {
  const absent = nodes.filter((node) => !text.includes(`"_INBOX_${node}.>"`));
  const lacking = users.flatMap(({ role, name, entry }) => {
    const needed = Object.entries(permissionsByRole).find(([one]) => one === role)?.[1](name);
    // Only nats-server 2.16 needs the second form of acknowledgement, which older files lack.
    const published = needed?.publish.allow.filter((subject) => !isHint(subject)) ?? [];
    const subjects = [...published, ...(needed?.subscribe.allow ?? [])].filter(
      (subject) => !entry.includes(`"${subject}"`) && !subject.startsWith("$JS.ACK._."),
    );
    if (subjects.length === 0) return [];
    return `does not permit ${role} ${name} to use ${subjects.join(", ")}: put these permissions back`;
  });
  return [...absent.map((node) => `has no user for node ${node}: put its entry back`), ...lacking];
}
