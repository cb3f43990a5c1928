/**
 * `thsm key redeal` and `thsm key move`: change the nodes or the threshold of existing keys.
 *
 * @module
 */
import type { Command } from "commander";
import type {
  ApprovalFingerprint,
  HsmClient,
  KeyInfo,
  RedealOptions,
  RedealProgress,
  RedealResult,
  RedealWish,
} from "../../client/index.js";
import { HsmError } from "../../errors.js";
import { readCluster } from "../../identity/cluster.js";
import { printMessage } from "../../process/terminal.js";
import { oneLine } from "../../util/one-line.js";
import { describeRedealStep, describeRedeal } from "../../reports/key/changes.js";
import {
  isFinished,
  type OnPlanned,
  redealKeys,
  replacementsOf,
} from "../../procedures/key/redeal.js";
import { lastingKeys } from "../../procedures/key/select.js";
import { chooseKey } from "../../procedures/choose-key.js";
import { clusterFileOf, withClient, configFile } from "../../procedures/member-config.js";
import { backupIn, withBackupFlags, type BackupFlags } from "./backup-flags.js";
import {
  announceResume,
  KeyProgress,
  resumeOption,
  printResults,
  requireKeysOrAll,
} from "./many-keys.js";
import { commandOf, reportLeftOut, type ClusterTask } from "./left-out.js";
import { login, untilInterrupted, type GlobalOptions } from "../context.js";
import { integerBetween, parseList, parseNames } from "../parse.js";
import { labelsOf } from "../../procedures/key/names.js";
import { durationOption } from "../spellings.js";

export interface RedealFlags {
  readonly token?: string;
  readonly threshold?: number;
  readonly reason?: string;
  readonly wait: number;
}

interface KeyRedealFlags extends RedealFlags, BackupFlags {
  readonly all?: boolean;
  readonly resume?: number;
  readonly dealer?: boolean;
  readonly dir?: string;
  readonly client: readonly string[];
  readonly nodes?: readonly string[];
  readonly lost: readonly string[];
  readonly repair: readonly string[];
}

const procedureHelp = `
The administrators of k nodes that currently hold a key must approve, each by
running 'thsm node approve' on their own node. All of them must approve a lower
threshold. Read them the fingerprint that this command shows: they must type it.

The nodes then reshare the key among themselves, and no machine reconstructs it.
With --dealer, a short-lived process on this machine reconstructs the key and
deals new shares. --dealer is refused for a key that the nodes generated.

A guarded key never has a dealer, and its approvers must agree to other nodes,
custodians or another threshold. The command writes a statement for them, prints
the next steps, and continues with the other keys.

Signing continues, and the public key does not change. The old shares stay in
use until every new share is stored, so you can repeat the command after a
crash. Ctrl-C cancels the request.`;

const redealExitCodes = "Exit codes: 0 success, 1 usage error, 2 at least one key was not redealt.";

