/** @module A proposal: the difference between a roster and its successor. Its exact text is hashed and approved. */
import { hash, randomBytes } from "node:crypto";
import { HsmError } from "../base/errors.js";
import { maxParties } from "../base/util/threshold.js";
import { parseJson, validated } from "../base/validation/validate.js";
import {
  Equals,
  IsArray,
  IsBoolean,
  IsIn,
  IsInt,
  IsNumber,
  IsObject,
  Matches,
  Max,
  Min,
  ValidateIf,
} from "../base/validation/validators.js";
import { groupDigits } from "./fingerprint.js";
import { parseKeySettings, type KeysSection } from "./key-settings.js";
import { AuditorEntry, roles, TokenEntry, type Role, type Token } from "./membership.js";
import { memberName } from "./names.js";

/** A proposal of this length still fits a message of THSM_KEY, with its escapes and the approvals of 32 nodes. */
export const maxProposalLength = 24_000;
/** How long a replaced node that still works keeps its login. */
export const handoverDays = 7;
/** How long nodes keep the shares of a destroyed key, unless their settings say otherwise. */
export const productionDelayDays = 7;

const code = "ERR_INVALID_CONFIG";
/** Unlike `IsOptional`, this refuses null. */
const MayBeAbsent = (): PropertyDecorator => ValidateIf((_, value) => value !== undefined);

export class AddedMember extends AuditorEntry {
  @IsIn(roles) readonly role!: Role;
}

/** The local settings with which a new node or client starts. They are approved with it, but are no part of the roster. */
export class StartingSettings {
  @IsNumber() @Min(0) @Max(365) readonly destroyDelayDays!: number;
  /** The section `[keys]` of its cluster.toml. */
  @MayBeAbsent() @IsObject() readonly keys?: Partial<KeysSection>;
  /** The threshold of the keys that a client deals, in a cluster without `[keys]`. */
  @MayBeAbsent() @IsInt() @Min(1) readonly threshold?: number;
}

export class RosterChange {
  /** The version of the roster that results. */
  @IsInt() @Min(2) @Max(999_999_999) readonly version!: number;
  @Matches(/^[0-9a-f]{64}$/) readonly predecessor!: string;
  @Matches(/^[0-9a-f]{32}$/) readonly nonce!: string;
  /** The change needs no approvals, and a member accepts it only from its own files. */
  @MayBeAbsent() @Equals(true) readonly byHand?: true;
  /** At most one member unless `byHand` is set, because only its own administrator can confirm a member's keys. */
  @IsArray() readonly add: readonly AddedMember[] = [];
  /** Required if a node or client is added. */
  @MayBeAbsent() @IsObject() readonly settings?: StartingSettings;
  /** A retired client leaves all tokens and the dealers, and a retired auditor stops archiving. */
  @IsArray() @Matches(memberName, { each: true }) readonly retire: readonly string[] = [];
  /** Retired nodes that serve again, for example because a key still needs their shares. */
  @IsArray() @Matches(memberName, { each: true }) readonly reinstate: readonly string[] = [];
  /** The node whose place the added node takes in all keys. It is retired, unless it was before. */
  @MayBeAbsent() @Matches(memberName) readonly replaces?: string;
  /** Until when the replaced node may log in. Absent if it is lost. */
  @MayBeAbsent() @Matches(/^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z$/) readonly loginUntil?: string;
  /** New and changed tokens, each with all its clients. */
  @IsArray() readonly tokens: readonly Token[] = [];
  @MayBeAbsent() @IsInt() readonly quorum?: number;
  /** All archiving auditors, if they change. */
  @MayBeAbsent()
  @IsArray()
  @Matches(memberName, { each: true })
  readonly archiving?: readonly string[];
  /** All clients that may deal, if they change. */
  @MayBeAbsent()
  @IsArray()
  @Matches(memberName, { each: true })
  readonly dealers?: readonly string[];
  /** Removes the list of dealers. An empty list would allow none. */
  @MayBeAbsent() @Equals(true) readonly anyDealer?: true;
  /** Whether the archiving auditors keep the backup files, if that changes. */
  @MayBeAbsent() @IsBoolean() readonly backupCopies?: boolean;
  /** It cannot be undone, because the keys that need it remain. */
  @MayBeAbsent() @Equals(true) readonly largeRequests?: true;
  /** All custodians and their threshold, if either changes. */
  @MayBeAbsent() @IsArray() readonly custodians?: readonly object[];
  @MayBeAbsent() @IsInt() readonly custodianThreshold?: number;
  /** The hash of the bundle that carries this proposal, so that the proposal's code covers both. */
  @MayBeAbsent() @Matches(/^[0-9a-f]{64}$/) readonly bundle?: string;
}

/** `thsm join --settings` approves a proposal with `bundle`, but lacks the console's warnings about other changes. */
const fieldsBesideBundle = "bundle custodianThreshold custodians nonce predecessor version";

/** The text of a new proposal. */
export function proposalFor(
  predecessor: { readonly version: number; readonly hash: string },
  change: Partial<Omit<RosterChange, "predecessor">>,
): string {
  const nonce = randomBytes(16).toString("hex");
  return JSON.stringify({
    version: predecessor.version + 1,
    predecessor: predecessor.hash,
    nonce,
    ...change,
  });
}

/** @throws HsmError `ERR_INVALID_CONFIG`, `ERR_INVALID_MESSAGE` */
export function parseProposal(proposal: string): RosterChange {
  if (proposal.length > maxProposalLength || !/^[ -~]*$/.test(proposal)) {
    throw new HsmError(
      code,
      `a proposal has at most ${maxProposalLength} printable ASCII characters: split the change`,
    );
  }
  const plain = parseJson(Buffer.from(proposal));
  const change = validated(RosterChange, plain, code);
  if (change.bundle && Object.keys(Object(plain)).toSorted().join(" ") !== fieldsBesideBundle)
    throw new HsmError(code, "a proposal that names its bundle changes only the custodians");
  for (const member of change.add) validated(AddedMember, member, code);
  for (const token of change.tokens) validated(TokenEntry, token, code);
  const { keys } = (change.settings && validated(StartingSettings, change.settings, code)) ?? {};
  if (keys !== undefined) parseKeySettings(keys, maxParties);
  return change;
}

/** The hash of a proposal, and also of the roster that results. It covers all earlier rosters. */
export function proposalHash(proposal: string): string {
  return hash("sha256", `thsm/v1 roster\0${proposal}`);
}

/** What administrators read to each other. It has 160 bits, because a proposer can search for two proposals with one code. */
export function codeOfHash(hex: string): string {
  return groupDigits(hex, 40);
}
