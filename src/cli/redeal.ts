/** @module `thsm key redeal` and `thsm node replace`: other nodes, or another threshold, for keys that there are. */
import { InvalidArgumentError, type Command } from "commander";
import {
  oneLine,
  type HsmClient,
  type KeyInfo,
  type OpenReceipts,
  type RedealOptions,
  type RedealProgress,
  type RedealResult,
  type RedealWish,
} from "../client/index.js";
import { HsmError } from "../errors.js";
import { readCluster } from "../identity/cluster.js";
import { memberName } from "../identity/names.js";
import { backupIn, withBackupFlags, type BackupFlags } from "./backup-flags.js";
import {
  chooseKey,
  clusterFileOf,
  login,
  print,
  say,
  untilInterrupted,
  withClient,
  type GlobalOptions,
} from "./context.js";

export interface RedealFlags {
  readonly token?: string;
  readonly threshold?: number;
  readonly reason?: string;
  readonly without: readonly string[];
  readonly wait: number;
}

interface KeyRedealFlags extends RedealFlags, BackupFlags {
  readonly all?: boolean;
  readonly client: readonly string[];
  readonly nodes?: readonly string[];
  readonly lost: readonly string[];
}

const howItGoes = `
The operators of the nodes that hold a key now have to approve, k of them, each on the node's own console with
  thsm node approve --config /etc/thsm/node.toml
and all of them when fewer nodes shall sign than now. Read them the fingerprint that this command shows: they must type it.
Then a process on this machine puts the key together, deals it,
and ends. Signing goes on all the while, and the public key stays. Ctrl-C ends it; nothing has changed then.`;

export function addKeyRedeal(key: Command, program: Command): void {
  const command = withTokenFlags(
    key
      .command("redeal")
      .description(
        "give keys to other nodes, or a backup to custodians, or let another number of nodes sign",
      )
      .argument("[keys...]", "labels, ids, or beginnings of ids")
      .option("--all", "all keys of the token, or of all this client's tokens")
      .option(
        "--client <name>",
        "only this client may sign from then on (repeatable); all holders must approve",
        collect,
        [],
      )
      .option(
        "--nodes <names>",
        "who shall hold them, as n1,n2,n3 (default: all nodes)",
        parseNames,
      )
      .option(
        "--lost <node>",
        "one that never comes back with its share; again for more",
        collect,
        [],
      ),
  );
  withBackupFlags(command)
    .addHelpText(
      "after",
      `${howItGoes}

That custodians can open a key, all its holders have to approve.

  thsm key redeal --all                          to all nodes that there are now
  thsm key redeal zsk --nodes n1,n2,n3 --threshold 2
  thsm key redeal ksk --custodians *.custodian.toml --backup /var/lib/thsm/backup`,
    )
    .action(async (wanted: string[], flags: KeyRedealFlags) => {
      if (wanted.length > 0 === (flags.all === true)) {
        throw new HsmError("ERR_INVALID_ARGUMENT", "say which keys, or --all");
      }
      const backup = await backupIn(flags);
      const wishesOf = async (client: HsmClient): Promise<RedealWish[]> => {
        const keys =
          flags.all === true
            ? await keysOf(client, flags.token)
            : await Promise.all(wanted.map((one) => chooseKey(client, flags.token, one)));
        const all = await servingNodes(program);
        const nodes = flags.nodes ?? all;
        const clients = flags.client.length === 0 ? {} : { clients: [...new Set(flags.client)] };
        const terms = { nodes, ...thresholdIn(flags), ...clients };
        return keys.map(({ keyId }) => Object.assign({ keyId }, terms));
      };
      await redeal(program, flags, wishesOf, backup);
    });
}

export function addNodeReplace(node: Command, program: Command): void {
  withTokenFlags(
    node
      .command("replace")
      .description("give all shares of one node to another, of every key of this client's tokens")
      .argument("<old>", "the node that has them")
      .argument("<new>", "the one that shall have them")
      .option("--lost", "the old one never comes back with its shares"),
  )
    .addHelpText(
      "after",
      `${howItGoes}

First let the new node into the cluster: thsm cluster change --retire n2 n6.public.toml, and what it prints. A node that
is retired counts as lost with its shares. One that is not has to run, and erases them.

  thsm node replace n2 n6`,
    )
    .action(async (old: string, next: string, flags: RedealFlags & { lost?: boolean }) => {
      const reason = flags.reason ?? `${next} in place of ${old}`;
      const lost = flags.lost === true ? [old] : [];
      await redeal(program, { ...flags, reason, lost }, async (client) => {
        const keys = (await keysOf(client, flags.token)).filter(({ parties }) =>
          parties.includes(old),
        );
        if (keys.length === 0) {
          throw new HsmError("ERR_UNKNOWN_KEY", `no key has a share on a node ${old}`);
        }
        return keys.map((one) => {
          const nodes = one.parties.map((name) => (name === old ? next : name));
          return { keyId: one.keyId, nodes, ...thresholdIn(flags) };
        });
      });
    });
}

function withTokenFlags(command: Command): Command {
  return withRedealFlags(command.option("--token <name>", "only this token's keys"), 60);
}

/** `wait`: how many minutes, unless somebody says otherwise. */
export function withRedealFlags(command: Command, wait: number): Command {
  return command
    .option(
      "--threshold <k>",
      "how many nodes sign from then on (default: as now, if so many can)",
      parseCount,
    )
    .option("--reason <text>", "what the nodes' operators read")
    .option("--without <client>", "one that need not follow now; again for more", collect, [])
    .option("--wait <minutes>", "how long people have to approve", parseCount, wait);
}

