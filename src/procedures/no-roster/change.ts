/** @module `thsm cluster change` in a cluster without a roster: it rewrites the directory, and lists which files to copy where. */
import { resolve } from "node:path";
import { HsmError } from "../../errors.js";
import { keysIn, type KeysFlags } from "../cluster/keys-plan.js";
import { chooseThreshold } from "../cluster/threshold.js";
import { extendCluster } from "./files.js";
import { readPlan, tokensOf, type TokenPlan } from "../../deployment/cluster-plan.js";
import { majorityOf } from "../../util/threshold.js";
import { requireAuthorities } from "../../deployment/workstation.js";
import { fingerprintOf, readParts, type PublicPart } from "../../deployment/public-part.js";

/** The flags of `thsm cluster change` that need no roster. */
export const flagsWithoutRoster: readonly string[] = [
  "--dir",
  "--retire",
  "--token",
  "--threshold",
  "--dealerless",
  "--custodians",
  "--custodian-threshold",
];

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

export function describeSteps({ steps, added, warning }: ChangedCluster): string {
  const heading =
    warning === undefined
      ? [
          "Next steps, in this order (signing continues if each key can spare a node, which thsm status shows):",
        ]
      : [`WARNING ${warning}`, "Next steps, in this order:"];
  return [
    ...added.map(({ role, name, fingerprint }) => `${fingerprint}  ${role} ${name}`),
    ...heading,
    ...steps.map((step, index) => `${index + 1}. ${step}`),
  ].join("\n");
}

/** @throws HsmError `ERR_INVALID_ARGUMENT`, `ERR_INVALID_CONFIG`; in both cases nothing has been changed */
export async function changeCluster(
  files: readonly string[],
  flags: ChangeFlags,
): Promise<ChangedCluster> {
  const { plan, parts } = await readPlan(resolve(flags.dir));
  const added = await readParts(files);
  const { dealerless = false } = flags;
  const keys = await keysIn({ ...flags, dealerless }, plan.keys ?? {});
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
  requireAuthorities(plan, added);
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
    ...(isNodes ? [`Run: thsm cluster provision --dir ${plan.dir}`] : []),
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
  "Restore each of them from its backup with thsm backup restore (docs/keys/backup.md)",
  "If thsm status still reports shares on retired nodes, run on a client of every token, as the daemon's user: thsm key redeal --all",
];

/** The steps that give the new nodes shares of the existing keys. */
function redealSteps(added: readonly string[], retired: readonly string[]): string[] {
  if (added.length + retired.length === 0) return [];
  const [node, old] = [added[0], retired[0]];
  const isReplaced = added.length === 1 && retired.length === 1;
  const command = isReplaced ? `thsm key move ${old} ${node}` : "thsm key redeal --all";
  return [
    `To redeal the existing keys, run on a client of every token, as the daemon's user: ${command}`,
    "On the nodes that this command lists, until enough have approved, run: thsm node approve",
  ];
}

function shown(part: PublicPart): ChangedCluster["added"][number] {
  return { role: part.role, name: part.name, fingerprint: fingerprintOf(part) };
}
