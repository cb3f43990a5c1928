/** @module `thsm key destroy` and `thsm key keep`. */
import type { DestroyResult, HsmClient, KeyInfo } from "../../client/index.js";
import { HsmError } from "../../base/errors.js";
import { printMessage } from "../../base/process/terminal.js";
import { describeDestruction, warningsAfterDestruction } from "../../admin/key/views/changes.js";
import { backupsOf, chooseDestroyed, idToDestroy } from "../../admin/key/select.js";
import { chooseKey, chooseToken } from "../../admin/key/choose-key.js";
import { readReports, requireUnused } from "../../admin/key/in-use.js";
import { namerOf } from "../../admin/key/names.js";
import { keysOfRemoved } from "../../admin/key/removed-zones.js";
import { keyLines } from "../../admin/key/views/list.js";
import { configFile } from "../../admin/member-config.js";
import { UsageError, command, type Context, type Result, type Row } from "../row.js";
import { answersYes, openUnlockedClient } from "../login.js";
import { countOf, keyArgument, tokenFlag, zoneFlag } from "../flags.js";

export const keyDestroy: Row = command({
  description: "stop a key from signing; each node erases its share after its deletion delay",
  usage: "[options] <key> | --zone <name>",
  args: { "[key]": "the key's label, id, id prefix or CKA_ID" },
  flags: {
    ...tokenFlag,
    "--zone <name>": {
      ...zoneFlag("destroy all keys of a removed zone instead"),
      conflicts: ["force", "wait"],
    },
    "--yes": "with --zone: do not ask for confirmation",
    "--force": "destroy it even if a signer still needs it, which stops that zone",
    "--wait [duration]":
      "wait until every node has erased its share or started its delay; in seconds, or with a unit such as 2h",
  },
  help: `
The command refuses a key that a name server reports for one of its zones.
In production, it also needs a report from every client of the token.

The key stops signing immediately. Each node keeps its share for the deletion
delay (destroyDelayDays in its node.toml). During that time, 'thsm key keep'
revives the key. A node that is down starts its delay when it returns.

The command never waits for the delay to end. To see which nodes have erased
their shares, repeat it with the key's full id. If the key was restored with
--as-new, 'thsm status' lists any nodes that still have its earlier shares.`,
  exitCodes: { 0: "the destruction is recorded" },
  async run({ key, token, zone, yes, force, wait }, context) {
    if (zone !== undefined) {
      if (key !== undefined) throw new UsageError("specify either a key or --zone");
      return await destroyZone(context, zone, token, yes);
    }
    const { wanted, seconds } = argumentsOf(key, wait);
    const client = await openUnlockedClient(context);
    const keyId = await idToDestroy(client, token, wanted);
    if (force !== true) await requireUnused(client, configFile(context), keyId);
    return await destroy(context, client, keyId, seconds);
  },
});

async function destroy(
  { progress, endProgress }: Context,
  client: HsmClient,
  keyId: string,
  seconds?: number,
): Promise<{ value: DestroyResult; text: string }> {
  const backups = await backupsOf(client);
  const hasBackup = backups.some((one) => one.keyId === keyId);
  const describe = (status: DestroyResult): string => describeDestruction(status, hasBackup);
  const value = await client.destroyKey(keyId, {
    ...(seconds === undefined ? {} : { waitMs: seconds * 1000 }),
    onProgress: (status) => progress(describe(status)),
  });
  endProgress(describe(value));
  for (const line of warningsAfterDestruction(keyId, backups)) printMessage(line);
  return { value, text: `key ${keyId} is destroyed; ${describe(value)}` };
}

async function destroyZone(
  context: Context,
  zone: string,
  wantedToken: string | undefined,
  isConfirmed = false,
): Promise<Result> {
  const client = await openUnlockedClient(context);
  const token = chooseToken(client, wantedToken);
  const select = async (keys: readonly KeyInfo[]): Promise<KeyInfo[]> => {
    const { reports } = await readReports(configFile(context));
    return keysOfRemoved(zone, keys, client.clientsOf(token), reports);
  };
  let keys = await select(await client.keys(token));
  if (!isConfirmed) {
    printMessage(keyLines(keys, await namerOf(configFile(context))).join("\n"));
    if (!(await answersYes('Destroy these keys? Type "yes": ')))
      throw new HsmError("ERR_INVALID_ARGUMENT", "no key was destroyed: confirm, or add --yes");
    // The zone may have returned while the question waited.
    keys = await select(keys);
  }
  const results = await Array.fromAsync(keys, ({ keyId }) => destroy(context, client, keyId));
  return { value: results.map(({ value }) => value), text: results.map(({ text }) => text) };
}

const secondsForm = /^[1-9]\d{0,8}$/;

/** In `--wait LABEL`, the optional value of the flag has taken the only argument. `--wait 10` lacks the key, even if one has that CKA_ID. */
function argumentsOf(
  named: string | undefined,
  wait: string | true | undefined,
): { wanted: string; seconds: number | undefined } {
  if (named === undefined) {
    if (typeof wait !== "string" || secondsForm.test(wait))
      throw new UsageError("missing required argument 'key'");
    return { wanted: wait, seconds: Infinity };
  }
  if (typeof wait !== "string") return { wanted: named, seconds: wait && Infinity };
  const seconds = countOf(wait, "seconds");
  if (!(seconds >= 1 && seconds < 1e9)) {
    throw new UsageError(
      "option '--wait [duration]' expects a positive number of seconds, or a duration such as 2h",
    );
  }
  return { wanted: named, seconds };
}

export const keyKeep: Row = command({
  description: "cancel the pending deletion of a key, or revive a destroyed key",
  args: keyArgument,
  flags: tokenFlag,
  help: `
When an application destroys a key through PKCS#11, the key disappears at once
for all applications of that client. Other clients of the token can still use it
for keepDestroyedDays (pkcs11d.toml); 'thsm key list' shows until when.

After that period, or after 'thsm key destroy', the nodes keep their shares for
their deletion delay, and 'thsm key list --destroyed' shows the key.

This command works during both periods. Every node that has a share must
confirm. If a node is down, the command fails: start the node and repeat it.`,
  async run({ key, token }, context) {
    const client = await openUnlockedClient(context);
    const destroyed = await chooseDestroyed(client, token, key);
    if (destroyed !== undefined) {
      const { keyId } = destroyed;
      await client.keepKey(keyId);
      const text = `key ${keyId} is active again, and its nodes keep their shares`;
      return { value: { keyId, letGo: [], isRevived: true }, text };
    }
    const { keyId, letGo = [] } = await chooseKey(client, token, key);
    await client.keepKey(keyId);
    const text =
      letGo.length > 0
        ? `the deletion of key ${keyId} is cancelled, and ${letGo.join(", ")} can use it again`
        : `key ${keyId} is not scheduled for deletion; nothing was changed`;
    return { value: { keyId, letGo }, text };
  },
});
