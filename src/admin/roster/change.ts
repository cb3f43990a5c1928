/** @module `thsm cluster change`. */
import { existsSync } from "node:fs";
import { readdir } from "node:fs/promises";
import { join, resolve } from "node:path";
import { withOperator } from "../../client/index.js";
import { bundleHash, bundleName, parseBundle } from "../../deployment/bundle.js";
import { caFolder } from "../../deployment/cluster-certificates.js";
import { requireDistinctNames } from "../../deployment/cluster-files.js";
import { ofRole } from "../../deployment/cluster-plan.js";
import {
  isMemberRole,
  type PartSummary,
  type PublicPart,
  summarizePart,
} from "../../deployment/public-part.js";
import {
  missingParts,
  openWorkstation,
  operatorFile,
  requireAuthorities,
  saveWorkstation,
  type Workstation,
} from "../../deployment/workstation.js";
import { HsmError, reasonOf, unlessRefused } from "../../base/errors.js";
import type { Membership } from "../../identity/membership.js";
import type { Roster } from "../../identity/roster.js";
import { codeOfHash, proposalHash } from "../../identity/roster-change.js";
import { describeChange } from "../../identity/roster-text.js";
import { readIfPresent } from "../../identity/secret-file.js";
import { readText } from "../../identity/settings-file.js";
import { dayMs } from "../../base/util/durations.js";
import { printMessage, prompted } from "../../base/process/terminal.js";
import { custodiansToPropose, type KeysFlags } from "../cluster/keys-plan.js";
import { chooseThreshold } from "../cluster/threshold.js";
import { rename } from "../../base/process/files.js";
import { omitUndefined } from "../../base/util/defined-fields.js";
import { refuse } from "../refuse.js";
import {
  changesRoster,
  newestOf,
  pendingProposal,
  proposalOf,
  type ProposalFlags,
} from "./proposal.js";
import { planForServers, requireAllServers, serverSteps } from "./servers.js";
import { awaitRoster, leftovers } from "./wait.js";
import {
  changesServerSettings,
  planWithServerSettings,
  type ServerFlags,
} from "./server-settings.js";

export interface RosterFlags extends ProposalFlags, KeysFlags, ServerFlags {
  readonly dir: string;
  readonly threshold?: number;
  readonly destroyDelay?: number;
  readonly newCa?: boolean;
  /** In minutes. */
  readonly wait?: number;
}

export interface RosterResult {
  readonly dir: string;
  readonly added: readonly PartSummary[];
  readonly retired: readonly string[];
  readonly steps: readonly string[];
  /** The version in force, as far as this workstation knows. */
  readonly roster: number;
  readonly bundle: string;
  /** Absent if it must come from a new host. */
  readonly code?: string | undefined;
  /** The hash of a proposal that is still open. Its first 40 digits are the code. */
  readonly proposal?: string;
  readonly warnings: readonly string[];
}

export const joinEverywhere =
  "Run thsm join with the bundle on one machine after the other: NATS servers, nodes, then the rest. All administrators compare the code";

