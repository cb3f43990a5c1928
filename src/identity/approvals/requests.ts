/** @module What a node shows on its console: one listing for each kind of request. */
import { validated } from "../../base/validation/validate.js";
import {
  Equals,
  IsArray,
  IsBoolean,
  IsIn,
  IsInt,
  IsOptional,
  IsString,
  Matches,
} from "../../base/validation/validators.js";

export const kinds = ["redeal", "roster", "guard", "erasure", "state"] as const;
export type Kind = (typeof kinds)[number];

export const confirmCommand = "thsm node confirm";

/** A redeal request, for which the node's administrator is asked to release the node's key share. */
export class ShownRedeal {
  /** Identifies the request, and covers all fields below. */
  @Matches(/^[0-9a-f]{64}$/) readonly hash!: string;
  @IsString() readonly key!: string;
  @IsString() readonly label!: string;
  /** The zone to which the nodes limit the key. Unlike the label, no client can change it. */
  @IsOptional() @IsString() readonly zone?: string;
  @IsString() readonly token!: string;
  /** The client that requests the redeal and acts as the dealer. */
  @IsString() readonly client!: string;
  @IsString() readonly reason!: string;
  @IsString() readonly expires!: string;
  @IsInt() readonly threshold!: number;
  @IsInt() readonly nextThreshold!: number;
  /** The current holders, and the holders after the redeal. */
  @IsString({ each: true }) readonly holders!: string[];
  @IsString({ each: true }) readonly next!: string[];
  /** The `identityFingerprint` of each node in `next`. */
  @IsString({ each: true }) readonly fingerprints!: string[];
  /** Lost holders, whose shares can no longer be erased. */
  @IsString({ each: true }) readonly lost!: string[];
  /** The number of approvals needed, and the holders that have approved. */
  @IsInt() readonly needed!: number;
  @IsString({ each: true }) readonly approved!: string[];
  /** The custodians' names and fingerprints, and the custodian threshold. Absent if the key has no custodians. */
  @IsOptional() @IsString({ each: true }) readonly custodians?: string[];
  @IsOptional() @IsInt() readonly opening?: number;
  /** The clients that may sign from then on. Absent if that does not change. */
  @IsOptional() @IsString({ each: true }) readonly clients?: string[];
  /** The key is restored from the custodians' backup, so no holder is asked. */
  @IsOptional() @IsBoolean() readonly isRestore?: boolean;
  /** Present only in a resharing, which has no dealer: the nodes of `next` that need not prove a present share. */
  @IsOptional() @IsString({ each: true }) readonly newcomers?: string[];
  /** The key could be reshared, but the request reconstructs it. An approval needs `--allow-dealer`. */
  @IsOptional() @IsBoolean() readonly avoidsResharing?: boolean;
  /** Why the node does not act on its administrator's approval. */
  @IsOptional() @IsString() readonly refusal?: string;
}

export class RedealListing {
  @Equals(1) readonly version!: number;
  @IsString() readonly node!: string;
  /** Fingerprint of the node's own identity, to be compared on other consoles. */
  @IsString() readonly fingerprint!: string;
  @IsArray() readonly redeals!: readonly ShownRedeal[];
}

export class ShownProposal {
  /** The proposal's hash. Its beginning is the code, so commands do not print it. */
  @Matches(/^[0-9a-f]{64}$/) readonly hash!: string;
  @IsInt() readonly version!: number;
  /** Absent for a replacement that is in force. An approval then only lets this node reshare keys. */
  @IsOptional() @IsString() readonly operator?: string;
  /** The new member, whose administrator supplies the code. */
  @IsOptional() @IsString() readonly newcomer?: string;
  @IsString({ each: true }) readonly changes!: string[];
  @IsString({ each: true }) readonly warnings!: string[];
  /** Why the node ignores an approval. */
  @IsOptional() @IsString() readonly refusal?: string;
  @IsInt() readonly needed!: number;
  @IsString({ each: true }) readonly approved!: string[];
  /** The node has read its administrator's approval, and THSM_KEY has it if it is still needed there. */
  @IsBoolean() readonly isDone!: boolean;
  @IsOptional() @IsString({ each: true }) readonly rejected?: string[];
  /** It has expired, or too many nodes have rejected it. Only its code still shows it. */
  @IsOptional() @IsBoolean() readonly hasEnded?: boolean;
}

