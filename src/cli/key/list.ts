/** @module `thsm key list`: the active or the destroyed keys. */
import type { HsmClient } from "../../client/index.js";
import { keyLines, keyTable } from "../../admin/key/views/list.js";
import { command, type Result, type Row } from "../row.js";
import { activeKeys, backupsOf, destroyedKeys } from "../../admin/key/select.js";
import { alignColumns } from "../../base/util/columns.js";
import { configFile } from "../../admin/member-config.js";
import { describeDestruction } from "../../admin/key/views/changes.js";
import { keysOfZone, namerOf } from "../../admin/key/names.js";
import { oneLine } from "../../base/util/one-line.js";
import { openClient } from "../login.js";
import { plain } from "../../admin/key/views/attributes.js";
import { zoneFlag } from "../flags.js";

export const keyList: Row = command({
  description: "list the active keys of this client's tokens",
  flags: {
    "--token <name>": "list only the keys of this token",
    "--destroyed": "list the destroyed keys instead, and until when each can be revived",
    "--zone <name>": { ...zoneFlag("list only the keys of this zone"), conflicts: ["destroyed"] },
  },
  help: `
A key tag depends on the DNSKEY's flags and algorithm, which the token does not
store. The list therefore shows the tag as a KSK (flags 257) and as a ZSK (flags
256), for the algorithm in the DNSSEC column. For RSA, that is 10 (RSASHA512) if
the key allows only SHA-512, and 8 (RSASHA256) otherwise.

EXPOSED TO lists the clients that have held the whole key, with "?" if that is
uncertain. 'thsm key show' and --json give each occasion.

If the output is not a terminal, there is no header, and the columns are: id,
token, type, threshold, creation time, label. Remarks follow the label in
parentheses. Scripts should prefer --json.`,
  async run({ token, zone, destroyed }, context) {
    const client = await openClient(context);
    if (destroyed === true) return await listDestroyed(client, token);
    const nameOf = await namerOf(configFile(context));
    const keys = keysOfZone(await activeKeys(client, token), zone, nameOf);
    const lines = process.stdout.isTTY ? keyTable(keys, nameOf) : keyLines(keys, nameOf);
    return {
      value: keys.map((one) => Object.assign(plain(one), { name: nameOf(one) })),
      text: keys.length > 0 ? lines : "no active keys",
    };
  },
});

async function listDestroyed(client: HsmClient, token: string | undefined): Promise<Result> {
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
  return { value: keys, text: rows.length > 0 ? lines : "no destroyed keys" };
}
