/**
 * @module A roster: one version of the members and tokens. Each roster after the first carries the signatures of the
 * nodes whose administrators approved it, so anyone who has cluster.toml can verify it, wherever it came from.
 */
import { hash as digestOf } from "node:crypto";
import { HsmError, unlessRefused } from "../base/errors.js";
import { fromBase64url, toBase64url } from "../base/util/encoding.js";
import { majorityOf, maxParties } from "../base/util/threshold.js";
import { Setting } from "../base/validation/setting.js";
import { validated } from "../base/validation/validate.js";
import {
  ArrayMaxSize,
  Equals,
  IsArray,
  IsInt,
  IsOptional,
  IsString,
  Matches,
} from "../base/validation/validators.js";
import type { IdentityKey } from "./identity-key.js";
import { at, parseMember, Membership, type Member, type Token } from "./membership.js";
import { memberName } from "./names.js";
import { parseProposal, proposalHash, type RosterChange } from "./roster-change.js";
import { parseCustodianTerms, type CustodianTerms } from "./key-settings.js";

/** The form of an approval: a node's name and its signature. */
export const approvalForm: RegExp = /^[\w-]{1,64} [\w-]{86}$/;
/** The names that no member may have. NATS users that are not members have them, and a name is also an inbox. */
const reservedName = /^provisioner$|^agent-|-archiver$/;

export class RosterSection {
  @Setting(
    "how many node administrators must approve a change of roster 1; more than half of its nodes",
  )
  @IsInt()
  readonly quorum!: number;

  @Setting("the auditors of roster 1 that archive the audit log")
  @IsArray()
  @Matches(memberName, { each: true })
  readonly archiving: readonly string[] = [];

  @Setting("the only clients of roster 1 that may deal, import or restore keys; if absent, all may")
  @IsOptional()
  @IsArray()
  @Matches(memberName, { each: true })
  readonly dealers?: readonly string[];

  @Setting("the archiving auditors of roster 1 keep a copy of every backup file", "no copies")
  @IsOptional()
  @Equals(true)
  readonly backupCopies?: true;

  @Setting("new ECDSA keys allow 256 inputs per request; needs 0.7.0 on all members", "64 inputs")
  @IsOptional()
  @Equals(true)
  readonly largeRequests?: true;

  @Setting(
    "the custodians of roster 1, each with `name` and `key`; may be empty",
    "those of `[keys]`",
  )
  @IsOptional()
  @IsArray()
  readonly custodians?: readonly object[];

  @Setting(
    "the lowest number of them that a backup must need; required with `custodians`",
    "that of `[keys]`",
  )
  @IsOptional()
  @IsInt()
  readonly custodianThreshold?: number;

  @Setting("the later rosters, each with `proposal` and `approvals`; written by thsm")
  @IsArray()
  readonly change: readonly object[] = [];
}

/** A roster after the first, as it is stored and published. */
export class RosterStep {
  @IsString() readonly proposal!: string;
  @IsArray()
  @ArrayMaxSize(maxParties)
  @Matches(approvalForm, { each: true })
  readonly approvals!: readonly string[];
}

type RosterFields = Pick<
  Roster,
  | "members"
  | "tokens"
  | "hash"
  | "quorum"
  | "archiving"
  | "dealers"
  | "backupCopies"
  | "largeRequests"
  | "custodians"
  | "change"
  | "step"
>;

export class Roster extends Membership {
  readonly version: number;
  readonly hash: string;
  readonly quorum: number;
  /** Streams are trimmed only as far as all these auditors have archived them. */
  readonly archiving: readonly string[];
  /** The only clients that may hold a whole key. Undefined if all may. */
  readonly dealers: readonly string[] | undefined;
  /** Whether the archiving auditors keep a copy of every backup file. */
  readonly backupCopies: boolean;
  /** Whether every member accepts keys that allow more than 64 inputs per request. Release 0.6.0 does not. */
  readonly largeRequests: boolean;
  /** The custodians of new keys. Undefined if each host takes them from its own `[keys]`. */
  readonly custodians: CustodianTerms | undefined;
  /** The change that made this roster, and its signed form. Both are undefined for roster 1. */
  readonly change: RosterChange | undefined;
  readonly step: RosterStep | undefined;