/** @throws HsmError `ERR_INVALID_ARGUMENT`, `ERR_INVALID_CONFIG`, `ERR_BROKER_UNREACHABLE`, and as `awaitRoster` */
export async function changeRoster(
  given: readonly PublicPart[],
  typed: RosterFlags,
): Promise<RosterResult> {
  const added = given.filter(({ role }) => isMemberRole(role));
  const changesSettings = (typed.threshold ?? typed.destroyDelay) !== undefined;
  const changesNetwork = typed.newCa === true || added.length < given.length;
  const changesMembers = changesRoster(added, typed);
  if (typed.lost === true && typed.replace === undefined) refuse("--lost needs --replace");
  if (typed.rosterVersion !== undefined && typed.byHand !== true)
    refuse("--roster-version needs --by-hand");
  const changesServers = changesServerSettings(typed) || ofRole(given, "server").length > 0;
  if (
    !changesMembers &&
    !changesSettings &&
    !changesNetwork &&
    !changesServers &&
    (typed.custodians ?? typed.custodianThreshold) === undefined
  )
    refuse("nothing to change: see thsm cluster change --help");
  const held = await synced(typed.dir);
  const flags = { ...typed, custodianTerms: await custodiansToPropose(held, typed) };
  const isProposal = changesRoster(added, flags);
  if (isProposal && flags.newCa === true)
    refuse("change the roster and the CAs in separate commands");
  if (flags.custodianTerms && flags.byHand !== true && held.reached === undefined) {
    throw new HsmError(
      "ERR_BROKER_UNREACHABLE",
      "the nodes approve new custodians through NATS, which cannot be reached. Before the installation, add --by-hand",
    );
  }
  if (changesNetwork) requireAllServers(held);
  const base = changesServers ? await planWithServerSettings(held, flags) : held.plan;
  const workstation = await withChanges({ ...held, plan: base }, given, flags);
  const { plan, rosters } = workstation;
  const servers = serverSteps(workstation, ofRole(given, "server"), held.parts);
  // The nodes approve through NATS, so the other servers must keep it running.
  if (isProposal && changesNetwork && (plan.isGrowing ?? ofRole(held.parts, "server").length === 1))
    refuse(
      "without three working NATS servers, change the servers first, and the roster in a second command",
    );
  if (flags.newCa === true && plan.isGrowing === true)
    refuse("replace the CAs after the cluster has grown to three NATS servers");
  const settingsSteps = changesSettings
    ? [
        "Run thsm join --settings with the bundle on one node after the other, then on the other members and the NATS servers",
      ]
    : [];
  if (flags.newCa !== true) requireAuthorities(plan, held.parts);
  else await setAuthoritiesAside(plan.dir);
  if (!isProposal) {
    return await writeBundle(workstation, [
      ...(flags.newCa === true ? [`${joinEverywhere}. Signing stops meanwhile`] : servers),
      ...settingsSteps,
    ]);
  }
  await confirmEndOfArchiving(newestOf(rosters), flags);
  // A change of custodians returns at once, with the code for `thsm join --settings`.
  const bundle = changesMembers ? undefined : await hashOfBundle(workstation);
  const proposal = await proposalOf(workstation, added, flags, bundle);
  const earlier = rosters.filter(({ hash }) => hash !== proposalHash(proposal));
  const before = newestOf(earlier);
  const next = before.preview(proposal);
  printMessage([`roster ${next.version}:`, ...describeChange(before, next)].join("\n  "));

  const steps = [...servers, ...settingsSteps, ...stepsAfter(before, next)];
  const result =
    flags.byHand === true
      ? await writeBundle({ ...workstation, rosters: [...earlier, next] }, [
          joinEverywhere,
          ...steps,
        ])
      : await propose(workstation, [before, next], flags.wait ?? (changesMembers ? 60 : 0), steps);
  return { ...result, added: added.map(summarizePart) };
}

async function hashOfBundle(workstation: Workstation): Promise<string> {
  const { bundle } = await writeBundle(workstation, []);
  return bundleHash(parseBundle(await readText(bundle), bundle));
}

/** Scripts must keep working, so only a terminal is asked, and only if the flags leave the end implicit. */
async function confirmEndOfArchiving({ archiving }: Roster, flags: RosterFlags): Promise<void> {
  const isEnding = archiving.length > 0 && archiving.every((name) => flags.retire.includes(name));
  if (!isEnding || flags.archiving !== undefined) return;
  printMessage(
    "warning: this change leaves no archiving auditor, so the streams will fill, and then evict entries or stop signing. Name a successor with --archiving NAME, or confirm with --archiving ''",
  );
  if (!process.stdin.isTTY || !process.stderr.isTTY) return;
  if ((await prompted('End archiving? Type "yes": ')).trim() !== "yes")
    throw new HsmError("ERR_ABORTED", "nothing was changed: repeat the command with --archiving");
}

