/** @module `thsm key destroy`, `thsm key keep`, and the list of destroyed keys. */
import type { Command } from "commander";
import type { DestroyResult, HsmClient, KeyInfo } from "../../client/index.js";
import { HsmError } from "../../errors.js";
import { login, print, type GlobalOptions } from "../context.js";
import { exitCodes } from "../exit-codes.js";
import { alignColumns } from "../../util/columns.js";
import { showProgress } from "../progress.js";
import { printMessage, prompted } from "../../process/terminal.js";
import { oneLine } from "../../util/one-line.js";
import { describeDestruction, warningsAfterDestruction } from "../../reports/key/changes.js";
import { idToDestroy, chooseDestroyed, destroyedKeys } from "../../procedures/key/select.js";
import { backupsOf, chooseKey, chooseToken } from "../../procedures/choose-key.js";
import { readReports, requireUnused } from "../../procedures/key/in-use.js";
import { namerOf } from "../../procedures/key/names.js";
import { keysOfRemoved } from "../../procedures/key/removed-zones.js";
import { keyLines } from "../../reports/key/list.js";
import { zoneOption } from "./many-keys.js";
import { configFile, withClient } from "../../procedures/member-config.js";
import { countOf } from "../spellings.js";

export function addKeyDestroy(key: Command, program: Command): void {
  key
    .command("destroy")
    .description("stop a key from signing; each node erases its share after its deletion delay")
    .usage("[options] <key> | --zone <name>")
    .argument("[key]", "the key's label, id, id prefix or CKA_ID")
    .option("--token <name>", "search only this token")
    .addOption(zoneOption("destroy all keys of a removed zone instead", ["force", "wait"]))
    .option("--yes", "with --zone: do not ask for confirmation")
    .option("--force", "destroy it even if a signer still needs it, which stops that zone")
    .option(
      "--wait [duration]",
      "wait until every node has erased its share or started its delay; in seconds, or with a unit such as 2h",
    )
    .addHelpText(
      "after",
      `
The command refuses a key that a name server reports for one of its zones.
In production, it also needs a report from every client of the token.

The key stops signing immediately. Each node keeps its share for the deletion
delay (destroyDelayDays in its node.toml). During that time, 'thsm key keep'
revives the key. A node that is down starts its delay when it returns.

The command never waits for the delay to end. To see which nodes have erased
their shares, repeat it with the key's full id. If the key was restored with
--as-new, 'thsm status' lists any nodes that still have its earlier shares.

Example:
  thsm key destroy old-zsk --wait 1h

Exit codes: 0 the destruction is recorded, 1 usage error, 2 failure.`,
    )
    .action(async (named: string | undefined, flags: DestroyFlags, command: Command) => {
      const options = program.opts<GlobalOptions>();
      const { zone } = flags;
      if (zone !== undefined) {
        if (named !== undefined) command.error("error: specify either a key or --zone");
        return await withClient(options, (client) => destroyZone(options, client, zone, flags));
      }
      const { wanted, seconds } = argumentsOf(named, flags, command);
      await withClient(options, async (client) => {
        await login(options, client);
        const keyId = await idToDestroy(client, flags.token, wanted);
        if (flags.force !== true) await requireUnused(client, configFile(options), keyId);
        print(options, ...(await destroy(client, keyId, seconds)));
      });
    });
}

/** Returns the result, and its text. */
async function destroy(
  client: HsmClient,
  keyId: string,
  seconds?: number,
): Promise<[DestroyResult, string]> {
  const backups = await backupsOf(client);
  const hasBackup = backups.some((one) => one.keyId === keyId);
  const progress = showProgress();
  const waitMs = seconds === undefined ? {} : { waitMs: seconds * 1000 };
  const onProgress = (status: DestroyResult): void =>
    progress.update(describeDestruction(status, hasBackup));
  let result;
  try {
    result = await client.destroyKey(keyId, { ...waitMs, onProgress });
  } catch (error) {
    progress.end("the key was not destroyed");
    throw error;
  }
  progress.end(describeDestruction(result, hasBackup));
  for (const line of warningsAfterDestruction(keyId, backups)) printMessage(line);
  return [result, `key ${keyId} is destroyed; ${describeDestruction(result, hasBackup)}`];
}