  /** @throws HsmError `ERR_INVALID_CONFIG` */
  constructor(fields: RosterFields) {
    const { members, tokens, hash, quorum, archiving, dealers, change, step } = fields;
    super(members, tokens);
    this.version = change?.version ?? 1;
    this.hash = hash;
    this.quorum = quorum;
    this.archiving = archiving;
    this.dealers = dealers && [...new Set(dealers)].toSorted();
    this.backupCopies = fields.backupCopies;
    this.largeRequests = fields.largeRequests;
    this.custodians = fields.custodians;
    this.change = change;
    this.step = step;
    const nodes = this.parties.length;
    if (quorum < majorityOf(nodes) || quorum > nodes) {
      throw invalid(
        `with ${nodes} nodes, the quorum must be ${majorityOf(nodes)} to ${nodes}, not ${quorum}`,
      );
    }
    const other = archiving.find((name) => this.find("auditor", name)?.retired !== false);
    if (other !== undefined) throw invalid(`${other} cannot archive, because it is not an auditor`);
    const unknown = dealers?.find((name) => this.find("client", name)?.retired !== false);
    if (unknown !== undefined)
      throw invalid(`${unknown} cannot be a dealer, because it is retired or not a client`);
  }

  /** The auditors that keep a copy of every backup file. */
  get backupKeepers(): readonly string[] {
    return this.backupCopies ? this.archiving : [];
  }

  /**
   * The roster that a proposal would give. This checks no approval.
   * @throws HsmError `ERR_INVALID_CONFIG`, `ERR_INVALID_MESSAGE`
   */
  preview(proposal: string, approvals: readonly string[] = []): Roster {
    const change = parseProposal(proposal);
    const fault = changeFault(this, change);
    if (fault !== undefined) throw invalid(fault);
    return new Roster({
      members: changeMembers(this.members, change),
      tokens: changeTokens(this.tokens, change),
      hash: proposalHash(proposal),
      quorum: change.quorum ?? this.quorum,
      archiving: change.archiving ?? this.archiving.filter((name) => !change.retire.includes(name)),
      dealers: changeDealers(this.dealers, change),
      backupCopies: change.backupCopies ?? this.backupCopies,
      largeRequests: change.largeRequests ?? this.largeRequests,
      custodians: parseCustodianTerms(change) ?? this.custodians,
      change,
      step: { proposal, approvals },
    });
  }

  /**
   * The next roster, if the step has enough approvals. Only a member's own file may have a change by hand.
   * @throws HsmError `ERR_INVALID_CONFIG`, `ERR_INVALID_MESSAGE`, `ERR_INVALID_SIGNATURE`
   */
  successor({ proposal, approvals }: RosterStep, source: "own-file" | "untrusted"): Roster {
    const next = this.preview(proposal, approvals);
    const isAccepted =
      next.change?.byHand === true
        ? source === "own-file" && approvals.length === 0
        : this.isApproved(
            next,
            approvals.map((one) => this.approverOf(next.hash, one)),
          );
    if (isAccepted) return next;
    throw new HsmError(
      "ERR_INVALID_SIGNATURE",
      `roster ${next.version} lacks the approvals of ${this.neededFor(next)} nodes`,
    );
  }

  /** @throws HsmError `ERR_INVALID_SIGNATURE` unless a node of this roster has signed the approval */
  approverOf(proposal: string, approval: string): string {
    const [name = "", text = ""] = approval.split(" ");
    const node = this.find("node", name);
    const signature = unlessRefused(() => fromBase64url(text, "approval"));
    if (
      node?.retired === false &&
      signature &&
      node.identity.verify(approvedBytes(proposal), signature)
    )
      return name;
    throw new HsmError(
      "ERR_INVALID_SIGNATURE",
      `the approval of ${name} is not signed by a node of roster ${this.version}`,
    );
  }

