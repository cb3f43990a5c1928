/** @module `thsm cluster upgrade`: shows what separates this cluster from a new one, and asks before this host's steps. */
import { InvalidArgumentError, type Command } from "commander";
import { describeHosts, describeStep } from "../deployment/feature-state.js";
import { features, type Feature } from "../deployment/features.js";
import {
  hostsToUpgrade,
  openSteps,
  takeSteps,
  type OpenStep,
} from "../procedures/cluster/upgrade.js";
import type { Host } from "../procedures/join/host.js";
import { printMessage, prompted } from "../process/terminal.js";
import { print, type GlobalOptions } from "./context.js";
import { parseList } from "./parse.js";
import { durationOption } from "./spellings.js";

interface UpgradeFlags {
  readonly dir?: string;
  readonly dryRun?: boolean;
  readonly yes?: boolean;
  readonly accept?: readonly string[];
  readonly skip?: readonly string[];
  readonly wait: number;
}

export function addUpgradeCommand(program: Command, cluster: Command): void {
  cluster
    .command("upgrade")
    .description("on any host: show and turn on the features that a new cluster would have")
    .option("--dry-run", "only show the steps, and change nothing")
    .option("--yes", "take the steps that weaken no protection without a prompt")
    .option(
      "--accept <feature>",
      "turn on this feature, although it weakens a protection (repeatable)",
      parseFeatures,
    )
    .option("--skip <feature>", "leave this feature as it is (repeatable)", parseFeatures)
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
Once all machines run this release, run this on the admin workstation, and as
root on every other host. The command takes this host's steps after you confirm
them, and names those of other hosts. A change of the roster needs the usual
approvals. The command restarts nothing, and you can repeat it. See
docs/install/upgrade.md.

Examples:
  thsm cluster upgrade --dry-run
  thsm cluster upgrade --yes --accept automaticBackups

Exit codes: 0 this host knows of no open step, 1 usage error, 2 failure,
3 steps remain.`,
    )
    .action((flags: UpgradeFlags) => upgrade(program.opts<GlobalOptions>(), flags));
}

async function upgrade(options: GlobalOptions, flags: UpgradeFlags): Promise<void> {
  const results: { host: Host; open: OpenStep[] }[] = [];
  let changed = false;
  for (const host of await hostsToUpgrade(flags.dir)) {
    const find = async (): Promise<OpenStep[]> =>
      (await openSteps(host)).filter(({ feature }) => !flags.skip?.includes(feature.name));
    const open = await find();
    const own = open.filter(({ state }) => state === "here" && !flags.dryRun);
    const chosen = (await confirmed(host, own, flags)).map(({ step }) => step);
    await takeSteps(host, chosen, flags.wait);
    changed ||= chosen.length > 0;
    results.push({ host, open: chosen.length > 0 ? await find() : open });
  }
  const steps = results.flatMap(({ host, open }) =>
    open.map(({ feature: { name, release, weakens }, step, state, obstacle }) => ({
      seenBy: host.name,
      feature: name,
      release,
      weakens,
      on: step.on,
      action: describeStep(step),
      state,
      obstacle,
    })),
  );
  const isDone = steps.every(({ state }) => state === "unknown");
  const text = [
    ...results.map(({ host, open }) => describeOpen(host, open)),
    ...(isDone
      ? ["This host has no step left. You are done when every host prints this line."]
      : []),
  ].join("\n\n");
  print(
    options,
    { version: 1, changed, steps },
    flags.skip ? `${text}\nNot checked, because of --skip: ${flags.skip.join(", ")}` : text,
  );
  if (!isDone) process.exitCode = 3;
}

async function confirmed(
  host: Host,
  own: readonly OpenStep[],
  { yes, accept }: UpgradeFlags,
): Promise<OpenStep[]> {
  const isAsked = !yes && process.stdin.isTTY;
  const agrees = async (question: string, flag: string): Promise<boolean> => {
    if (isAsked) return (await prompted(`${question} Type "yes" (default: no): `)).trim() === "yes";
    printMessage(`${question} Assuming no. To agree, specify ${flag}`);
    return false;
  };
  if (own.length > 0 && (isAsked || yes || accept)) printMessage(describeOpen(host, own));
  const plain = own.filter(({ feature }) => feature.weakens === undefined);
  const names = plain.map(({ feature }) => feature.name).join(", ");
  const chosen = names && (yes || (await agrees(`Turn on ${names}?`, "--yes"))) ? plain : [];
  for (const one of own) {
    const { name, weakens } = one.feature;
    if (weakens === undefined) continue;
    const question = `Turn on ${name}, although ${weakens}?`;
    if (accept?.includes(name) || (await agrees(question, `--accept ${name}`))) chosen.push(one);
  }
  return chosen;
}

function describeOpen({ role, name }: Host, open: readonly OpenStep[]): string {
  const off = new Set(open.flatMap(({ state, feature }) => (state === "unknown" ? [] : feature)));
  const others = open.filter(({ state }) => state === "unknown" || state === "elsewhere");
  return [
    `${role} ${name} finds ${off.size === 0 ? "no feature that is off." : "that these features are off:"}`,
    ...[...off].flatMap((feature) => describeFeature(feature, open)),
    ...[...new Set(others.map(({ step }) => step.on))].map((on) => {
      const names = others.flatMap(({ step, feature }) => (step.on === on ? feature.name : []));
      return `Run thsm cluster upgrade on ${describeHosts(on)}, where it checks ${names.join(", ")}.`;
    }),
  ].join("\n");
}

function describeFeature(feature: Feature, open: readonly OpenStep[]): string[] {
  const { name, effect, weakens, release, endsReturnIf } = feature;
  return [
    `  ${name}: ${effect}`,
    ...(weakens ? [`    WEAKENS a protection: ${weakens}`] : []),
    `    ends the return to releases before ${release}${endsReturnIf ? ` if ${endsReturnIf}` : ""}`,
    ...open
      .filter((one) => one.feature === feature && one.state !== "unknown")
      .map(
        ({ step, state, obstacle }) =>
          `    ${state === "elsewhere" ? `on ${describeHosts(step.on)}` : "here"}: ${describeStep(step)}${obstacle ? ` (${obstacle})` : ""}`,
      ),
  ];
}

function parseFeatures(text: string, earlier: string[] = []): string[] {
  const [given, known] = [parseList(text, earlier), features.map(({ name }) => name)];
  if (given.every((name) => known.includes(name))) return given;
  throw new InvalidArgumentError(`expected one of ${known.join(", ")}`);
}
