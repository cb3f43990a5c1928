/** @module `thsm cluster upgrade`: shows what separates this machine from one of a new cluster, and asks before each step. */
import { InvalidArgumentError, type Command } from "commander";
import { HsmError } from "../errors.js";
import { effects, type Step } from "../procedures/cluster/upgrade-steps.js";
import {
  hostsToUpgrade,
  migrate,
  openSteps,
  takeSteps,
  type Upgraded,
} from "../procedures/cluster/upgrade.js";
import { asHost } from "../procedures/join/host.js";
import { describeResult } from "../procedures/roster/change.js";
import { printMessage, prompted } from "../process/terminal.js";
import { archivingOption, quorumOption } from "./cluster-flags.js";
import { print, type GlobalOptions } from "./context.js";
import { parseList } from "./parse.js";
import { durationOption } from "./spellings.js";

interface UpgradeFlags {
  readonly dir?: string;
  readonly dryRun?: boolean;
  readonly yes?: boolean;
  readonly accept?: readonly string[];
  readonly skip?: readonly string[];
  readonly quorum?: number;
  readonly archiving?: readonly string[];
  readonly wait: number;
}

export function addUpgradeCommand(program: Command, cluster: Command): void {
  cluster
    .command("upgrade")
    .description("on any host: give a cluster of an earlier release the features of a new one")
    .option("--dry-run", "only show the steps, and change nothing")
    .option("--yes", "take the steps that weaken no protection without a prompt")
    .option(
      "--accept <feature>",
      "turn on this feature, although it weakens a protection (repeatable)",
      parseFeatures,
    )
    .option("--skip <feature>", "leave this feature as it is (repeatable)", parseFeatures)
    .addOption(quorumOption("the threshold"))
    .addOption(archivingOption("all"))
    .addOption(
      durationOption(
        "--wait",
        "how long to wait for the nodes' approvals",
        "minutes",
        0,
        99_999,
      ).default(60),
    )
    .option(
      "--dir <dir>",
      "the directory of a host or of the workstation (default: all usual ones)",
    )
    .addHelpText(
      "after",
      `
Once all machines run this release, run this on the admin workstation, and then
as root on every other host. The command restarts nothing, and you can repeat
it. --quorum and --archiving apply only to a cluster that gets its first roster.
See docs/install/upgrade.md.

Examples:
  thsm cluster upgrade --dry-run
  thsm cluster upgrade --yes --accept automaticBackups

Exit codes: 0 this host has no step left, 1 usage error, 2 failure, 3 steps
remain.`,
    )
    .action((flags: UpgradeFlags) => upgrade(program.opts<GlobalOptions>(), flags));
}

async function upgrade(options: GlobalOptions, flags: UpgradeFlags): Promise<void> {
  const { quorum, archiving, skip = [] } = flags;
  const [steps, texts]: [object[], string[]] = [[], []];
  let changed = false;
  for (const host of await hostsToUpgrade(flags.dir)) {
    const find = async (): Promise<Step[]> =>
      (await openSteps(host)).filter(({ name }) => !skip.includes(name));
    let open = await find();
    if (host.role === "workstation" && open[0]?.name !== "roster" && (quorum ?? archiving))
      throw new HsmError(
        "ERR_INVALID_ARGUMENT",
        "this cluster has a roster: give --quorum and --archiving to thsm cluster change",
      );
    const chosen = flags.dryRun ? [] : await confirmed(host, open, flags);
    changed ||= chosen.length > 0;
    if (chosen[0]?.name === "roster") {
      // The other steps need a running cluster.
      const result = await asHost(host.dir, () => migrate(host.dir, { quorum, archiving }));
      const { bundle, code } = result;
      for (const action of result.steps)
        steps.push({ seenBy: host.name, feature: "roster", action, state: "elsewhere" });
      print(options, { version: 1, changed, steps, bundle, code }, describeResult(result));
      process.exitCode = 3;
      return;
    }
    await takeSteps(host, chosen, flags.wait);
    if (chosen.length > 0) open = await find();
    texts.push(describeOpen(host, open));
    for (const { name: feature, weakens, action, obstacle } of open) {
      const state = obstacle === undefined ? "here" : "blocked";
      steps.push({ seenBy: host.name, feature, weakens, action, state, obstacle });
    }
  }
  if (steps.length > 0) process.exitCode = 3;
  else texts.push("This host has no step left. You are done when every host prints this line.");
  if (skip.length > 0) texts.push(`Not checked, because of --skip: ${skip.join(", ")}`);
  print(options, { version: 1, changed, steps }, texts.join("\n"));
}

async function confirmed(
  host: Upgraded,
  open: readonly Step[],
  { yes, accept }: UpgradeFlags,
): Promise<Step[]> {
  const own = open.filter(({ obstacle }) => obstacle === undefined);
  const isAsked = !yes && process.stdin.isTTY;
  const agrees = async (question: string, flag: string): Promise<boolean> => {
    if (isAsked) return (await prompted(`${question} Type "yes" (default: no): `)).trim() === "yes";
    printMessage(`${question} Assuming no. To agree, specify ${flag}`);
    return false;
  };
  if (own.length > 0 && (isAsked || yes || accept)) printMessage(describeOpen(host, own));
  const plain = own.filter(({ weakens }) => weakens === undefined);
  const names = plain.map(({ name }) => name).join(", ");
  const chosen = names && (yes || (await agrees(`Turn on ${names}?`, "--yes"))) ? plain : [];
  for (const one of own) {
    const { name, weakens } = one;
    if (weakens === undefined) continue;
    const question = `Turn on ${name}, although ${weakens}?`;
    if (accept?.includes(name) || (await agrees(question, `--accept ${name}`))) chosen.push(one);
  }
  return chosen;
}

function describeOpen(host: Upgraded, open: readonly Step[]): string {
  return [
    `${host.role} ${host.name} finds ${open.length === 0 ? "no feature that is off." : "that these features are off:"}`,
    ...open.flatMap(({ name, weakens, action, obstacle }) => [
      `  ${name}: ${effects[name]}`,
      ...(weakens ? [`    WEAKENS a protection: ${weakens}`] : []),
      `    ${action}${obstacle ? ` (${obstacle})` : ""}`,
    ]),
  ].join("\n");
}

function parseFeatures(text: string, earlier: string[] = []): string[] {
  const [given, known] = [parseList(text, earlier), Object.keys(effects)];
  if (given.every((name) => known.includes(name))) return given;
  throw new InvalidArgumentError(`expected one of ${known.join(", ")}`);
}
