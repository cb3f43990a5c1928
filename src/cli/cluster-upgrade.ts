/** @module `thsm cluster upgrade`: shows what separates this machine from one of a new cluster, and asks before each step. */
import { InvalidArgumentError } from "commander";
import { HsmError } from "../base/errors.js";
import { effects, type Step } from "../admin/cluster/upgrade-steps.js";
import {
  finishInterrupted,
  hostsToUpgrade,
  migrate,
  openSteps,
  takeSteps,
  type Upgraded,
} from "../admin/cluster/upgrade.js";
import { asHost } from "../admin/join/host.js";
import { describeResult } from "../admin/roster/change.js";
import { printMessage } from "../base/process/terminal.js";
import { parseList } from "./parse.js";
import { command, type Input, type Result, type Row } from "./row.js";
import { answersYes } from "./login.js";
import { archivingFlag, quorumFlag } from "./cluster-flags.js";
import { durationFlag } from "./flags.js";

const upgradeFlags = {
  "--dry-run": "only show the steps, and change nothing",
  "--yes": "take the steps that weaken no protection without a prompt",
  "--accept <feature>": {
    help: "turn on this feature, although it weakens a protection (repeatable)",
    parse: parseFeatures,
  },
  "--skip <feature>": { help: "leave this feature as it is (repeatable)", parse: parseFeatures },
  "--quorum <q>": quorumFlag("the threshold"),
  "--archiving <auditors>": archivingFlag("all"),
  "--wait <duration>": {
    ...durationFlag("how long to wait for the nodes' approvals", "minutes", 0, 99_999),
    default: 60,
  },
  "--dir <dir>": "the directory of a host or of the workstation (default: all usual ones)",
} as const;
type UpgradeFlags = Input<typeof upgradeFlags>;

export const clusterUpgrade: Row = command({
  description: "on any host: give a cluster of an earlier release the features of a new one",
  flags: upgradeFlags,
  help: `
Once all machines run this release, run this on the admin workstation, and then
as root on every other host. The command restarts nothing, and you can repeat
it. --quorum and --archiving apply only to a cluster that gets its first roster.
See docs/install/upgrade.md.`,
  exitCodes: { 3: "steps remain" },
  run: upgrade,
});

async function upgrade(flags: UpgradeFlags): Promise<Result> {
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
    if (!flags.dryRun && (await finishInterrupted(host))) changed = true;
    const chosen = flags.dryRun ? [] : await confirmed(host, open, flags);
    changed ||= chosen.length > 0;
    if (chosen[0]?.name === "roster") {
      // The other steps need a running cluster.
      const result = await asHost(host.dir, () => migrate(host.dir, { quorum, archiving }));
      const { bundle, code } = result;
      for (const action of result.steps)
        steps.push({ seenBy: host.name, feature: "roster", action, state: "elsewhere" });
      const value = { version: 1, changed, steps, bundle, code };
      return { value, text: describeResult(result), isClean: false };
    }
    await takeSteps(host, chosen, flags.wait);
    if (chosen.length > 0) open = await find();
    texts.push(describeOpen(host, open));
    for (const { name: feature, weakens, action, obstacle } of open) {
      const state = obstacle === undefined ? "here" : "blocked";
      steps.push({ seenBy: host.name, feature, weakens, action, state, obstacle });
    }
  }
  const isClean = steps.length === 0;
  if (isClean)
    texts.push("This host has no step left. You are done when every host prints this line.");
  if (skip.length > 0) texts.push(`Not checked, because of --skip: ${skip.join(", ")}`);
  return { value: { version: 1, changed, steps }, text: texts, isClean };
}

async function confirmed(
  host: Upgraded,
  open: readonly Step[],
  { yes, accept }: UpgradeFlags,
): Promise<Step[]> {
  const own = open.filter(({ obstacle }) => obstacle === undefined);
  const isAsked = !yes && process.stdin.isTTY;
  const agrees = async (question: string, flag: string): Promise<boolean> => {
    if (isAsked) return await answersYes(`${question} Type "yes" (default: no): `);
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