  isApproved(next: Roster, approvers: readonly string[]): boolean {
    return (
      new Set(approvers).size >= this.quorum &&
      this.#requiredFor(next).every((node) => approvers.includes(node))
    );
  }

  /** The number of approvals that a successor needs. */
  neededFor(next: Roster): number {
    return Math.max(this.quorum, this.#requiredFor(next).length);
  }

  /**
   * The nodes that must all approve. A lower quorum needs the approval of every node that stays. So do custodians, to whom
   * each node encrypts its shares.
   */
  #requiredFor(next: Roster): string[] {
    if (next.quorum >= this.quorum && next.change?.custodians === undefined) return [];
    return next.partyNames.filter((name) => this.find("node", name)?.retired === false);
  }
}

/** The rosters in cluster.toml, whose own members and tokens are roster 1. @throws HsmError as `Roster.successor` */
export function parseRosters(cluster: string, membership: Membership, section: object): Roster[] {
  const { members, tokens } = membership;
  const fields = validated(RosterSection, section, "ERR_INVALID_CONFIG");
  const { quorum, archiving, dealers, backupCopies, largeRequests, change } = fields;
  const custodians = parseCustodianTerms(fields);
  const hash = hashFirstRoster(cluster, membership, fields, custodians);
  let newest = new Roster({
    members,
    tokens,
    hash,
    quorum,
    archiving,
    dealers: dealers ?? undefined,
    backupCopies: backupCopies === true,
    largeRequests: largeRequests === true,
    custodians,
    change: undefined,
    step: undefined,
  });
  const rosters = [newest];
  for (const [index, step] of change.entries()) {
    const before = newest;
    newest = at(`change ${index + 1}`, () =>
      before.successor(validated(RosterStep, step, "ERR_INVALID_CONFIG"), "own-file"),
    );
    rosters.push(newest);
  }
  return rosters;
}

/** Roster 1 has no proposal, so its hash covers its content, in a form that does not depend on the layout of cluster.toml. */
function hashFirstRoster(
  cluster: string,
  { members, tokens, nodes }: Membership,
  { quorum, archiving, dealers, backupCopies, largeRequests }: RosterSection,
  terms: CustodianTerms | undefined,
): string {
  const meaning: unknown[] = [
    cluster,
    nodes.map(({ name }) => name),
    members
      .map((one) =>
        [one.role, one.name, one.identity.text, one.login, one.archiver, one.retired].join(" "),
      )
      .toSorted(),
    tokens.map(({ name, clients }) => [name, ...new Set(clients.toSorted())].join(" ")).toSorted(),
    quorum,
    archiving.toSorted(),
  ];
  // Without the following fields, the hash stays that of earlier releases.
  if (dealers) meaning.push([...new Set(dealers)].toSorted());
  if (backupCopies) meaning.push("backupCopies");
  if (terms) {
    const custodians = terms.custodians.map(({ name, key }) => [name, key]);
    meaning.push("custodians", terms.custodianThreshold, custodians);
  }
  if (largeRequests) meaning.push("largeRequests");
  return digestOf("sha256", `thsm/v1 first roster\0${JSON.stringify(meaning)}`);
}

/** A node's approval of the proposal with this hash. */
export function approvalOf(node: string, key: IdentityKey, proposal: string): string {
  return `${node} ${toBase64url(key.sign(approvedBytes(proposal)))}`;
}

/** The nodes that approved a roster. Empty for roster 1, and after a change by hand. */
export function listApprovers({ step }: Roster): string[] {
  return [...new Set(step?.approvals.map((one) => one.slice(0, one.indexOf(" "))))];
}

/**
 * Whether the node was retired when the custodians last changed. A quorum could avoid its approval by retiring it, and
 * reinstating it afterwards.
 */
