/**
 * @module `thsm cluster change` and `renew`: a running cluster gets members, loses nodes, and has its certificates
 * made anew, out of what `thsm cluster create` left in its directory. Each says what has to go where, and in which order.
 */
import { access } from "node:fs/promises";
import { join, resolve } from "node:path";
import type { Command } from "commander";
import { HsmError } from "../errors.js";
import { caFolder, writeCertificates } from "../deployment/cluster-certificates.js";
import { extendCluster } from "../deployment/cluster-files.js";
import { readPlan, tokensOf, type TokenPlan } from "../deployment/cluster-plan.js";
import { print, type GlobalOptions } from "./context.js";
import { parseToken } from "./parse.js";
import { chooseThreshold } from "./parties.js";
import { fingerprintOf, readPart, type PublicPart } from "../deployment/public-part.js";

export interface ChangeFlags {
  readonly dir: string;
  readonly token: readonly TokenPlan[];
  readonly retire: readonly string[];
  readonly threshold?: number;
}

export interface ChangedCluster {
  readonly dir: string;
  readonly added: readonly { role: string; name: string; fingerprint: string }[];
  readonly retired: readonly string[];
  /** What is left to do, in this order. */
  readonly steps: readonly string[];
}

export function addChangeCommands(program: Command, cluster: Command): void {
  const show = ({ steps, ...made }: ChangedCluster): void => {
    const added = made.added.map(
      ({ role, name, fingerprint }) => `${fingerprint}  ${role} ${name}`,
    );
    const todo = steps.map((step, index) => `${index + 1}. ${step}`);
    const text = [...added, "Now, in this order; signing goes on meanwhile:", ...todo].join("\n");
    print(program.opts<GlobalOptions>(), { steps, ...made }, text);
  };
  const directory = "what thsm cluster create or thsm init made, with its ca/";
  cluster
    .command("change")
    .description(
      "let members into a running cluster, replace a dead node, give a token to a client",
    )
    .argument("[public...]", "NAME.public.toml of who is new")
    .requiredOption("--dir <dir>", directory)
    .option(
      "--retire <name>",
      "a node or client that never comes back, or was compromised (repeatable)",
      (name: string, before: readonly string[]) => [...before, name],
      [],
    )
    .option(
      "--token <name=clients>",
      "a token and all clients that may use it from now on; once for each token",
      parseToken,
      [],
    )
    .option("--threshold <k>", "how many nodes sign with new keys, when that changes", Number)
    .addHelpText(
      "after",
      `
The new member makes its keys on its own host with thsm identity create; only NAME.public.toml comes here.
A node has no share of keys that are older than it until they are dealt anew: the last step says how, and thsm key list
names who lacks a share. Do it before more nodes die than the keys can spare. Retired nodes stay in cluster.toml, because
old keys name them, but cannot log in and get no new key. A retired client loses its login and all its tokens. Upgrade
all members before you retire a client: releases up to 0.2.0 refuse such a cluster.toml.

  thsm cluster change --dir ./cluster --token dns=alice,bob bob.public.toml      a second name server
  thsm cluster change --dir ./cluster --retire n2 n6.public.toml                 a node in place of a dead one`,
    )
    .action(async (files: string[], flags: ChangeFlags) => show(await changeCluster(files, flags)));
  cluster
    .command("renew")
    .description("new certificates for everybody's present keys, for another 825 days")
    .requiredOption("--dir <dir>", directory)
    .addHelpText("after", "\n  thsm cluster renew --dir ./cluster")
    .action(async ({ dir }: Pick<ChangeFlags, "dir">) => show(await renewCertificates(dir)));
}

