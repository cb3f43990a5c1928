/**
 * `thsm backup export`: the emergency exit, which turns backups into ordinary key files.
 *
 * @module
 */
import { resolve } from "node:path";
import { readSavedKeys, type SavedKey } from "../../keys/custodians/saved-keys.js";
import { keyTagOf, roleByFlags } from "../../dns/dnskey.js";
import { HsmError } from "../../base/errors.js";
import { requireSavedFiles } from "../../admin/backup/backups.js";
import { exportKeys, fileNameOf, type ExportedKey } from "../../admin/backup/export.js";
import {
  importCommands,
  inventoryOf,
  namedKey,
  publishedKeys,
  type Selection,
} from "../../admin/key/zone-keys.js";
import { printMessage } from "../../base/process/terminal.js";
import { cutReason } from "../../streams/wire/fields.js";
import { oneLine } from "../../base/util/one-line.js";
import { custodianScreen, threeDays, exchangeFlag } from "./custodian-screen.js";
import { parseDnssecAlgorithm } from "./kinds.js";
import { command, type Input, type Row } from "../row.js";
import { backupsArgument, durationFlag, listFlag, zoneFlag } from "../flags.js";
import { untilInterrupted } from "../run.js";

const names = "by its label, id, CKA_ID or key tag (repeatable)";

const exportFlags = {
  ...exchangeFlag,
  "--out <dir>": { help: "a new directory for the key files (required)", required: true },
  "--dnskeys <file>": {
    help: "export the keys of these DNSKEY records",
    conflicts: ["ksk", "zsk", "algorithm"],
  },
  "--ksk <key>": { ...listFlag(`export this key as a KSK, ${names}`), default: [] },
  "--zsk <key>": { ...listFlag(`export this key as a ZSK, ${names}`), default: [] },
  "--zone <name>": zoneFlag("the zone, unless the DNSKEY records name it"),
  "--algorithm <name>": {
    help: "with --ksk or --zsk: the zone's DNSSEC algorithm, such as 8 or RSASHA256",
    parse: parseDnssecAlgorithm,
  },
  "--reason <text>": {
    help: "the reason, which the custodians see",
    default: "the cluster is lost",
  },
  "--wait <duration>": {
    ...durationFlag("how long to wait for the custodians", "minutes", 1, 99_999),
    default: threeDays,
  },
} as const;

export const backupExport: Row = command({
  description: "in an emergency, write keys from their backups to key files; needs no cluster",
  args: backupsArgument,
  flags: exportFlags,
  help: `
Warning: an exported key leaves the cluster for good. Anyone who copies its file
can sign anything with it, without a guard, limits or an audit log. Only a key
rollover ends that.

The command writes a request to the --exchange directory, and waits until enough
custodians have answered it with 'thsm custodian approve'. It then writes each
named key as a pair of BIND's K*.key and K*.private files, which only you can
read. --out must be outside the --exchange directory and the backup directories
that you name.

RSA and ECDSA keys can be exported. An Ed25519 key cannot, because its key file
needs a seed that the cluster never keeps. See docs/repair/everything-lost.md.

Example:
  thsm backup export --dnskeys dnskeys.txt --exchange /media/stick \\
    --out keys thsm-backup`,
  exitCodes: { 2: "at least one key was not exported" },
  config: "unused",
  async run(flags) {
    const { backups, exchange, out, wait } = flags;
    const reason = cutReason(flags.reason);
    const { onRequest, onRemark } = custodianScreen();
    const saved = await readSavedKeys(await requireSavedFiles(backups, onRemark), onRemark);
    const { keys, missing } = await selected(saved, flags, onRemark);
    const terms = { keys, named: new Set(backups), exchange, out, reason, onRequest, onRemark };
    const exported = await exportKeys(
      {
        ...terms,
        timeoutMs: Math.round(wait * 60_000),
        onAnswer: ({ backup }, { nodes, total }) =>
          printMessage(
            oneLine(
              `key ${backup.file.label}: ${nodes.join(", ")} sent their parts, ${total} needed`,
            ),
          ),
      },
      untilInterrupted(),
    );
    const results: ExportedKey[] = [
      ...exported,
      ...missing.map(({ zone, dnskey }) => ({
        zone,
        role: roleByFlags(dnskey.flags),
        keyTag: keyTagOf(dnskey),
        failure: "it has no backup among these files",
      })),
    ];
    const records = results.flatMap(({ ds }) => ds ?? []);
    const written = new Set(exported.map(({ file }) => file));
    const commands = importCommands(
      keys
        .map((key) => Object.assign({ file: resolve(out, `${fileNameOf(key)}.private`) }, key))
        .filter(({ file }) => written.has(file)),
    );
    const advice = [
      "to sign with Knot, give the files to its user, and run as that user:",
      ...commands,
    ];
    const notes = commands.length > 0 ? [advice.map(oneLine).join("\n  ")] : [];
    if (records.length > 0)
      notes.push("compare each DS record with the parent's before you publish the zone");
    return {
      value: results,
      text: [...results.map(describe), ...records].map(oneLine),
      notes,
      hasFailed: results.some(({ failure }) => failure !== undefined),
    };
  },
});

async function selected(
  saved: readonly SavedKey[],
  { dnskeys, ksk, zsk, zone, algorithm }: Input<typeof exportFlags>,
  onRemark: (text: string) => void,
): Promise<Selection> {
  if (dnskeys !== undefined) return await publishedKeys(saved, dnskeys, zone, onRemark);
  if (zone === undefined || ksk.length + zsk.length === 0) {
    const text = `name the keys with --dnskeys, or with --zone and --ksk or --zsk. ${inventoryOf(saved)}`;
    throw new HsmError("ERR_INVALID_ARGUMENT", text);
  }
  const keys = [
    ...ksk.map((name) => namedKey(saved, name, { zone, flags: 257, algorithm })),
    ...zsk.map((name) => namedKey(saved, name, { zone, flags: 256, algorithm })),
  ];
  return { keys, missing: [] };
}

function describe({ role, keyTag, zone, file, failure }: ExportedKey): string {
  return `${role} ${keyTag} of ${zone} ${failure === undefined ? `is in ${file}` : `was not exported: ${failure}`}`;
}
