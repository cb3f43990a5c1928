/**
 * `thsm cluster change` and `renew`: add members, retire members and renew certificates, using the directory
 * from `thsm cluster create`. Both print which files to copy where, and in which order.
 *
 * @module
 */
import { access } from "node:fs/promises";
import { join, resolve } from "node:path";
import type { Command } from "commander";
import { HsmError } from "../errors.js";
import { caFolder, writeCertificates } from "../deployment/cluster-certificates.js";
import { extendCluster } from "../deployment/cluster-files.js";
import { readPlan, tokensOf, type TokenPlan } from "../deployment/cluster-plan.js";
import { majorityOf } from "../util/threshold.js";
import { print, type GlobalOptions } from "./context.js";
import { exitCodes } from "./exit-codes.js";
import {
  custodiansOption,
  custodianThresholdOption,
  keysIn,
  type KeysFlags,
} from "./keys-flags.js";
import { collect, parseToken } from "./parse.js";
import { chooseThreshold } from "./parties.js";
import { fingerprintOf, readPart, type PublicPart } from "../deployment/public-part.js";

export interface ChangeFlags extends KeysFlags {
  readonly dir: string;
  readonly token: readonly TokenPlan[];
  readonly retire: readonly string[];
  readonly threshold?: number;
}

export interface ChangedCluster {
  readonly dir: string;
  readonly added: readonly { role: string; name: string; fingerprint: string }[];
  readonly retired: readonly string[];
  /** The remaining manual steps, in order. */
  readonly steps: readonly string[];
  /** Why signing may stop during the steps. Absent if it continues. */
  readonly warning?: string;
}

export function addChangeCommands(program: Command, cluster: Command): void {
  const show = ({ steps, ...changed }: ChangedCluster): void => {
    const added = changed.added.map(
      ({ role, name, fingerprint }) => `${fingerprint}  ${role} ${name}`,
    );
    const todo = steps.map((step, index) => `${index + 1}. ${step}`);
    const heading =
      changed.warning === undefined
        ? [
            "Next steps, in this order (signing continues if each key can spare a node, which thsm status shows):",
          ]
        : [`WARNING ${changed.warning}`, "Next steps, in this order:"];
    const text = [...added, ...heading, ...todo].join("\n");
    print(program.opts<GlobalOptions>(), { steps, ...changed }, text);
  };
  const directory =
    "the cluster directory from 'thsm cluster create' or 'thsm init', including ca/ (required)";
  cluster
    .command("change")
    .description(
      "add or retire members of a running cluster, or change a token's clients or [keys]",
    )
    .argument("[public...]", "the NAME.public.toml file of each new member")
    .requiredOption("--dir <dir>", directory)
    .option(
      "--retire <name>",
      "retire a node or client that is permanently gone or compromised (repeatable)",
      collect,
      [],
    )
    .option(
      "--token <name=clients>",
      "set the complete list of a token's clients (repeatable)",
      parseToken,
      [],
    )
    .option(
      "--threshold <k>",
      "number of nodes needed to sign with new keys (default: unchanged)",
      Number,
    )
    .option(
      "--dealerless",
      "add or update [keys] in cluster.toml, so that the nodes generate and move keys without a dealer",
    )
    .addOption(custodiansOption())
    .addOption(custodianThresholdOption())
    .addHelpText(
      "after",
      `
Run this on the admin workstation. The command updates the files in --dir and
prints which of them to copy to which host. A new member first runs
'thsm identity create' on its own host, and sends you only its NAME.public.toml.

A new node has no share of an existing key until you redeal that key. The last
printed steps show how, and 'thsm key list' shows which nodes lack a share.
Redeal promptly: a key is lost if fewer than k of its nodes remain.

A retired node stays in cluster.toml, because older keys refer to it, but it
cannot log in and receives no new keys. A retired client loses its login and all
its tokens. Upgrade all members before you retire a client: releases up to 0.2.0
reject a cluster.toml that has one. See docs/members.md.

Upgrade all members before you specify --dealerless, too. Later changes keep the
section [keys], and its threshold follows --threshold. See docs/upgrade.md.

Examples:
  # Let the nodes generate and move keys
  thsm cluster change --dir ./cluster --dealerless --custodians *.custodian.toml
  # Add a second name server
  thsm cluster change --dir ./cluster --token dns=alice,bob bob.public.toml
  # Replace the failed node n2 with n6
  thsm cluster change --dir ./cluster --retire n2 n6.public.toml

${exitCodes}`,
    )
    .action(async (files: string[], flags: ChangeFlags) => show(await changeCluster(files, flags)));
  cluster
    .command("renew")
    .description("renew the TLS certificates of all members and NATS servers for 825 days")
    .requiredOption("--dir <dir>", directory)
    .addHelpText(
      "after",
      `
Run this on the admin workstation before the certificates expire, because a
member with an expired certificate cannot connect. The private keys do not
change. The command prints which files to copy to which host. See
docs/members.md, “Certificates”.

Example:
  thsm cluster renew --dir ./cluster

${exitCodes}`,
    )
    .action(async ({ dir }: Pick<ChangeFlags, "dir">) => show(await renewCertificates(dir)));
}