async function redeal(
  program: Command,
  flags: Pick<KeyRedealFlags, "reason" | "without" | "wait" | "lost">,
  wishesOf: (client: HsmClient) => Promise<RedealWish[]>,
  backup: Pick<RedealOptions, "backup"> = {},
): Promise<void> {
  await showRedeal(program, async (client, run) => {
    const wishes = await wishesOf(client);
    if (wishes.length === 0) throw new HsmError("ERR_UNKNOWN_KEY", "there is no such key");
    const { reason = "another choice of nodes", without, lost, wait } = flags;
    const timeoutMs = wait * 60_000;
    return await client.redealKeys({ wishes, reason, without, lost, ...backup, timeoutMs, ...run });
  });
}

/** Says how far keys are that are dealt anew, and what came of it; Ctrl-C ends it. */
export async function showRedeal(
  program: Command,
  deal: (
    client: HsmClient,
    run: Pick<RedealOptions, "signal" | "onProgress" | "onFingerprint">,
  ) => Promise<readonly RedealResult[]>,
): Promise<void> {
  const options = program.opts<GlobalOptions>();
  await withClient(options, async (client) => {
    await login(options, client);
    let labels = await labelsOf(client);
    const nameOf = (keyId: string): string => labels.get(keyId) ?? keyId;
    const results = await deal(client, {
      signal: untilInterrupted(),
      onProgress: (so) => say(lines(describeProgress(so, nameOf(so.keyId)))),
      onFingerprint: ({ nodes, fingerprint }) =>
        say(`fingerprint for the administrators of ${nodes.join(", ")}: ${fingerprint}`),
    });
    // Some may be new.
    labels = await labelsOf(client);
    print(
      options,
      results,
      results.map((one) => oneLine(describeResult(one, nameOf(one.keyId)))).join("\n"),
    );
    if (results.some(({ failure }) => failure !== undefined)) process.exitCode = 2;
  });
}

export async function keysOf(client: HsmClient, token: string | undefined): Promise<KeyInfo[]> {
  const tokens = token === undefined ? client.tokens : [token];
  const keys = (await Promise.all(tokens.map((name) => client.keys(name)))).flat();
  // A program's session key ends with the program.
  return keys.filter(({ owner }) => owner === undefined);
}

export async function labelsOf(client: HsmClient): Promise<ReadonlyMap<string, string>> {
  const keys = await keysOf(client, undefined);
  return new Map(
    keys.map(({ keyId, label }) => [keyId, `${JSON.stringify(label)} (${keyId.slice(0, 8)})`]),
  );
}

async function servingNodes(program: Command): Promise<string[]> {
  const cluster = await readCluster(await clusterFileOf(program.opts<GlobalOptions>()));
  return cluster.parties.map(({ name }) => name);
}

function thresholdIn({ threshold }: RedealFlags): Pick<RedealWish, "threshold"> {
  return threshold === undefined ? {} : { threshold };
}

/** Labels and names are others' words: each line stays one. */
function lines(text: string): string {
  return text.split("\n").map(oneLine).join("\n");
}

function describeProgress(
  { hash, step, nodes, total, open }: RedealProgress,
  name: string,
): string {
  const who = nodes.join(", ");
  switch (step) {
    case "proposed":
      return `key ${name}: ${total} of these have to approve: ${open.join(", ")}\n  wish ${hash}`;
    case "approved":
      return `key ${name}: approved by ${who || "nobody yet"}, ${total} needed`;
    case "vouched":
      return `key ${name}: ${who} gave their parts, ${total} needed`;
    case "given":
      return `key ${name}: ${who} gave their shares`;
    case "dealt":
      return `key ${name}: dealt anew`;
    case "accepted":
      return `key ${name}: ${nodes.length} of ${total} nodes have their new shares`;
    case "active":
      return `key ${name}: ${who} sign from now on`;
  }
}

function describeResult(
  { keyId, failure, formerly, isRehearsed, epoch, threshold, nodes, ...receipts }: RedealResult,
  name: string,
): string {
  const holders = `${threshold} of ${nodes.join(", ")}`;
  if (isRehearsed === true) {
    return failure === undefined
      ? `key ${name} would come back; nothing was changed`
      : `key ${name} would NOT come back: ${failure}`;
  }
  if (formerly !== undefined) {
    return failure === undefined
      ? `key ${name} is back as ${keyId}, with the same public key; it signs by ${holders}. Its label and CKA_ID are those of the day of the backup`
      : `key ${name} did not come back: ${failure}`;
  }
  if (failure !== undefined) {
    return `key ${name} was not dealt anew: ${failure}; it signs as before, by ${holders}`;
  }
  return `key ${name} signs by ${holders} (epoch ${epoch}); ${describeReceipts(receipts)}`;
}

export function describeReceipts({ pending, unconfirmed }: OpenReceipts): string {
  if (pending.length === 0) return "no older share is left";
  return unconfirmed.length === 0
    ? `still to erase older shares, when they run: ${pending.join(", ")}`
    : `older shares stay until ${unconfirmed.join(", ")} has confirmed its new one: start it, or replace it`;
}

export function parseNames(text: string): string[] {
  const names = text.split(",");
  if (names.every((name) => memberName.test(name))) return names;
  throw new InvalidArgumentError("expected names of nodes, as n1,n2,n3");
}

export function parseCount(text: string): number {
  if (!/^[1-9]\d{0,4}$/.test(text)) throw new InvalidArgumentError("expected a positive number");
  return Number(text);
}

export function collect(name: string, before: readonly string[]): string[] {
  return [...before, name];
}