/** A repeated command must not split the machines between two new CAs. */
async function setAuthoritiesAside(dir: string): Promise<void> {
  const [current, prefix] = [join(dir, caFolder), `${caFolder}.old-`];
  if (!existsSync(current)) return;
  const isRecent = (name: string): boolean =>
    name.startsWith(prefix) && Math.abs(Date.now() - Number(name.slice(prefix.length))) < dayMs;
  if ((await readdir(dir)).some(isRecent))
    printMessage(
      `warning: keeping the CA, which was replaced less than a day ago. To replace it again, first remove ${current}`,
    );
  else await rename(current, join(dir, `${prefix}${Date.now()}`));
}

async function propose(
  workstation: Workstation,
  [before, next]: readonly [Roster, Roster],
  minutes: number,
  steps: readonly string[],
): Promise<RosterResult> {
  const configFile = operatorFile(workstation.plan);
  const newcomer = next.change?.add[0]?.name;
  const code = newcomer === undefined ? codeOfHash(next.hash) : undefined;
  let result = await writeBundle(workstation, steps);
  const approvals = [
    ...(newcomer === undefined
      ? []
      : [`On ${newcomer}, run thsm join with ${result.bundle}. It shows the code`]),
    `On ${before.neededFor(next)} nodes, run thsm node approve, and type ${code === undefined ? `the code that the administrator of ${newcomer} reads to you` : `the code ${code}`}${next.change?.bundle ? ". thsm join --settings with the bundle approves too" : ""}`,
  ];
  return await withOperator(configFile, async (operator) => {
    const { cluster, name } = operator;
    if (cluster.roster?.hash === before.hash) {
      await operator.announce({
        type: "roster-proposed",
        operator: name,
        proposal: next.step?.proposal ?? "",
      });
      if (minutes === 0)
        return { ...result, code, proposal: next.hash, steps: [...approvals, ...steps] };
      printMessage(approvals.map((step, index) => `${index + 1}. ${step}`).join("\n"));
      printMessage("The proposal stays open if you interrupt this command.");
    }
    // Another command may have changed the plan during the wait.
    const save = async (): Promise<unknown> =>
      (result = await writeBundle(
        { ...(await openWorkstation(workstation.plan.dir)), rosters: cluster.rosters },
        steps,
      ));
    const behind = await awaitRoster(operator, before, next, Math.max(1, minutes) * 60_000, save);
    return {
      ...result,
      code: undefined,
      warnings: [...result.warnings, ...behind, ...(await leftovers(configFile))],
    };
  });
}

function stepsAfter(before: Roster, next: Roster): string[] {
  const addsNode = next.parties.some(({ name }) => before.find("node", name)?.retired !== false);
  const isAutomatic = next.change?.replaces !== undefined && next.change.byHand !== true;
  const gained = before.members.filter(({ name }) =>
    next.tokensOf(name).some((token) => !before.mayUse(name, token.name)),
  );
  return [
    ...(addsNode && !isAutomatic
      ? [
          "To give the new nodes their shares, run on a client of every token: thsm key redeal --all",
        ]
      : []),
    ...(next.change?.custodians?.length
      ? ["Once the roster is in force, back up the existing keys again: thsm status lists them"]
      : []),
    ...(next.change?.reinstate.length && next.custodians?.custodians.length
      ? [
          "If the custodians have changed since those nodes were retired, repeat thsm cluster change --custodians, so that they can approve them",
        ]
      : []),
    ...gained.map(
      ({ name }) =>
        `Run thsm join with the bundle on ${name}, so that its applications find the new token`,
    ),
  ];
}