/** @throws HsmError `ERR_INVALID_ARGUMENT`, `ERR_INVALID_CONFIG`; in both cases nothing has been changed */
export async function changeCluster(
  files: readonly string[],
  flags: ChangeFlags,
): Promise<ChangedCluster> {
  const { plan, parts } = await readPlan(resolve(flags.dir));
  const added = await Promise.all(files.map((file) => readPart(file)));
  const { dealerless = false } = flags;
  const keys = await keysIn({ ...flags, dealerless }, plan.keys);
  const changesMembers = added.length + flags.retire.length + flags.token.length > 0;
  if (!changesMembers && !dealerless) {
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      "nothing to change: specify a NAME.public.toml file, --retire, --token or --dealerless",
    );
  }
  if (added.some(({ role }) => role === "server")) {
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      "this command cannot add a NATS server. To replace a server, give the new machine the name, directory and keys of the old one",
    );
  }
  const nodes = [...parts, ...added].flatMap(({ role, name }) => (role === "node" ? [name] : []));
  const clients = parts.flatMap(({ role, name }) => (role === "client" ? [name] : []));
  const unknownName = flags.retire.find((name) => !nodes.includes(name) && !clients.includes(name));
  if (unknownName !== undefined) {
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      `--retire: the cluster has no node or client named ${unknownName}`,
    );
  }
  const retired = [...new Set([...(plan.retired ?? []), ...flags.retire])];
  const threshold = flags.threshold ?? plan.threshold;
  const parties = nodes.filter((name) => !retired.includes(name)).length;
  if (threshold !== undefined) chooseThreshold({ parties, threshold });
  const named = flags.token.map(({ name }) => name);
  const unchanged = plan.tokens
    .filter(({ name }) => !named.includes(name))
    .map((one) => ({
      name: one.name,
      clients: one.clients.filter((name) => !retired.includes(name)),
    }));
  const tokens = [...unchanged, ...flags.token];
  if (plan.tls) await requireAuthority(plan.dir);
  const next = {
    ...plan,
    ...keys,
    tokens,
    retired,
    ...(threshold === undefined ? {} : { threshold }),
  };
  await extendCluster(next, parts, added);

  const isNodes = added.some(({ role }) => role === "node");
  const installSteps = (isWanted: (part: PublicPart) => boolean): string[] =>
    added
      .filter(isWanted)
      .map(
        (part) =>
          `Copy the contents of ${plan.folderOf(part)}/ to the host of ${part.name}, next to its keys, and start it`,
      );
  const gained = parts.filter(({ name }) => {
    const before = tokensOf(plan, name);
    return tokensOf(next, name).some((token) => !before.includes(token));
  });
  const holders = parts.flatMap(({ role, name }) =>
    role === "node" && plan.retired?.includes(name) !== true ? [name] : [],
  );
  const left = holders.filter((name) => !retired.includes(name)).length;
  const needed = plan.threshold ?? majorityOf(holders.length);
  const steps = [
    ...(dealerless
      ? [
          "Upgrade every node, client, operator and auditor first: releases up to 0.2.0 reject a cluster.toml with [keys]",
        ]
      : []),
    ...(changesMembers
      ? [
          `Copy each NATS server's server.conf from ${plan.dir} to that server, reapply any local changes, and run there: nats-server --signal reload`,
        ]
      : []),
    ...(isNodes ? [`Run: thsm provision --dir ${plan.dir}`] : []),
    ...installSteps(({ role }) => role === "node"),
    ...(dealerless
      ? nodesFirstSteps
      : [
          'Copy cluster.toml from any member\'s directory to all existing members. Restart the nodes one at a time, and wait until each logs "serving". Then restart the daemons',
        ]),
    ...(flags.threshold === undefined
      ? []
      : [`Set threshold = ${threshold} in each client.toml before you restart its daemon`]),
    ...gained.map(
      (part) =>
        `Copy ${plan.folderOf(part)}/pkcs11.conf to the host of ${part.name}, so that applications find the new token`,
    ),
    // Other new members start only now, because nodes reject members that are not in their cluster.toml.
    ...installSteps(({ role }) => role !== "node"),
    ...(left < needed
      ? restoreSteps
      : redealSteps(
          added.flatMap(({ role, name }) => (role === "node" ? [name] : [])),
          flags.retire.filter((name) => nodes.includes(name)),
        )),
  ];
  const warning = quorumWarning(left, needed);
  return { dir: plan.dir, added: added.map(shown), retired, steps, ...(warning && { warning }) };
}