export class RosterListing {
  @IsInt() readonly version!: number;
  @IsString() readonly fingerprint!: string;
  @IsArray() readonly proposals!: readonly ShownProposal[];
}

/** A guard as the console shows it. It has no id, because the administrator must get that from the approvers. */
export class ShownGuard {
  @IsString() readonly text!: string;
  /** The guard that the node has stored. Empty if it has none. */
  @IsString() readonly present!: string;
  @IsString() readonly label!: string;
  /** The client that submitted it. */
  @IsString() readonly client!: string;
  /** If false, the node accepts the guard after the wait, or at once if its administrator approves. If true, it needs both. */
  @IsBoolean() readonly needsApproval!: boolean;
  @IsInt() readonly secondsLeft!: number;
  /** The administrator's verdict: "approve", "reject" or empty. */
  @IsString() readonly verdict!: string;
  /** An approval also covers the resharing that the guard describes. */
  @IsOptional() @IsBoolean() readonly coversMove?: boolean;
}

class GuardListing {
  @Equals(1) readonly version!: number;
  @IsArray() readonly guards!: readonly ShownGuard[];
}

const causes = [
  "destroyed",
  "restored",
  "superseded",
  "contradicted",
  "unrecorded",
  "unsupported",
  "unproven",
] as const;
export type ErasureCause = (typeof causes)[number];

/** A share that the node keeps although it no longer signs. */
export class KeptShare {
  @Matches(/^[0-9a-f]{32}$/) readonly key!: string;
  /** Hash of its dealing. Empty for a first dealing that is not recorded. */
  @IsString() readonly dealing!: string;
  @IsIn(causes) readonly cause!: ErasureCause;
  /** Names the cause. An order applies only while the cause is the same. */
  @IsString() readonly id!: string;
  /** These three are absent for a share without a record. */
  @IsOptional() @IsString() readonly label?: string;
  @IsOptional() @IsInt() readonly epoch?: number;
  /** SHA-256 of the SubjectPublicKeyInfo, hex. */
  @IsOptional() @IsString() readonly publicKey?: string;
  /** The time until the node erases the share. Absent if only the administrator does. */
  @IsOptional() @IsInt() readonly secondsLeft?: number;
}

class ErasureListing {
  @IsArray() readonly shares!: readonly KeptShare[];
}

export class StateReport {
  /** What the node has lost. A confirmation covers only the losses that the administrator has seen. */
  @IsArray() @IsString({ each: true }) readonly lost!: readonly string[];
  /** The node's own state code. */
  @IsString() readonly code!: string;
  /** Why the node gives no code. */
  @IsString() readonly objection!: string;
  /** `key guard` for each guard that the node would store. */
  @IsArray() @IsString({ each: true }) readonly guards!: readonly string[];
}

export interface Listings {
  readonly redeal: RedealListing;
  readonly roster: RosterListing;
  readonly guard: GuardListing;
  readonly erasure: ErasureListing;
  readonly state: StateReport;
}

/** The parser of each kind's listing. Each throws an HsmError for a damaged listing. */
export const parseListing: { readonly [K in Kind]: (plain: unknown) => Listings[K] } = {
  redeal: makeListingParser(RedealListing, "redeals", ShownRedeal),
  roster: makeListingParser(RosterListing, "proposals", ShownProposal),
  guard: makeListingParser(GuardListing, "guards", ShownGuard),
  erasure: makeListingParser(ErasureListing, "shares", KeptShare),
  state: (plain) => validated(StateReport, plain, "ERR_INVALID_MESSAGE"),
};

function makeListingParser<Field extends string, Listing extends Record<Field, readonly object[]>>(
  type: new () => Listing,
  field: Field,
  itemType: new () => object,
): (plain: unknown) => Listing {
  return (plain) => {
    const listing = validated(type, plain, "ERR_INVALID_CONFIG");
    for (const item of listing[field]) validated(itemType, item, "ERR_INVALID_CONFIG");
    return listing;
  };
}