async function destroyZone(
  options: GlobalOptions,
  client: HsmClient,
  zone: string,
  flags: DestroyFlags,
): Promise<void> {
  await login(options, client);
  const token = chooseToken(client, flags.token);
  const select = async (keys: readonly KeyInfo[]): Promise<KeyInfo[]> => {
    const { reports } = await readReports(configFile(options));
    return keysOfRemoved(zone, keys, client.clientsOf(token), reports);
  };
  let keys = await select(await client.keys(token));
  if (flags.yes !== true) {
    printMessage(keyLines(keys, await namerOf(configFile(options))).join("\n"));
    const question = 'Destroy these keys? Type "yes": ';
    if (!process.stdin.isTTY || (await prompted(question)).trim() !== "yes")
      throw new HsmError("ERR_INVALID_ARGUMENT", "no key was destroyed: confirm, or add --yes");
    // The zone may have returned while the question waited.
    keys = await select(keys);
  }
  const results = [];
  for (const { keyId } of keys) results.push(await destroy(client, keyId));
  print(
    options,
    results.map(([result]) => result),
    results.map(([, text]) => text).join("\n"),
  );
}

interface DestroyFlags {
  readonly token?: string;
  readonly zone?: string;
  readonly yes?: boolean;
  readonly force?: boolean;
  readonly wait?: string | true;
}

const secondsForm = /^[1-9]\d{0,8}$/;

/** In `--wait LABEL`, the optional value of the flag has taken the only argument. `--wait 10` lacks the key, even if one has that CKA_ID. */
function argumentsOf(
  named: string | undefined,
  { wait }: DestroyFlags,
  command: Command,
): { wanted: string; seconds: number | undefined } {
  if (named === undefined) {
    if (typeof wait !== "string" || secondsForm.test(wait))
      command.error("error: missing required argument 'key'");
    return { wanted: wait, seconds: Infinity };
  }
  if (typeof wait !== "string") return { wanted: named, seconds: wait && Infinity };
  const seconds = countOf(wait, "seconds");
  if (!(seconds >= 1 && seconds < 1e9)) {
    command.error(
      "error: option '--wait [duration]' expects a positive number of seconds, or a duration such as 2h",
    );
  }
  return { wanted: named, seconds };
}

export function addKeyKeep(key: Command, program: Command): void {
  key
    .command("keep")
    .description("cancel the pending deletion of a key, or revive a destroyed key")
    .argument("<key>", "the key's label, id, id prefix or CKA_ID")
    .option("--token <name>", "search only this token")
    .addHelpText(
      "after",
      `
When an application destroys a key through PKCS#11, the key disappears at once
for all applications of that client. Other clients of the token can still use it
for keepDestroyedDays (pkcs11d.toml); 'thsm key list' shows until when.

After that period, or after 'thsm key destroy', the nodes keep their shares for
their deletion delay, and 'thsm key list --destroyed' shows the key.

This command works during both periods. Every node that has a share must
confirm. If a node is down, the command fails: start the node and repeat it.

Example:
  thsm key keep old-ksk

${exitCodes}`,
    )
    .action(async (wanted: string, { token }: { token?: string }) => {
      const options = program.opts<GlobalOptions>();
      await withClient(options, async (client) => {
        await login(options, client);
        const destroyed = await chooseDestroyed(client, token, wanted);
        if (destroyed !== undefined) {
          const { keyId } = destroyed;
          await client.keepKey(keyId);
          const text = `key ${keyId} is active again, and its nodes keep their shares`;
          print(options, { keyId, letGo: [], isRevived: true }, text);
          return;
        }
        const { keyId, letGo = [] } = await chooseKey(client, token, wanted);
        await client.keepKey(keyId);
        const text =
          letGo.length > 0
            ? `the deletion of key ${keyId} is cancelled, and ${letGo.join(", ")} can use it again`
            : `key ${keyId} is not scheduled for deletion; nothing was changed`;
        print(options, { keyId, letGo }, text);
      });
    });
}

export async function listDestroyed(
  options: GlobalOptions,
  client: HsmClient,
  token: string | undefined,
): Promise<void> {
  const keys = await destroyedKeys(client, token);
  const backedUp = new Set((await backupsOf(client, token)).map(({ keyId }) => keyId));
  const rows = keys.map((one) => [
    one.keyId,
    one.token,
    `${one.label} (${describeDestruction(one, backedUp.has(one.keyId))})`,
  ]);
  const lines = process.stdout.isTTY
    ? alignColumns([["ID", "TOKEN", "LABEL"], ...rows])
    : rows.map((cells) => oneLine(cells.join("  ")));
  print(options, keys, rows.length > 0 ? lines.join("\n") : "no destroyed keys");
}