/** Applies new parts and settings to the plan, without writing it. */
async function withChanges(
  held: Workstation,
  given: readonly PublicPart[],
  flags: RosterFlags,
): Promise<Workstation> {
  const { parts, rosters, isNew = false } = held;
  const { threshold, destroyDelay: destroyDelayDays } = flags;
  const newest = newestOf(rosters);
  const all = [...parts];
  for (const part of given) {
    // A proposal that was never approved does not reserve its name, even for another role.
    const at = all.findIndex(
      ({ name, role }) =>
        name === part.name && (isMemberRole(part.role) ? isMemberRole(role) : role === part.role),
    );
    if (part.role === "provisioner") refuse("a cluster has only the workstation's provisioner");
    const member = newest.members.find(({ name }) => name === part.name);
    if (member !== undefined && member.identity.text !== part.identity)
      refuse(`the name ${part.name} is already in use: choose another one`);
    all[at < 0 ? all.length : at] = part;
  }
  requireDistinctNames(all);
  const leaving = newest.parties.filter(
    ({ name }) => name === flags.replace || flags.retire.includes(name),
  );
  const joining = ofRole(given, "node").filter(
    ({ name }) => newest.find("node", name) === undefined,
  );
  const parties =
    newest.parties.length + joining.length + (flags.reinstate?.length ?? 0) - leaving.length;
  const changed = {
    ...planForServers(held, all),
    ...omitUndefined({ threshold, destroyDelayDays }),
  };
  // With [keys], members raise the threshold to a majority by themselves.
  const isRaised =
    threshold === undefined && changed.keys !== undefined && (changed.threshold ?? 0) <= parties;
  if (changed.threshold !== undefined && !isRaised)
    chooseThreshold({ parties, threshold: changed.threshold });
  // A replacement server must never create empty streams.
  return {
    plan: changed,
    parts: all,
    rosters,
    isNew: isNew && ofRole(given, "server").length === 0,
  };
}

/** Opens the directory with the newest roster, if NATS can be reached. */
export async function synced(dir: string): Promise<Workstation> {
  const workstation = await openWorkstation(resolve(dir));
  try {
    return await withOperator(operatorFile(workstation.plan), ({ cluster, connection }) => {
      // A server of a growing cluster admits the workstation only once the streams are copied.
      const { isGrowing: _, ...grown } = workstation.plan;
      const reached = connection.info?.cluster === undefined ? "single" : "clustered";
      const plan = reached === "single" ? workstation.plan : grown;
      return Promise.resolve({ ...workstation, plan, rosters: cluster.rosters, reached });
    });
  } catch (error) {
    if (!(error instanceof HsmError)) throw error;
    printMessage(
      `warning: assuming that roster ${newestOf(workstation.rosters).version} is the newest: ${reasonOf(error)}`,
    );
    // The installation may be unfinished.
    const last = String(await readIfPresent(join(dir, bundleName)));
    return {
      ...workstation,
      isNew: unlessRefused(() => parseBundle(last, bundleName))?.file.isNew === true,
    };
  }
}

export async function writeBundle(
  workstation: Workstation,
  steps: readonly string[],
): Promise<RosterResult> {
  const newest = newestOf(workstation.rosters);
  const proposal = await pendingProposal(workstation);
  return {
    dir: workstation.plan.dir,
    added: [],
    retired: retiredIn(newest),
    steps,
    roster: newest.version,
    ...(await saveWorkstation(workstation, proposal)),
    warnings: missingParts(workstation, proposal === undefined ? newest : newest.preview(proposal)),
  };
}

export function retiredIn({ members }: Membership): string[] {
  return members.flatMap((one) => (one.retired ? one.name : []));
}

export function describeResult({ roster, bundle, code, steps, warnings }: RosterResult): string {
  return [
    `bundle of roster ${roster}: ${bundle}`,
    ...(code === undefined ? [] : [`code: ${code}`]),
    ...warnings.map((text) => `WARNING ${text}`),
    ...steps.map((step, index) => `${index + 1}. ${step}`),
    ...(code === undefined && steps.length + warnings.length === 0
      ? ["The change is complete."]
      : []),
  ].join("\n");
}