/** The workstation has no record of keys, so this assumes that all nodes hold them with the cluster's threshold. */
function quorumWarning(left: number, needed: number): string | undefined {
  if (left > needed) return undefined;
  const start = `${left} of the existing nodes ${left === 1 ? "remains" : "remain"}, and a key needs ${needed}`;
  return left === needed
    ? `${start}, so signing stops while any of them restarts`
    : `${start}. Such keys stop signing, and cannot be redealt: you must restore them from their backups. If the retired nodes still work, redeal the keys before you apply this change`;
}

/** A client with the new `[keys]` proposes keys that nodes with the old file refuse. */
const nodesFirstSteps: readonly string[] = [
  'Copy cluster.toml from any member\'s directory to the existing nodes. Restart them one at a time, and wait until each logs "serving"',
  "Only then copy cluster.toml to the clients, operators and auditors, and restart the daemons",
];

const restoreSteps: readonly string[] = [
  "Run thsm status, which names the keys that have too few shares",
  "Restore each of them from its backup with thsm key restore (docs/backup.md)",
  "If thsm status still reports shares on retired nodes, run on a name server, as the daemon's user: thsm key redeal --all",
];

/** The steps that give the new nodes shares of the existing keys. */
function redealSteps(added: readonly string[], retired: readonly string[]): string[] {
  if (added.length + retired.length === 0) return [];
  const [node, old] = [added[0], retired[0]];
  const isReplaced = added.length === 1 && retired.length === 1;
  const command = isReplaced ? `thsm node replace ${old} ${node}` : "thsm key redeal --all";
  return [
    `To redeal the existing keys, run on a name server, as the daemon's user: ${command}`,
    "On the nodes that this command lists, until enough have approved, run: runuser -u thsm-node -- thsm node approve --config /etc/thsm/node.toml",
  ];
}

/** @throws HsmError `ERR_INVALID_ARGUMENT` */
export async function renewCertificates(dir: string): Promise<ChangedCluster> {
  const { plan, parts } = await readPlan(resolve(dir));
  if (!plan.tls)
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      "this cluster does not use TLS, so it has no certificates to renew",
    );
  await requireAuthority(plan.dir);
  await writeCertificates(plan, parts);
  const steps = [
    `Copy each NATS server's tls/*.crt from ${plan.dir} to that server, and run there: nats-server --signal reload`,
    "Copy each member's cert.pem to its host. No restart is needed: the member reads the file when it next connects",
    "Run thsm status, which warns about certificates that expire within 30 days",
  ];
  return { dir: plan.dir, added: [], retired: plan.retired ?? [], steps };
}

function shown(part: PublicPart): ChangedCluster["added"][number] {
  return { role: part.role, name: part.name, fingerprint: fingerprintOf(part) };
}

/** Without this check, a missing CA key would be replaced by a new one that no member trusts. */
async function requireAuthority(dir: string): Promise<void> {
  const file = join(dir, caFolder, "ca.key");
  await access(file).catch((cause) => {
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      `the CA key ${file} is missing: restore ${caFolder}/ from offline storage and run the command again`,
      {
        cause,
      },
    );
  });
}
