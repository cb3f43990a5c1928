/** @module `thsm key pregenerate`: deals RSA keys in advance, and prints the script that gives them to Knot. */
import type { HsmClient } from "../../client/index.js";
import { HsmError, reasonOf } from "../../base/errors.js";
import { readCluster } from "../../identity/cluster.js";
import { chooseToken } from "../../admin/key/choose-key.js";
import { knotScript, type Schedule } from "../../admin/key/knot-script.js";
import { dealBatch, type Batch } from "../../admin/key/pregenerate.js";
import { clusterFileOf } from "../../admin/member-config.js";
import { printMessage, printWarning } from "../../base/process/terminal.js";
import { integerBetween, parseDuration, parseName, parseZone, repeatable } from "../parse.js";
import { backupIn, backupFlags } from "./backup-flags.js";
import { dealWithProgress } from "./command.js";
import { command, type Input, type Row } from "../row.js";
import { listFlag } from "../flags.js";
import { login, openClient } from "../login.js";
import { untilInterrupted } from "../run.js";

const parseCount = integerBetween(0, 400);
const parseBits = integerBetween(1024, 4096);

const batchFlags = {
  "--batch <name>": {
    help: "a name for these keys, such as the year (required)",
    required: true,
    parse: parseName,
  },
  "--token <name>": "the name server's token (default: the client's only token)",
  "--client <name>": listFlag(
    "allow only this client to sign (repeatable; default: the token's other clients)",
  ),
  "--zsks <n>": { help: "number of ZSKs for each zone", parse: parseCount, default: 13 },
  "--ksks <n>": {
    help: "number of KSKs for each zone; 0 with an offline KSK",
    parse: parseCount,
    default: 1,
  },
  "--csk": { help: "for single-type-signing: the KSKs sign the whole zone", conflicts: ["zsks"] },
  "--bits <n>": { help: "the policy's zsk-size", parse: parseBits, default: 2048 },
  "--ksk-bits <n>": { help: "the policy's ksk-size (default: as --bits)", parse: parseBits },
  "--allow-no-spare": "while nodes are down, accept keys that have only k shares",
  "--manual": "for Knot before 3.4.8: schedule the rollovers, for a manual policy",
  "--lifetime <duration>": {
    help: "with --manual: the policy's zsk-lifetime (default: 30d)",
    parse: parseDuration,
  },
  "--overlap <duration>": {
    help: "with --manual: how long a ZSK is published before and after it signs; at least the zone's longest TTL plus propagation-delay (default: 3d)",
    parse: parseDuration,
  },
  ...backupFlags,
} as const;
type Flags = Input<typeof batchFlags>;

export const keyPregenerate: Row = command({
  description: "deal a year's RSA keys for Knot, so that no name server holds them",
  args: { "<zones...>": { help: "the zones that get keys", parse: repeatable(parseZone) } },
  flags: batchFlags,
  help: `
An RSA key exists whole on the machine that deals it. Run this command on the
ceremony host, which must be a client of the name server's token. Each key takes
up to a minute, and gets a backup as with 'thsm key generate'.

The command prints a shell script without secrets. Run that on the name server
as Knot's user. It imports the keys with for-later=yes, and Knot 3.4.8 or later
takes one at each rollover. If none is left and the name server may not deal,
Knot stops signing the zone. 'thsm status' warns 60 days before that.

With --manual, the script sets the times of the ZSK rollovers instead, and the
last ZSK keeps signing. The zone's policy needs "manual: on".

The labels have the form ZONE:BATCH:zsk1. If you repeat the command, it deals
only the missing keys of the batch, and prints the script again.

A key is dealt again if another key of its zone has the same key tag.

An intruder on the name server can sign with future keys, and this host can
destroy them. See docs/keys/rsa-in-advance.md.

Example:
  thsm key pregenerate example.com --token dns --batch 2027 >keys.sh`,
  async run(flags, context) {
    const schedule = scheduleOf(flags);
    const backup = await backupIn(flags);
    const client = await openClient(context);
    const batch = batchOf(client, flags.zones, flags);
    const { dealers = [] } = await readCluster(await clusterFileOf(context));
    const dealer = dealers.find((one) => batch.clients.includes(one));
    if (dealer !== undefined && flags.client === undefined && dealers.includes(client.name)) {
      const text = `${dealer} is a dealer too, so it should probably not sign: name each name server with --client`;
      throw new HsmError("ERR_INVALID_ARGUMENT", text);
    }
    await login(context, client);
    const signal = untilInterrupted();
    const terms = { ...backup, needsSpareShare: flags.allowNoSpare !== true };
    const deal: Parameters<typeof dealBatch>[2] = async (request, position) => {
      const { key } = await dealWithProgress(
        context,
        client,
        async (run) => ({ key: await client.generateKey({ ...request, ...terms, ...run }) }),
        signal,
        `${position}: `,
      ).catch((error: unknown) => {
        printMessage(`stopped at key ${position}; the same command continues from there`);
        if (terms.needsSpareShare && reasonOf(error).includes("minimumAccepted"))
          printMessage(
            "if you cannot start the nodes, --allow-no-spare accepts keys with a backup in place of a spare share",
          );
        throw error;
      });
      return key;
    };
    const keys = await dealBatch(client, batch, deal, printWarning);
    const script = knotScript(keys, schedule);
    const counts = ["new", "existing", "deleted"].map(
      (state) => `${keys.filter((one) => one.state === state).length} ${state}`,
    );
    const advice = `keys of batch ${flags.batch}: ${counts.join(", ")}. Run the script on the name server as Knot's user`;
    return { value: { keys, script }, text: script, notes: context.quiet === true ? [] : [advice] };
  },
});

function batchOf(client: HsmClient, zones: readonly string[], flags: Flags): Batch {
  const { batch: name, ksks, zsks, bits, kskBits = bits, csk: isCsk = false } = flags;
  const token = chooseToken(client, flags.token);
  const clients = flags.client ?? client.clientsOf(token).filter((one) => one !== client.name);
  if (!client.tokens.includes(token) || clients.length === 0) {
    const text = `client ${client.name} shares no token ${token} with a name server: select that server's token with --token, and add this client to it with thsm cluster change --token`;
    throw new HsmError("ERR_INVALID_ARGUMENT", text);
  }
  // The script activates a KSK only in a zone without keys, so the KSKs come first.
  const kinds = [
    { role: isCsk ? "CSK" : "KSK", bits: kskBits, count: ksks },
    { role: "ZSK", bits, count: isCsk ? 0 : zsks },
  ] as const;
  return { name, token, zones, clients, kinds };
}

function scheduleOf({ manual, lifetime, overlap }: Flags): Schedule | undefined {
  if (manual !== true && (lifetime ?? overlap) === undefined) return undefined;
  if (manual !== true || lifetime === 0 || overlap === 0) {
    const text = "--lifetime and --overlap need --manual, and must not be 0";
    throw new HsmError("ERR_INVALID_ARGUMENT", text);
  }
  return { lifetime: lifetime ?? parseDuration("30d"), overlap: overlap ?? parseDuration("3d") };
}
