/** @module `thsm key destroy`, `thsm key keep`, and the list of destroyed keys. */
import type { Command } from "commander";
import { oneLine, type DestroyedKey, type DestroyResult, type HsmClient } from "../client/index.js";
import { HsmError } from "../errors.js";
import {
  backupsOf,
  chooseKey,
  login,
  print,
  say,
  withClient,
  type GlobalOptions,
} from "./context.js";
import { showProgress } from "./progress.js";

const wholeId = /^[0-9a-f]{32}$/;

export function addKeyDestroy(key: Command, program: Command): void {
  key
    .command("destroy")
    .description("stop a key from signing; each node erases its share after its deletion delay")
    .usage("[options] <key>")
    .argument("[key]", "label, id, or the beginning of an id")
    .option("--token <name>", "look only in this token")
    .option("--wait [seconds]", "wait until every node has erased its share or started its delay")
    .addHelpText(
      "after",
      `
The key stops signing at once. Each node keeps its share for the destroyDelayDays of its node.toml, and
thsm key keep revives the key during that time. A node that is down starts its delay when it returns.
The command never waits for a delay, and exits with 0 once the destruction is recorded. Repeat it with
the key's whole id to see which nodes have erased their shares.

  thsm key destroy old-zsk --wait 3600`,
    )
    .action(async (named: string | undefined, flags: DestroyFlags, command: Command) => {
      const { wanted, seconds } = argumentsOf(named, flags, command);
      const options = program.opts<GlobalOptions>();
      await withClient(options, async (client) => {
        await login(options, client);
        // A destroyed key is in no token, but still has an id.
        const isWhole = wholeId.test(wanted);
        const keyId = isWhole ? wanted : (await chooseKey(client, flags.token, wanted)).keyId;
        const hasBackup = (await backupsOf(client)).some((one) => one.keyId === keyId);
        const progress = showProgress();
        const waitMs = seconds === undefined ? {} : { waitMs: seconds * 1000 };
        const onProgress = (so: DestroyResult): void => progress.update(describeEnd(so, hasBackup));
        let result;
        try {
          result = await client.destroyKey(keyId, { ...waitMs, onProgress });
        } catch (error) {
          progress.end("no key was destroyed");
          throw error;
        }
        progress.end(describeEnd(result, hasBackup));
        print(options, result, `key ${keyId} is destroyed; ${describeEnd(result, hasBackup)}`);
        if (hasBackup) {
          say("its custodians can still bring it back: destroy every copy of its backup, too");
          say(
            "if it was restored with --as-new, thsm status names the nodes that have earlier shares",
          );
        }
      });
    });
}

interface DestroyFlags {
  readonly token?: string;
  readonly wait?: string | true;
}

/** In `--wait LABEL`, the optional value of the flag has taken the only argument. */
function argumentsOf(
  named: string | undefined,
  { wait }: DestroyFlags,
  command: Command,
): { wanted: string; seconds: number | undefined } {
  if (named === undefined) {
    if (typeof wait !== "string") command.error("error: missing required argument 'key'");
    return { wanted: wait, seconds: Infinity };
  }
  if (typeof wait !== "string") return { wanted: named, seconds: wait && Infinity };
  if (!/^[1-9]\d{0,8}$/.test(wait)) {
    command.error("error: option '--wait [seconds]' expects a positive number");
  }
  return { wanted: named, seconds: Number(wait) };
}

export function addKeyKeep(key: Command, program: Command): void {
  key
    .command("keep")
    .description("cancel the pending deletion of a key, or revive a destroyed key")
    .argument("<key>", "label, id, or the beginning of an id")
    .option("--token <name>", "look only in this token")
    .addHelpText(
      "after",
      `
A key that a program destroys disappears at once for all programs of that client. Other clients of the token
keep it for the keepDestroyedDays of pkcs11d.toml, and thsm key list shows until when. After that, or after
thsm key destroy, the nodes keep their shares for their deletion delay, and thsm key list --destroyed shows
the key. This command works during both periods. It fails until every node with a share has confirmed.

  thsm key keep old-ksk`,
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
            ? `key ${keyId} stays, for ${letGo.join(", ")} too`
            : `no program has destroyed key ${keyId}: it stays as it is`;
        print(options, { keyId, letGo }, text);
      });
    });
}