export function addKeyRedeal(key: Command, program: Command): void {
  const command = withTokenFlags(
    key
      .command("redeal")
      .description("give keys new shares, to change their nodes, threshold, clients or custodians")
      .argument("[keys...]", "the keys' labels, ids, id prefixes or CKA_IDs")
      .option("--all", "select all keys of this client's tokens; --token narrows this")
      .addOption(resumeOption())
      .option(
        "--client <name>",
        "allow only this client to sign afterwards (repeatable)",
        parseList,
        [],
      )
      .option(
        "--nodes <names>",
        "the nodes that will hold the keys, such as n1,n2,n3 (default: all nodes)",
        parseNames,
      )
      .option("--lost <node>", "a node that is permanently gone (repeatable)", parseList, [])
      .option(
        "--repair <node>",
        "a node whose share is missing or damaged (repeatable)",
        parseList,
        [],
      ),
  );
  withBackupFlags(command)
    .addHelpText(
      "after",
      `${procedureHelp}

All administrators must also approve --client and --custodians.

A client can redeal only the keys of its own tokens. With --all, the command
ends by naming the other keys, and the clients on which to redeal them.

Examples:
  # Redeal all keys to all current nodes
  thsm key redeal --all
  thsm key redeal zsk --nodes n1,n2,n3 --threshold 2
  thsm key redeal zsk --repair n2
  thsm key redeal ksk --custodians *.custodian.toml \\
    --backup /var/lib/thsm-pkcs11d/backup

${redealExitCodes}`,
    )
    .action(async (wanted: string[], flags: KeyRedealFlags) => {
      requireKeysOrAll(wanted, flags);
      const backup = await backupIn(flags);
      const requestsOf = async (client: HsmClient): Promise<RedealWish[]> => {
        const keys =
          flags.all === true
            ? await lastingKeys(client, flags.token)
            : await Promise.all(
                wanted.map((one) => chooseKey(client, flags.token, one, { byTag: false })),
              );
        const cluster = await readCluster(await clusterFileOf(program.opts<GlobalOptions>()));
        const nodes = flags.nodes ?? cluster.parties.map(({ name }) => name);
        const clients = flags.client.length === 0 ? {} : { clients: [...new Set(flags.client)] };
        const terms = { nodes, repair: flags.repair, ...thresholdIn(flags), ...clients };
        const due = keys.filter((one) => !isFinished(one, terms, flags));
        announceResume(due.length, flags.resume);
        return due.map(({ keyId }) => Object.assign({ keyId }, terms));
      };
      await redeal(program, flags, requestsOf, flags.all ? redealTask(flags) : undefined, backup);
    });
}

export function addKeyMove(command: Command, program: Command): void {
  withTokenFlags(
    command
      .description("move the shares that a replaced node still holds to its successor")
      .argument("<old>", "the replaced node")
      .argument("<new>", "the node that takes its place")
      .option("--lost", "the old node is permanently gone, with its shares"),
  )
    .addHelpText(
      "after",
      `${procedureHelp}

First replace the node with 'thsm cluster change --replace'. The daemons then
move most keys by themselves, and 'thsm status' names those that need this
command. A node whose login has ended counts as lost. Otherwise the old node
must be running, so that it can erase its shares.
Only the keys of this client's tokens are redealt. The command names the others
that the old node holds. See docs/operate/members.md, “Replace a node”.

Example:
  thsm key move n2 n6

${redealExitCodes}`,
    )
    .action(async (old: string, next: string, flags: RedealFlags & { lost?: boolean }) => {
      const reason = flags.reason ?? `${next} in place of ${old}`;
      const lost = flags.lost === true ? [old] : [];
      const requestsOf = async (client: HsmClient): Promise<RedealWish[]> => {
        const requests = replacementsOf(await lastingKeys(client, flags.token), old, next);
        return requests.map((one) => Object.assign(one, thresholdIn(flags)));
      };
      await redeal(program, { ...flags, reason, lost }, requestsOf, {
        token: flags.token,
        concerns: ({ parties }) => parties.includes(old),
        command: (token) =>
          commandOf(`key move ${old} ${next} --token ${token}`, lost.length > 0 && "--lost"),
      });
    });
}

/** The advice never weakens another token's keys: it omits --dealer, and a threshold that is lower than theirs. */
function redealTask(flags: KeyRedealFlags): ClusterTask | undefined {
  const { nodes, threshold, lost, repair, custodians, custodianThreshold: opening } = flags;
  // Each token has its own clients, so --client alone concerns no other.
  const hasOtherChange = (nodes ?? threshold ?? custodians ?? lost[0] ?? repair[0]) !== undefined;
  if (flags.client.length > 0 && !hasOtherChange) return undefined;
  return {
    token: flags.token,
    concerns: () => true,
    command: (token, keys) =>
      commandOf(
        `key redeal --all --token ${token}`,
        nodes !== undefined && `--nodes ${nodes.join()}`,
        threshold !== undefined &&
          keys.every((key) => key.threshold <= threshold) &&
          `--threshold ${threshold}`,
        forHolders("--lost", lost, keys),
        forHolders("--repair", repair, keys),
        custodians !== undefined && "--custodians FILE... --backup DIR",
        opening !== undefined && `--custodian-threshold ${opening}`,
      ),
  };
}

/** The command refuses these flags for a node that has no share of the keys. */
function forHolders(flag: string, nodes: readonly string[], keys: readonly KeyInfo[]): string[] {
  return nodes
    .filter((node) => keys.some(({ parties }) => parties.includes(node)))
    .map((node) => `${flag} ${node}`);
}

