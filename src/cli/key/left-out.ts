/** @module A client can work only on the keys of its own tokens. This names the other keys that a task concerns. */
import type { HsmClient, KeyInfo } from "../../client/index.js";
import { printMessage } from "../../base/process/terminal.js";
import { groupKeys, keysText, listText } from "../../base/util/key-groups.js";
import { oneLine } from "../../base/util/one-line.js";
import type { Context } from "../row.js";

const maxTokens = 10;

export interface ClusterTask {
  /** The one token to which the command was narrowed. */
  readonly token?: string | undefined;
  /** The ids of the keys that the command has dealt with. Default: all keys of its tokens. */
  readonly covered?: ReadonlySet<string>;
  readonly concerns: (key: KeyInfo) => boolean;
  /** The command that finishes the task for these keys of one token. */
  readonly command: (token: string, keys: readonly KeyInfo[]) => string;
  /** A key that is left out is a problem, with exit code 3. */
  readonly mustCoverAll?: boolean;
}

/** Call this last. With --quiet it prints only after a failure, because a timer would otherwise send mail on every run. */
export async function reportLeftOut(
  { quiet, report }: Context,
  client: HsmClient,
  task: ClusterTask,
): Promise<void> {
  const catalog = await client.keyCatalog();
  const tokens = new Set(task.token === undefined ? client.tokens : [task.token]);
  const left = [...catalog.summaries()].flatMap(({ keyId, token, state, owner }) => {
    const isCovered = task.covered?.has(keyId) ?? tokens.has(token);
    // A session key is destroyed when its session ends.
    if (isCovered || state !== "active" || owner !== undefined) return [];
    const key = catalog.get(keyId);
    return key !== undefined && task.concerns(key) ? [key] : [];
  });
  if (task.mustCoverAll === true) report({ isClean: left.length === 0 });
  if (quiet === true && !process.exitCode) return;
  const groups = groupKeys(left, (key) => key.token);
  for (const [token, keys] of groups.slice(0, maxTokens)) {
    const clients = client.clientsOf(token);
    const place =
      clients.length === 0
        ? "The token has no client. Add one with thsm cluster change --token, and run there"
        : `Unless you have done so, run on ${clients.length === 1 ? "client" : "one of the clients"} ${listText(clients, 5)}`;
    printMessage(
      oneLine(
        `left out: ${keysText(keys)} of token ${token}. ${place}: ${task.command(token, keys)}`,
      ),
    );
  }
  const more = groups.slice(maxTokens).map(([token]) => token);
  if (more.length > 0) printMessage(oneLine(`also left out: keys of tokens ${listText(more)}`));
}

/** Joins the words of a command, without those that do not apply. */
export function commandOf(...words: readonly (string | false | readonly string[])[]): string {
  return ["thsm", ...words.flat().filter((word) => word !== false)].join(" ");
}

export function verifyTask(token: string | undefined): ClusterTask {
  return {
    token,
    concerns: ({ backup }) => backup !== undefined,
    command: (other) => `thsm backup verify --token ${other} BACKUPS`,
  };
}

/** `keyIds`: the keys that need a restore, if the command selects by that. A restore as new keys concerns only its files. */
export function restoreTask(
  flags: {
    readonly lost: readonly string[];
    readonly rehearse?: boolean;
    readonly asNew?: boolean;
  },
  { keyIds }: { readonly keyIds?: readonly string[] },
): ClusterTask {
  const needed = keyIds && new Set(keyIds);
  return {
    concerns: ({ keyId, backup }) =>
      flags.asNew !== true && backup !== undefined && needed?.has(keyId) !== false,
    command: (_, keys) =>
      commandOf(
        "backup restore --exchange DIR",
        flags.rehearse === true && "--rehearse",
        keys.every(({ guard, isLocked }) => guard !== undefined || isLocked) && "--locked",
        flags.lost.map((node) => `--lost ${node}`),
        "BACKUPS",
      ),
  };
}
