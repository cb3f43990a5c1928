/** @module `thsm ceremony digests`, `plan` and `sign`: the digests of a KSR, the plan for it, and the SKR. */
import { type Command, Option } from "commander";
import { allKeysOf } from "../../ceremony/plan.js";
import type { KeyInfo } from "../../client/index.js";
import { algorithmName } from "../../dns/names.js";
import { print, type GlobalOptions, login } from "../context.js";
import { exitCodes } from "../exit-codes.js";
import { counted } from "../../reports/format.js";
import { readKeyFile } from "../../procedures/ceremony/files.js";
import { reportOrigins, writeOrigins } from "../../procedures/ceremony/origins.js";
import { grouped, keyName, day } from "../../reports/statement/format.js";
import { statementTime } from "../../ceremony/statement-text.js";
import { handoverOf } from "../../ceremony/timeline.js";
import { readCluster } from "../../identity/cluster.js";
import { collect, parseDuration, parseList } from "../parse.js";
import { printMessage, printWarning } from "../../process/terminal.js";
import {
  type PlanTerms,
  planWith,
  writePlan,
  describePlan,
} from "../../procedures/ceremony/plan.js";
import type { KeyFile } from "../../ceremony/key-file.js";
import { oneLine } from "../../util/one-line.js";
import { showProgress } from "../progress.js";
import { type CeremonyResult, readCeremony, signPlan } from "../../procedures/ceremony/sign.js";
import { chooseKey } from "../../procedures/choose-key.js";
import { clusterFileOf, withClient } from "../../procedures/member-config.js";

export function addDigests(ceremony: Command, program: Command): void {
  ceremony
    .command("digests")
    .description("print the digests of a KSR's keys, for the approvers to compare")
    .argument("<ksr>", "the key signing request of Knot or BIND")
    .addHelpText(
      "after",
      `
Run this where you created the KSR. It needs no cluster. Send the output to the
approvers directly, so that they notice a key that is added or replaced later.

Example:
  thsm ceremony digests q1.ksr > q1-digests.txt

${exitCodes}`,
    )
    .action(async (file: string) => {
      const request = await readKeyFile(file, "KeySigningRequest");
      const keys = allKeysOf(request);
      const lines = keys.map(
        (key) => `  ${keyName(key)}, ${algorithmName(key.algorithm)}\n      ${grouped(key.digest)}`,
      );
      const title = `The KSR for ${request.zone} has ${counted(keys.length, "key")}:`;
      print(
        program.opts<GlobalOptions>(),
        { zone: request.zone, keys },
        [title, ...lines].join("\n"),
      );
    });
}

interface PlanFlags extends PlanTerms {
  readonly dir: string;
  readonly token?: string;
  readonly trustDealer?: readonly string[];
}

export function addPlan(ceremony: Command, program: Command): void {
  ceremony
    .command("plan")
    .description("turn a KSR into key sets, and write the statements for the approvers")
    .argument("<ksr>", "the key signing request of Knot or BIND")
    .requiredOption("--dir <dir>", "a new directory for this ceremony (required)")
    .requiredOption(
      "--sign <role>",
      "publish this KSK, and sign with it (required, repeatable)",
      collect,
    )
    .option("--publish <role>", "publish this KSK without signing (repeatable)", collect)
    .option(
      "--cds <role>",
      'publish CDS and CDNSKEY for this KSK; the key "delete" asks the parent to remove all DS records (repeatable)',
      collect,
    )
    .option("--previous <skr>", "check that the plan continues this SKR")
    .option("--until <time>", "when the last key set begins; required for BIND")
    .addOption(
      new Option("--every <duration>", "the longest time between two key sets")
        .argParser(parseDuration)
        .default(10 * day, "10d"),
    )
    .addOption(
      new Option("--validity <duration>", "how long a key set's signatures last after it begins")
        .argParser(parseDuration)
        .default(21 * day, "21d"),
    )
    .option(
      "--trust-dealer <client>",
      "report that this dealer of ZSKs is not a name server (repeatable)",
      parseList,
    )
    .option("--token <name>", "search only this token")
    .addHelpText(
      "after",
      `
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
    --cds ksk2@+10d.. --previous q1.skr --dir q2

${exitCodes}`,
    )
    .action(async (file: string, flags: PlanFlags) => {
      const options = program.opts<GlobalOptions>();
      const request = await readKeyFile(file, "KeySigningRequest");
      const previous =
        flags.previous === undefined
          ? undefined
          : await readKeyFile(flags.previous, "SignedKeyResponse");
      const { plan, signers, origins } = await withClient(options, async (client) => {
        // A name such as Kexample.com.+013+12345.key is the file of a KSK that is held elsewhere.
        const findKey = (name: string): Promise<KeyInfo> =>
          chooseKey(client, flags.token, name, { byTag: false });
        const planned = await planWith(findKey, request, previous, flags);
        return {
          ...planned,
          origins: await reportOrigins(client, planned.plan, flags.trustDealer),
        };
      });
      const { name: cluster } = await readCluster(await clusterFileOf(options));
      const statements = await writePlan(flags.dir, plan, signers);
      await writeOrigins(flags.dir, origins);
      const { zone, format, blocks } = plan;
      const result = {
        dir: flags.dir,
        zone,
        format,
        bundles: blocks.map(({ time }) => statementTime(time)),
        statements,
        origins: origins.keys,
      };
      print(options, result, describePlan(flags.dir, cluster, plan, signers, origins));
      const handover = handoverOf(plan, previous);
      if (handover !== undefined)
        printMessage(
          `warning: KSK ${handover.tag} stops signing at ${statementTime(handover.time)}, when the parent may still have its DS record. The zone fails validation unless that record is gone by then, also from caches. It is safer to remove the key in a later ceremony, after you have checked the parent`,
        );
    });
}

export function addSign(parent: Command, program: Command): void {
  parent
    .command("sign")
    .description("submit the approvals, sign the planned key sets, and write the SKR")
    .argument("<dir>", "the directory from thsm ceremony plan, with the approvers' files")
    .requiredOption("-o, --out <file>", "write the signed key response to this file (required)")
    .option("--token <name>", "search only this token")
    .addHelpText(
      "after",
      `
The command skips expired key sets, and stops at the guard's look-ahead. It then
prints when to run it again, which needs no new approvals. A KSK without a guard
needs no approvals at all. If a signature fails, no file is written.

Example:
  thsm ceremony sign q1 -o q1.skr
  keymgr example.com import-skr q1.skr && knotc zone-keys-load example.com
  rndc skr -import q1.skr example.com  # BIND

${exitCodes}`,
    )
    .action(async (dir: string, { out, ...flags }: { out: string; token?: string }) => {
      const options = program.opts<GlobalOptions>();
      const ceremony = await readCeremony(dir, printWarning);
      await withClient(options, (client) =>
        signPlan(
          client,
          ceremony,
          { ...flags, output: out, onWarning: printWarning },
          {
            login: () => login(options, client),
            showProgress,
            onWritten: (result) => print(options, result, describeResult(result, ceremony.plan)),
          },
        ),
      );
    });
}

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
