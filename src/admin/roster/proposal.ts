/** @module Turns the flags of `thsm cluster change` into a proposal, and remembers it until it is decided. */
import { join } from "node:path";
import type { PublicPart } from "../../deployment/public-part.js";
import {
  addedMember,
  startingSettings,
  type RosterTerms,
  type Workstation,
} from "../../deployment/workstation.js";
import { HsmError } from "../../base/errors.js";
import type { CustodianTerms } from "../../identity/key-settings.js";
import type { Token } from "../../identity/membership.js";
import type { Roster } from "../../identity/roster.js";
import {
  handoverDays,
  parseProposal,
  proposalFor,
  proposalHash,
  type RosterChange,
} from "../../identity/roster-change.js";
import { writeFileDurably } from "../../identity/secret-file.js";
import { readStateFile } from "../../identity/state-file.js";
import { omitUndefined } from "../../base/util/defined-fields.js";
import { dayMs } from "../../base/util/durations.js";
import { majorityOf } from "../../base/util/threshold.js";
import { IsString } from "../../base/validation/validators.js";

export interface ProposalFlags extends RosterTerms {
  readonly token: readonly Token[];
  readonly retire: readonly string[];
  readonly reinstate?: readonly string[];
  readonly replace?: string;
  readonly lost?: boolean;
  readonly anyDealer?: boolean;
  /** The flag `custodians` has file names, hence another name. */
  readonly custodianTerms?: CustodianTerms | undefined;
  readonly byHand?: boolean;
  readonly rosterVersion?: number;
}

class SavedProposal {
  /** What the command asked for. */
  @IsString() readonly request!: string;
  @IsString() readonly proposal!: string;
}

const singleFlags = [
  "replace",
  "quorum",
  "archiving",
  "dealers",
  "anyDealer",
  "backupCopies",
  "largeRequests",
  "custodianTerms",
  "byHand",
] as const;

const fileName = "proposal.json";

export function changesRoster(added: readonly PublicPart[], flags: ProposalFlags): boolean {
  const lists = [added, flags.token, flags.retire, flags.reinstate ?? []];
  return (
    lists.some(({ length }) => length > 0) || singleFlags.some((name) => flags[name] !== undefined)
  );
}

function changeOf(
  { plan, rosters }: Workstation,
  added: readonly PublicPart[],
  flags: ProposalFlags,
): Partial<RosterChange> {
  const { token: tokens, retire, reinstate = [], quorum, archiving, dealers, backupCopies } = flags;
  return {
    add: added.flatMap(addedMember),
    ...(added.some(({ role }) => role === "node" || role === "client") && {
      settings: startingSettings(plan, rosters),
    }),
    tokens,
    retire,
    reinstate,
    ...omitUndefined({
      replaces: flags.replace,
      quorum,
      archiving,
      dealers,
      anyDealer: flags.anyDealer || undefined,
      backupCopies,
      largeRequests: flags.largeRequests || undefined,
      ...flags.custodianTerms,
      byHand: flags.byHand || undefined,
      version: flags.rosterVersion,
    }),
  };
}

/**
 * A repeated command gets the same proposal, so that its code and its approvals stay valid. That proposal may be in force.
 * `bundle` is the hash of the bundle, if the flags change only the custodians.
 * @throws HsmError `ERR_INVALID_ARGUMENT`, `ERR_INVALID_CONFIG`
 */
export async function proposalOf(
  workstation: Workstation,
  added: readonly PublicPart[],
  flags: ProposalFlags,
  bundle?: string,
): Promise<string> {
  const { plan, rosters } = workstation;
  const { retire, reinstate = [], replace, lost = false } = flags;
  const [newest, change] = [newestOf(rosters), changeOf(workstation, added, flags)];
  const request = JSON.stringify([change, lost]);
  const saved = await readSaved(plan.dir);
  if (
    saved?.request === request &&
    (proposalHash(saved.proposal) === newest.hash ||
      (isOpen(saved.proposal, newest) && parseProposal(saved.proposal).bundle === bundle))
  )
    return saved.proposal;
  const staying = newest.parties.filter(({ name }) => name !== replace && !retire.includes(name));
  const nodes =
    staying.length + reinstate.length + added.filter(({ role }) => role === "node").length;
  const hasHandover = !lost && newest.find("node", replace ?? "")?.retired === false;
  const proposal = proposalFor(
    newest,
    bundle !== undefined
      ? { ...flags.custodianTerms, bundle }
      : {
          quorum: Math.max(newest.quorum, majorityOf(nodes)),
          ...change,
          ...(hasHandover && {
            loginUntil: new Date(Date.now() + handoverDays * dayMs).toISOString(),
          }),
        },
  );
  if (newest.preview(proposal).find("operator", plan.operator ?? "")?.retired !== false) {
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      `only ${plan.operator} proposes changes from this directory. To replace it, use thsm cluster rebuild`,
    );
  }
  await writeFileDurably(join(plan.dir, fileName), JSON.stringify({ request, proposal }), 0o644);
  return proposal;
}

/** The latest proposal, if the nodes can still approve it. */
export async function pendingProposal({ plan, rosters }: Workstation): Promise<string | undefined> {
  const { proposal } = (await readSaved(plan.dir)) ?? {};
  return proposal !== undefined && isOpen(proposal, newestOf(rosters)) ? proposal : undefined;
}

/** The fields of the roster that the latest proposal's flags have set. */
export async function requestedFields(dir: string): Promise<string[]> {
  const [change]: [object] = JSON.parse((await readSaved(dir))?.request ?? "[{}]");
  const always = new Set(["add", "tokens", "retire", "reinstate"]);
  return Object.entries(change).flatMap(([name, value]) =>
    always.has(name) && JSON.stringify(value) === "[]" ? [] : name,
  );
}

export function newestOf(rosters: readonly Roster[]): Roster {
  const newest = rosters.at(-1);
  if (newest === undefined)
    throw new HsmError("ERR_INVALID_CONFIG", "cluster.toml has no section [roster]");
  return newest;
}

function isOpen(proposal: string, newest: Roster): boolean {
  const { predecessor, byHand, loginUntil } = parseProposal(proposal);
  return (
    predecessor === newest.hash &&
    byHand !== true &&
    !(Date.parse(loginUntil ?? "") < Date.now() + dayMs)
  );
}

/** A damaged file only costs a new proposal. */
function readSaved(dir: string): Promise<SavedProposal | undefined> {
  return readStateFile(SavedProposal, join(dir, fileName));
}
