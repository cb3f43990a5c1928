/** @module `thsm ceremony digests`, `plan` and `sign`: the digests of a KSR, the plan for it, and the SKR. */
import { listAllKeys } from "../../keys/ceremony/plan.js";
import type { KeyInfo } from "../../client/index.js";
import { algorithmName } from "../../dns/names.js";
import { counted } from "../../base/util/format.js";
import { readKeyFile } from "../../admin/ceremony/files.js";
import { reportOrigins, writeOrigins } from "../../admin/ceremony/origins.js";
import { grouped, keyName, day } from "../../admin/ceremony/views/format.js";
import { statementTime } from "../../keys/ceremony/statement-text.js";
import { findHandover } from "../../keys/ceremony/timeline.js";
import { readCluster } from "../../identity/cluster.js";
import { collect, parseDuration } from "../parse.js";
import { printWarning } from "../../base/process/terminal.js";
import { planWith, writePlan, describePlan } from "../../admin/ceremony/plan.js";
import type { KeyFile } from "../../keys/ceremony/key-file.js";
import { oneLine } from "../../base/util/one-line.js";
import { type CeremonyResult, readCeremony, signPlan } from "../../admin/ceremony/sign.js";
import { chooseKey } from "../../admin/key/choose-key.js";
import { clusterFileOf } from "../../admin/member-config.js";
import { command, type Row } from "../row.js";
import { listFlag, tokenFlag } from "../flags.js";
import { login, openClient } from "../login.js";

export const ceremonyDigests: Row = command({
  description: "print the digests of a KSR's keys, for the approvers to compare",
  args: { "<ksr>": "the key signing request of Knot or BIND" },
  help: `
Run this where you created the KSR. It needs no cluster. Send the output to the
approvers directly, so that they notice a key that is added or replaced later.`,
  config: "unused",
  async run({ ksr }) {
    const request = await readKeyFile(ksr, "KeySigningRequest");
    const keys = listAllKeys(request);
    const lines = keys.map(
      (key) => `  ${keyName(key)}, ${algorithmName(key.algorithm)}\n      ${grouped(key.digest)}`,
    );
    const title = `The KSR for ${request.zone} has ${counted(keys.length, "key")}:`;
    return { value: { zone: request.zone, keys }, text: [title, ...lines] };
  },
});