function withTokenFlags(command: Command): Command {
  command
    .option("--token <name>", "select only keys of this token")
    .option(
      "--dir <dir>",
      "directory for the statements that guarded keys need (default: move-ID for each)",
    )
    .option(
      "--dealer",
      "reconstruct the keys on this machine instead of resharing them; node administrators must approve with --allow-dealer",
    );
  return withRedealFlags(command, 60);
}

/** `wait` is the default of --wait, in minutes. */
export function withRedealFlags(command: Command, wait: number): Command {
  return command
    .option(
      "--threshold <k>",
      "number of nodes needed to sign afterwards (default: unchanged if that is valid for the new nodes, otherwise a majority)",
      integerBetween(1, 99_999),
    )
    .option("--reason <text>", "the reason, which is shown to those who approve")
    .addOption(
      durationOption("--wait", "how long to wait for approvals", "minutes", 1, 99_999).default(
        wait,
      ),
    );
}

async function redeal(
  program: Command,
  flags: Pick<KeyRedealFlags, "reason" | "wait" | "lost" | "dealer" | "dir">,
  requestsOf: (client: HsmClient) => Promise<RedealWish[]>,
  task: ClusterTask | undefined,
  backup: Pick<RedealOptions, "backup"> = {},
): Promise<void> {
  const { reason = "another choice of nodes", lost, dealer: usesDealer = false } = flags;
  const terms = {
    reason,
    lost,
    usesDealer,
    timeoutMs: Math.round(flags.wait * 60_000),
    ...backup,
  };
  await showRedeal(
    program,
    async (client, run, onPlanned) => {
      const options = { wishes: await requestsOf(client), ...terms, ...run };
      return await redealKeys(client, options, flags.dir, onPlanned);
    },
    task,
  );
}

/** Runs a redeal or restore, and displays its progress and results. Ctrl-C cancels it. */
export async function showRedeal(
  program: Command,
  deal: (
    client: HsmClient,
    run: Pick<RedealOptions, "signal" | "onProgress" | "onFingerprint">,
    onPlanned: OnPlanned,
  ) => Promise<readonly RedealResult[]>,
  task?: ClusterTask,
): Promise<void> {
  const options = program.opts<GlobalOptions>();
  await withClient(options, async (client) => {
    await login(options, client);
    let nameOf = await labelsOf(client, configFile(options));
    let reshared: ReadonlySet<string> | undefined;
    const progress = new KeyProgress();
    const onProgress = (one: RedealProgress): void =>
      progress.show(
        one.step,
        describeRedealStep(one, nameOf(one.keyId), reshared?.has(one.keyId) === true).split("\n"),
      );
    const run = { signal: untilInterrupted(), onProgress, onFingerprint: printFingerprint };
    const results = await deal(client, run, (keys, ids) => {
      progress.keys = keys;
      reshared = ids;
    }).catch(async (error: unknown) => {
      // This client has nothing to do, but another one may have.
      if (task !== undefined && error instanceof HsmError && error.code === "ERR_UNKNOWN_KEY")
        await reportLeftOut({}, client, task);
      throw error;
    });
    // A restore may have created new keys.
    nameOf = await labelsOf(client, configFile(options));
    printResults(options, results, (one) => describeRedeal(one, nameOf(one.keyId)));
    for (const { keyId, isLocked } of await lastingKeys(client)) {
      if (isLocked !== true || results.every((one) => one.keyId !== keyId)) continue;
      printMessage(
        oneLine(
          `key ${nameOf(keyId)} is locked, and signs nothing until it has a guard: run thsm ceremony guard`,
        ),
      );
    }
    if (task !== undefined) await reportLeftOut(options, client, task);
  });
}

export function printFingerprint({ nodes, fingerprint }: ApprovalFingerprint): void {
  printMessage(`fingerprint for the administrators of ${nodes.join(", ")}: ${fingerprint}`);
}

function thresholdIn({ threshold }: RedealFlags): Pick<RedealWish, "threshold"> {
  return threshold === undefined ? {} : { threshold };
}
