/**
 * `thsm key redeal` and `thsm key move`: change the nodes or the threshold of existing keys.
 *
 * @module
 */
import type {
  ApprovalFingerprint,
  HsmClient,
  KeyInfo,
  RedealOptions,
  RedealProgress,
  RedealResult,
  RedealWish,
} from "../../client/index.js";
import { hasCode } from "../../base/errors.js";
import { readCluster } from "../../identity/cluster.js";
import { printMessage } from "../../base/process/terminal.js";
import { oneLine } from "../../base/util/one-line.js";
import { describeRedealStep, describeRedeal } from "../../admin/key/views/changes.js";
import { isFinished, type OnPlanned, redealKeys, replacementsOf } from "../../admin/key/redeal.js";
import { lastingKeys } from "../../admin/key/select.js";
import { clusterFileOf, configFile } from "../../admin/member-config.js";
import { backupIn, backupFlags } from "./backup-flags.js";
import {
  announceResume,
  KeyProgress,
  requireKeysOrAll,
  allKeysFlag,
  describeChanges,
  resumeFlag,
  selectKeys,
} from "./many-keys.js";
import { commandOf, reportLeftOut, type ClusterTask } from "./left-out.js";
import { integerBetween, parseNames } from "../parse.js";
import { labelsOf } from "../../admin/key/names.js";
import { command, type Context, type Input, type Parsed, type Row } from "../row.js";
import { durationFlag, listFlag } from "../flags.js";
import { openUnlockedClient } from "../login.js";
import { untilInterrupted } from "../run.js";
import { omitUndefined } from "../../base/util/defined-fields.js";

const exitCodes = { 2: "at least one key was not redealt" };

export const nodesFlag: { "--nodes <names>": Parsed<string[]> } = {
  "--nodes <names>": {
    help: "the nodes that will hold the keys, such as n1,n2,n3 (default: all nodes)",
    parse: parseNames,
    repeated: "warn",
  },
};

/** `minutes` is the default of --wait. */
export function approvalFlags(minutes: number): {
  "--threshold <k>": Parsed<number>;
  "--reason <text>": string;
  "--wait <duration>": Parsed<number> & { default: number };
} {
  return {
    "--threshold <k>": {
      help: "number of nodes needed to sign afterwards (default: unchanged if that is valid for the new nodes, otherwise a majority)",
      parse: integerBetween(1, 99_999),
    },
    "--reason <text>": "the reason, which is shown to those who approve",
    "--wait <duration>": {
      ...durationFlag("how long to wait for approvals", "minutes", 1, 99_999),
      default: minutes,
    },
  };
}

const moveFlags = {
  "--token <name>": "select only keys of this token",
  "--dir <dir>": "directory for the statements that guarded keys need (default: move-ID for each)",
  "--dealer":
    "reconstruct the keys on this machine instead of resharing them; node administrators must approve with --allow-dealer",
  ...approvalFlags(60),
};

const redealFlags = {
  ...allKeysFlag,
  "--resume <time>": resumeFlag,
  "--client <name>": {
    ...listFlag("allow only this client to sign afterwards (repeatable)"),
    default: [],
  },
  ...nodesFlag,
  "--lost <node>": { ...listFlag("a node that is permanently gone (repeatable)"), default: [] },
  "--repair <node>": {
    ...listFlag("a node whose share is missing or damaged (repeatable)"),
    default: [],
  },
  ...moveFlags,
  ...backupFlags,
};

export const keyRedeal: Row = command({
  description: "give keys new shares, to change their nodes, threshold, clients or custodians",
  args: { "[keys...]": "the keys' labels, ids, id prefixes or CKA_IDs" },
  flags: redealFlags,
  help: `
The administrators of k nodes that currently hold a key must approve, each by
running 'thsm node approve' on their own node. All of them must approve a lower
threshold. Read them the fingerprint that this command shows: they must type it.

The nodes then reshare the key among themselves, and no machine reconstructs it.
With --dealer, a short-lived process on this machine reconstructs the key and
deals new shares. --dealer is refused for a key that the nodes generated.

A guarded key never has a dealer, and its approvers must agree to other nodes,
custodians or another threshold. The command writes a statement for them.

Signing continues, and the public key does not change. The old shares stay in
use until every new share is stored, so you can repeat the command after a
crash. Ctrl-C cancels the request.

All administrators must also approve --client and --custodians.

A client can redeal only the keys of its own tokens.

Example:
  thsm key redeal ksk --custodians *.custodian.toml \\
    --backup /var/lib/thsm-pkcs11d/backup`,
  exitCodes,
  async run({ keys: wanted, ...flags }, context) {
    const { all = false, threshold, repair } = flags;
    requireKeysOrAll(wanted, all);
    const backup = await backupIn(flags);
    const findRequests = async (client: HsmClient): Promise<RedealWish[]> => {
      const keys = await selectKeys(client, flags.token, wanted);
      const cluster = await readCluster(await clusterFileOf(context));
      const nodes = flags.nodes ?? cluster.partyNames;
      const clients = flags.client.length === 0 ? undefined : flags.client;
      const terms = { nodes, repair, ...omitUndefined({ threshold, clients }) };
      const due = keys.filter((one) => !isFinished(one, terms, flags));
      announceResume(due.length, flags.resume);
      return due.map(({ keyId }) => Object.assign({ keyId }, terms));
    };
    await redeal(context, flags, findRequests, all ? redealTask(flags) : undefined, backup);
  },
});