/** A label or the beginning of an id selects a destroyed key only if no active key fits. */
async function chooseDestroyed(
  client: HsmClient,
  token: string | undefined,
  wanted: string,
): Promise<DestroyedKey | undefined> {
  const fits = ({ keyId, label }: Pick<DestroyedKey, "keyId" | "label">): boolean =>
    label === wanted || (/^[0-9a-f]{4,32}$/.test(wanted) && keyId.startsWith(wanted));
  const tokens = token === undefined ? client.tokens : [token];
  const active = (await Promise.all(tokens.map((name) => client.keys(name)))).flat();
  const all = (await destroyedKeys(client, token)).filter(fits);
  const revivable = all.filter(({ isRevivable }) => isRevivable);
  if (active.some(fits)) {
    for (const { keyId } of revivable)
      say(`a destroyed key fits too; to revive it: thsm key keep ${keyId}`);
    return undefined;
  }
  if (revivable.length > 1) {
    const ids = revivable.map(({ keyId }) => keyId).join(", ");
    const text = `${JSON.stringify(wanted)} fits several destroyed keys: ${ids}`;
    throw new HsmError("ERR_INVALID_ARGUMENT", text);
  }
  return revivable[0] ?? all.at(-1);
}

async function destroyedKeys(client: HsmClient, token?: string): Promise<DestroyedKey[]> {
  const tokens = token === undefined ? client.tokens : [token];
  return (await Promise.all(tokens.map((name) => client.destroyedKeys(name)))).flat();
}

export async function listDestroyed(
  options: GlobalOptions,
  client: HsmClient,
  token: string | undefined,
): Promise<void> {
  const keys = await destroyedKeys(client, token);
  const backedUp = new Set((await backupsOf(client, token)).map(({ keyId }) => keyId));
  const rows = keys.map(
    (one) =>
      `${one.keyId}  ${one.token}  ${one.label} (${describeEnd(one, backedUp.has(one.keyId))})`,
  );
  print(options, keys, rows.length > 0 ? rows.map(oneLine).join("\n") : "no destroyed key");
}

/** A key with a backup can be restored, and one that was restored as a new key may have left shares under its earlier id. */
function describeEnd(result: DestroyResult, hasBackup: boolean): string {
  const never = hasBackup ? "these shares can sign no more" : "it can never sign again";
  const { keyId, erased, pending, lost, scheduled, mayBeStolen, beyondRecovery } = result;
  const ofLost =
    lost.length === 0 ? "" : `; nobody can erase the share of ${lost.join(", ")} (lost)`;
  if (result.isRevivable && scheduled.length > 0) {
    const { revivableUntil: until } = result;
    const period =
      until === undefined ? "until their administrators erase them" : `at least until ${until}`;
    const nodes = scheduled.map(({ node }) => node).join(", ");
    return `${nodes} keep their shares${ofLost}. To undo this, ${period}: thsm key keep ${keyId}`;
  }
  if (pending.length === 0) {
    if (lost.length === 0) return `every node has erased its share: ${never}`;
    const outcome = beyondRecovery ? never : "anyone who obtains the lost shares can still sign";
    return `${outcome}: every other node has erased its share${ofLost}`;
  }
  const needed = erased.length + pending.length + lost.length - mayBeStolen;
  return beyondRecovery
    ? `${never}: ${erased.length} shares are erased; still to erase: ${pending.join(", ")}${ofLost}`
    : `${erased.length} of the ${needed} erasures that end it for ever; still to erase: ${pending.join(", ")}${ofLost}`;
}