/** @throws HsmError `ERR_INVALID_ARGUMENT`, `ERR_INVALID_CONFIG`; nothing has changed then */
export async function changeCluster(
  files: readonly string[],
  flags: ChangeFlags,
): Promise<ChangedCluster> {
  const { plan, parts } = await readPlan(resolve(flags.dir));
  const added = await Promise.all(files.map((file) => readPart(file)));
  if (added.length + flags.retire.length + flags.token.length === 0) {
    throw new HsmError("ERR_INVALID_ARGUMENT", "nothing to change: see --help");
  }
  if (added.some(({ role }) => role === "server")) {
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      "NATS servers are not added this way: a new machine takes the name, folder and keys of the one that it replaces",
    );
  }
  const nodes = [...parts, ...added].flatMap(({ role, name }) => (role === "node" ? [name] : []));
  const clients = parts.flatMap(({ role, name }) => (role === "client" ? [name] : []));
  const stranger = flags.retire.find((name) => !nodes.includes(name) && !clients.includes(name));
  if (stranger !== undefined) {
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      `--retire: no node is named ${stranger}, and no client`,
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
  const next = { ...plan, tokens, retired, ...(threshold === undefined ? {} : { threshold }) };
  await extendCluster(next, parts, added);

  const isNodes = added.some(({ role }) => role === "node");
  const arrive = (isWanted: (part: PublicPart) => boolean): string[] =>
    added
      .filter(isWanted)
      .map((part) => `${plan.folderOf(part)}/ to its host, where its keys are; start it`);
  const gained = parts.filter(({ name }) => {
    const before = tokensOf(plan, name);
    return tokensOf(next, name).some((token) => !before.includes(token));
  });
  const steps = [
    `to each NATS server its server.conf out of ${plan.dir} (make changes of your own in it again), then there: nats-server --signal reload`,
    ...(isNodes ? [`thsm provision --dir ${plan.dir}`] : []),
    ...arrive(({ role }) => role === "node"),
    'cluster.toml out of any of these folders to every other member; restart nodes one after another, each when the one before logs "serving", then the daemons',
    ...(flags.threshold === undefined
      ? []
      : [`threshold = ${threshold} in each client.toml, before its daemon restarts`]),
    ...gained.map(
      (part) => `${plan.folderOf(part)}/pkcs11.conf to its host: programs find the new token by it`,
    ),
    // Nodes refuse whom they do not know yet.
    ...arrive(({ role }) => role !== "node"),
    ...redealSteps(
      added.flatMap(({ role, name }) => (role === "node" ? [name] : [])),
      flags.retire.filter((name) => nodes.includes(name)),
    ),
  ];
  return { dir: plan.dir, added: added.map(shown), retired, steps };
}

/** What gives the new nodes their shares of the keys that there are. */
function redealSteps(added: readonly string[], retired: readonly string[]): string[] {
  if (added.length + retired.length === 0) return [];
  const [node, old] = [added[0], retired[0]];
  const isReplaced = added.length === 1 && retired.length === 1;
  const command = isReplaced ? `thsm node replace ${old} ${node}` : "thsm key redeal --all";
  return [
    `on a name server, as its daemon's user, for the keys that there are: ${command}`,
    "on the nodes that it names, until enough have approved: runuser -u thsm-node -- thsm node approve --config /etc/thsm/node.toml",
  ];
}

/** @throws HsmError `ERR_INVALID_ARGUMENT` */
export async function renewCertificates(dir: string): Promise<ChangedCluster> {
  const { plan, parts } = await readPlan(resolve(dir));
  if (!plan.tls) throw new HsmError("ERR_INVALID_ARGUMENT", "this cluster has no certificates");
  await requireAuthority(plan.dir);
  await writeCertificates(plan, parts);
  const steps = [
    `to each NATS server its tls/*.crt out of ${plan.dir}, then there: nats-server --signal reload`,
    "to each member its cert.pem; nothing is restarted: it is read at the next connection",
    "thsm status, which warns of each certificate that ends within 30 days",
  ];
  return { dir: plan.dir, added: [], retired: plan.retired ?? [], steps };
}

function shown(part: PublicPart): ChangedCluster["added"][number] {
  return { role: part.role, name: part.name, fingerprint: fingerprintOf(part) };
}

/** Without it a new one would be made, which nobody in the cluster knows. */
async function requireAuthority(dir: string): Promise<void> {
  const file = join(dir, caFolder, "ca.key");
  await access(file).catch((cause) => {
    throw new HsmError("ERR_INVALID_ARGUMENT", `${file} is needed: put ${caFolder}/ back for now`, {
      cause,
    });
  });
}