export const ceremonyPlan: Row = command({
  description: "turn a KSR into key sets, and write the statements for the approvers",
  args: { "<ksr>": "the key signing request of Knot or BIND" },
  flags: {
    "--dir <dir>": { help: "a new directory for this ceremony (required)", required: true },
    "--sign <role>": {
      help: "publish this KSK, and sign with it (required, repeatable)",
      required: true,
      parse: collect,
    },
    "--publish <role>": { help: "publish this KSK without signing (repeatable)", parse: collect },
    "--cds <role>": {
      help: 'publish CDS and CDNSKEY for this KSK; the key "delete" asks the parent to remove all DS records (repeatable)',
      parse: collect,
    },
    "--previous <skr>": "check that the plan continues this SKR",
    "--until <time>": "when the last key set begins; required for BIND",
    "--every <duration>": {
      help: "the longest time between two key sets",
      parse: parseDuration,
      default: 10 * day,
      defaultText: "10d",
    },
    "--validity <duration>": {
      help: "how long a key set's signatures last after it begins",
      parse: parseDuration,
      default: 21 * day,
      defaultText: "21d",
    },
    "--trust-dealer <client>": listFlag(
      "report that this dealer of ZSKs is not a name server (repeatable)",
    ),
    ...tokenFlag,
  },
  help: `
A key set has the DNSKEY, CDS and CDNSKEY records that the zone publishes from a
certain time on. Its signatures are valid from one hour before that time. The
command simulates the resolvers' caches and the parent through the whole plan,
and refuses a plan that would break the zone.

It also reports where each ZSK comes from. Approvers are warned unless the nodes
generated the key, or this host dealt it for other clients only.

A role is KEY or KEY@FROM..UNTIL, where KEY is a label, id or CKA_ID, and FROM
or UNTIL may be empty. A time is in UTC, such as 2027-03-01 or 2027-03-01T12:00,
or counts from the start of the KSR, such as +30d or +6mo. With --publish and
--cds, KEY may also be a file with the DNSKEY record of a KSK that is held
elsewhere.

Examples:
  thsm ceremony plan q1.ksr --sign ksk --cds ksk --previous q0.skr --dir q1
  # Add a second KSK, and ask the parent to trust it ten days later
  thsm ceremony plan q2.ksr --sign ksk --sign ksk2 --cds ksk@..+10d \\
    --cds ksk2@+10d.. --previous q1.skr --dir q2`,
  async run({ ksr, dir, ...flags }, context) {
    const request = await readKeyFile(ksr, "KeySigningRequest");
    const previous =
      flags.previous === undefined
        ? undefined
        : await readKeyFile(flags.previous, "SignedKeyResponse");
    const client = await openClient(context);
    // A name such as Kexample.com.+013+12345.key is the file of a KSK that is held elsewhere.
    const findKey = (name: string): Promise<KeyInfo> =>
      chooseKey(client, flags.token, name, { byTag: false });
    const { plan, signers } = await planWith(findKey, request, previous, flags);
    const origins = await reportOrigins(client, plan, flags.trustDealer);
    const { name: cluster } = await readCluster(await clusterFileOf(context));
    const statements = await writePlan(dir, plan, signers);
    await writeOrigins(dir, origins);
    const { zone, format, blocks } = plan;
    const bundles = blocks.map(({ time }) => statementTime(time));
    context.report({
      value: { dir, zone, format, bundles, statements, origins: origins.keys },
      text: describePlan(dir, cluster, plan, signers, origins),
    });
    const handover = findHandover(plan, previous);
    if (handover !== undefined)
      printWarning(
        `KSK ${handover.tag} stops signing at ${statementTime(handover.time)}, when the parent may still have its DS record. The zone fails validation unless that record is gone by then, also from caches. It is safer to remove the key in a later ceremony, after you have checked the parent`,
      );
  },
});

export const ceremonySign: Row = command({
  description: "submit the approvals, sign the planned key sets, and write the SKR",
  args: { "<dir>": "the directory from thsm ceremony plan, with the approvers' files" },
  flags: {
    "-o, --out <file>": {
      help: "write the signed key response to this file (required)",
      required: true,
      writes: "file",
    },
    ...tokenFlag,
  },
  help: `
The command skips expired key sets, and stops at the guard's look-ahead. A later
run needs no new approvals. A KSK without a guard needs no approvals at all. If
a signature fails, no file is written.

Example:
  thsm ceremony sign q1 -o q1.skr
  keymgr example.com import-skr q1.skr && knotc zone-keys-load example.com
  rndc skr -import q1.skr example.com  # BIND`,
  async run({ dir, out, ...flags }, context) {
    const ceremony = await readCeremony(dir, printWarning);
    const client = await openClient(context);
    await signPlan(
      client,
      ceremony,
      { ...flags, output: out, onWarning: printWarning },
      {
        login: () => login(context, client),
        progress: context.progress,
        endProgress: context.endProgress,
        onWritten: (value) => context.report({ value, text: describeResult(value, ceremony.plan) }),
      },
    );
  },
});

function describeResult(result: CeremonyResult, { blocks, format }: KeyFile): string {
  return [
    `Wrote ${oneLine(result.file)}: ${result.signed} of ${counted(blocks.length, "key set")} for ${result.zone}`,
    ...(result.expired > 0 ? [`Skipped ${counted(result.expired, "expired key set")}.`] : []),
    ...result.statements.map((id) => `Statement ${id}`),
    `Import the next SKR before ${result.renewBefore}.`,
    `The last signatures expire at ${result.expires}.`,
    ...(format === "bind"
      ? ["BIND needs the import repeated from cron: see docs/guides/bind.md."]
      : []),
  ].join("\n");
}