export const keyMove: Row = command({
  description: "move the shares that a replaced node still holds to its successor",
  args: { "<old>": "the replaced node", "<new>": "the node that takes its place" },
  flags: { "--lost": "the old node is permanently gone, with its shares", ...moveFlags },
  help: `
A move is a redeal, with the same approvals and risks: see
'thsm key redeal --help'.

First replace the node with 'thsm cluster change --replace'. The daemons then
move most keys by themselves, and 'thsm status' names those that need this
command. A node whose login has ended counts as lost. Otherwise the old node
must be running, so that it can erase its shares. Only the keys of this client's
tokens are redealt. See docs/operate/members.md, “Replace a node”.`,
  exitCodes,
  async run({ old, new: next, ...flags }, context) {
    const { token, threshold, reason = `${next} in place of ${old}` } = flags;
    const lost = flags.lost === true ? [old] : [];
    const findRequests = async (client: HsmClient): Promise<RedealWish[]> => {
      const requests = replacementsOf(await lastingKeys(client, token), old, next);
      return requests.map((one) => Object.assign(one, omitUndefined({ threshold })));
    };
    await redeal(context, { ...flags, reason, lost }, findRequests, {
      token,
      concerns: ({ parties }) => parties.includes(old),
      command: (other) =>
        commandOf(`key move ${old} ${next} --token ${other}`, lost.length > 0 && "--lost"),
    });
  },
});

async function redeal(
  context: Context,
  flags: Input<typeof moveFlags> & { readonly lost: readonly string[] },
  findRequests: (client: HsmClient) => Promise<RedealWish[]>,
  task: ClusterTask | undefined,
  backup: Pick<RedealOptions, "backup"> = {},
): Promise<void> {
  const { reason = "another choice of nodes", lost, dealer: usesDealer = false } = flags;
  const terms = { reason, lost, usesDealer, timeoutMs: Math.round(flags.wait * 60_000), ...backup };
  await showRedeal(context, task, async (client, run, onPlanned) => {
    const options = { wishes: await findRequests(client), ...terms, ...run };
    return await redealKeys(client, options, flags.dir, onPlanned);
  });
}

/** The advice never weakens another token's keys: it omits --dealer, and a threshold that is lower than theirs. */
function redealTask(flags: Input<typeof redealFlags>): ClusterTask | undefined {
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

/** Runs a redeal or restore, and displays its progress and results. Ctrl-C cancels it. */
export async function showRedeal(
  context: Context,
  task: ClusterTask | undefined,
  deal: (
    client: HsmClient,
    run: Pick<RedealOptions, "signal" | "onProgress" | "onFingerprint">,
    onPlanned: OnPlanned,
  ) => Promise<readonly RedealResult[]>,
): Promise<void> {
  const client = await openUnlockedClient(context);
  let nameOf = await labelsOf(client, configFile(context));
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
    if (task !== undefined && hasCode(error, "ERR_UNKNOWN_KEY"))
      await reportLeftOut({ ...context, quiet: false }, client, task);
    throw error;
  });
  // A restore may have created new keys.
  nameOf = await labelsOf(client, configFile(context));
  context.report(describeChanges(results, (one) => describeRedeal(one, nameOf(one.keyId))));
  for (const { keyId, isLocked } of await lastingKeys(client)) {
    if (isLocked !== true || results.every((one) => one.keyId !== keyId)) continue;
    printMessage(
      oneLine(
        `key ${nameOf(keyId)} is locked, and signs nothing until it has a guard: run thsm ceremony guard`,
      ),
    );
  }
  if (task !== undefined) await reportLeftOut(context, client, task);
}

export function printFingerprint({ nodes, fingerprint }: ApprovalFingerprint): void {
  printMessage(`fingerprint for the administrators of ${nodes.join(", ")}: ${fingerprint}`);
}