export function hasMissedCustodians(
  { rosters }: { readonly rosters: readonly Roster[] },
  node: string,
): boolean {
  const last = rosters.findLastIndex(({ change }) => change?.custodians !== undefined);
  return [rosters[last - 1], rosters[last]].some(
    (one) => one?.find("node", node)?.retired === true,
  );
}

function approvedBytes(proposal: string): Buffer {
  return Buffer.from(`thsm/v1 roster approval\0${proposal}`);
}

function changeFault(before: Roster, change: RosterChange): string | undefined {
  const { version, byHand = false, add, settings, retire, replaces, loginUntil } = change;
  const isNext = byHand ? version > before.version : version === before.version + 1;
  if (change.predecessor !== before.hash || !isNext)
    return `roster ${version} does not follow this roster ${before.version}`;
  if (add.length > 1 && !byHand)
    return "a change adds at most one member: propose them one after the other";
  const reserved = add.find(({ name }) => reservedName.test(name));
  if (reserved !== undefined) return `the name ${reserved.name} is reserved`;
  if (settings === undefined && add.some(({ role }) => role === "node" || role === "client")) {
    return "the change lacks the new member's starting settings";
  }
  const unknown = retire.find((name) => before.members.every((one) => one.name !== name));
  if (unknown !== undefined) return `the cluster has no member named ${unknown}`;
  if (change.anyDealer && change.dealers) return "a change cannot both set and remove the dealers";
  if (change.anyDealer && !before.dealers) return "every client may already deal";
  if (change.backupCopies === false && !before.backupCopies)
    return "the auditors already keep no copies of backups";
  const serving = change.reinstate.find(
    (name) => before.find("node", name)?.retired !== true || [replaces, ...retire].includes(name),
  );
  if (serving !== undefined) return `only a retired node can be reinstated, not ${serving}`;
  if (replaces === undefined) return loginUntil && "only a replaced node keeps its login";
  const old = before.find("node", replaces);
  if (old === undefined) return `the cluster has no node named ${replaces}`;
  if (old.replacedBy !== undefined) return `${old.replacedBy} has already replaced ${replaces}`;
  if (add.length !== 1 || add[0]?.role !== "node")
    return `exactly one new node must replace ${replaces}`;
  const isRetired = old.retired || retire.includes(replaces);
  return loginUntil !== undefined && isRetired
    ? `${replaces} is retired, so it cannot get its login back`
    : undefined;
}

function changeMembers(members: readonly Member[], change: RosterChange): Member[] {
  const { add, retire, replaces, loginUntil } = change;
  const updated = (one: Member): Member => {
    if (one.name === replaces) {
      return {
        ...one,
        retired: true,
        replacedBy: add[0]?.name ?? "",
        ...(loginUntil && { loginUntil }),
      };
    }
    // Retiring a replaced node again ends its login at once.
    const { loginUntil: _, ...rest } = one;
    const { replacedBy: _replacedBy, ...original } = rest;
    if (change.reinstate.includes(one.name)) return { ...original, retired: false };
    return retire.includes(one.name) ? { ...rest, retired: true } : one;
  };
  return [...members.map(updated), ...add.map(({ role, ...entry }) => parseMember(role, entry))];
}

function changeTokens(
  tokens: readonly Token[],
  { tokens: changed, retire }: RosterChange,
): Token[] {
  const byName = new Map<string, Token>();
  for (const { name, clients } of tokens)
    byName.set(name, { name, clients: clients.filter((one) => !retire.includes(one)) });
  for (const token of changed) byName.set(token.name, token);
  return [...byName.values()];
}

/** The retirement of the last dealer leaves an empty list, so that it does not allow every client to deal. */
function changeDealers(dealers: Roster["dealers"], change: RosterChange): Roster["dealers"] {
  if (change.anyDealer) return undefined;
  return change.dealers ?? dealers?.filter((name) => !change.retire.includes(name));
}

function invalid(message: string): HsmError {
  return new HsmError("ERR_INVALID_CONFIG", message);
}
