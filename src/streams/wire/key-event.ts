/** @module The formats that several THSM_KEY events share, including the public record of a dealing. */
import {
  Equals,
  IsIn,
  IsInt,
  Matches,
  Max,
  MaxLength,
  Min,
  ValidateIf,
} from "../../base/validation/validators.js";
import {
  combineDecorators,
  canonical,
  formatVersion,
  IsAbsentUnless,
  IsCount,
  IsKeyId,
  IsList,
  IsMechanism,
  IsMessageHash,
  IsName,
  IsNameList,
  IsNumber,
  IsNumberList,
  IsParty,
  IsRandomId,
  IsReason,
  IsText,
  IsTime,
  IsVersion,
  IsX25519Key,
  maxInputs,
  usualMaxInputs,
  MayBeAbsent,
} from "./fields.js";
import { IsLimits, type Limits } from "./limits.js";

export const requiringVersion = 2;
/** Under this key, a parsed record names the first field that this release does not know. It is never serialised. */
export const unknownField: unique symbol = Symbol("unknown field");

/** A number that is required for scheme "shoup", and optional for other schemes. */
const IsShoupNumber = (isValid: PropertyDecorator): PropertyDecorator => {
  const isRequired = ValidateIf(
    ({ scheme }: Proposal, value) => scheme === "shoup" || value !== undefined,
  );
  return combineDecorators(isRequired, isValid);
};

/**
 * The dealer's public record of a dealing, which later events identify by its message hash. All schemes share
 * these fields, so that a member can follow a key's life cycle without knowing its scheme.
 */
export class Proposal {
  /** 2 if and only if the record has `requires`. Releases up to 0.2.0 would ignore that field, but refuse this version. */
  @IsIn([formatVersion, requiringVersion]) readonly version: number = formatVersion;
  /** Capabilities without which a node must not take, use or erase a share. */
  @ValidateIf(({ version }: Proposal) => version === requiringVersion)
  @IsList(/^[a-z-]{1,40}$/, 1, 64, 40)
  readonly requires?: string[];
  /**
   * This dealing and all that derive from it require "round-tags". Release 0.4.0 would refuse a refresh that adds an entry
   * to `requires`. An unknown field lets its clients and auditors follow the key, while its nodes refuse the share.
   */
  @MayBeAbsent() @Equals(true) readonly roundTags?: true;
  @IsKeyId() readonly key!: string;
  @IsCount() readonly epoch!: number;
  @IsName() readonly client!: string;
  @IsName() @MaxLength(32) readonly token!: string;
  @IsText(255) readonly label!: string;
  /** CKA_ID, lower-case hex. */
  @Matches(/^([0-9a-f]{2}){1,255}$/) readonly id!: string;
  @IsMechanism() readonly algorithm!: string;
  @IsMechanism() readonly scheme!: string;
  @IsShoupNumber(IsNumber()) readonly modulus?: string;
  @IsShoupNumber(IsNumber()) readonly publicExponent?: string;
  @IsParty() readonly threshold!: number;
  /** Node names; party i is the i-th. */
  @IsNameList() readonly parties!: string[];
  /** How many parties must accept before activation: threshold…parties. */
  @IsParty() readonly minimum!: number;
  @IsShoupNumber(IsNumber()) readonly verificationBase?: string;
  @IsShoupNumber(IsNumberList(usualMaxInputs)) readonly verificationKeys?: string[];
  /** The public values of other schemes, or a reshared RSA key's bounds, in the scheme's encoding, base64url. */
  @MayBeAbsent() @Matches(canonical) @MaxLength(65536) readonly public?: string;
  /** Marks an imported elliptic-curve key. */
  @MayBeAbsent() @Equals(true) readonly imported?: true;
  /**
   * Restricts an Ed25519 key to RRsets of this zone (lower-case, absolute). Nodes confirm it with `zone-known`.
   */
  @MayBeAbsent() @IsText(1024) readonly zone?: string;
  /** Present exactly if `requires` lists "limits". */
  @MayBeAbsent() @IsLimits() readonly limits?: Limits;
  @IsList(/^[a-z0-9-]+$/, 1, 8, 32) readonly encodings!: string[];
  @IsList(/^[a-z0-9-]+$/, 1, 8, 32) readonly hashes!: string[];
  @IsInt() @Min(1) @Max(maxInputs) readonly maxInputs: number = usualMaxInputs;
  @IsIn(["on-failure", "always"]) readonly proofs!: "on-failure" | "always";
  /** Clients of the token that may sign; absent: all of them. */
  @MayBeAbsent() @IsNameList() readonly clients?: string[];
  /** The most signatures that each node contributes to in `ratePeriodSeconds`. Set both fields or neither. */
  @IsAbsentUnless("ratePeriodSeconds") @IsInt() @Min(1) @Max(1e9) readonly rateLimit?: number;
  @IsAbsentUnless("rateLimit")
  @IsInt()
  @Min(1)
  @Max(31_536_000)
  readonly ratePeriodSeconds?: number;
  @IsTime() readonly time!: string;
  /** A dealing that is not active by this time is abandoned, and its shares are erased. */
  @MayBeAbsent() @IsTime() readonly expires?: string;
}

/** Common fields of a node's key events. `n` and `prev` form the node's hash chain. */
export class NodeEvent {
  @IsVersion() readonly version: number = formatVersion;
  @IsKeyId() readonly key!: string;
  @IsName() readonly node!: string;
  /** Hash of the event that this one refers to, such as `proposed`, `redealt` or `redeal-proposed`. */
  @IsMessageHash() readonly proposal!: string;
  @IsTime() readonly time!: string;
  @IsCount() readonly n!: number;
  @IsMessageHash() readonly prev!: string;
}

/** An event from a party to a dealing. */
export class PartyEvent extends NodeEvent {
  @IsParty() readonly party!: number;
}

/** A party is ready for its share. */
export class ReadyEvent extends PartyEvent {
  /** The one-time X25519 key to encrypt it to: 32 bytes, base64url. */
  @IsX25519Key() readonly sealingKey!: string;
}

/** A party cannot accept its share. */
export class RejectedEvent extends PartyEvent {
  @Matches(/^ERR_[A-Z_]{1,60}$/) readonly code!: string;
  @IsReason() readonly reason!: string;
}

/** Common fields of a client's key events. */
export class ClientEvent {
  @IsVersion() readonly version: number = formatVersion;
  @IsKeyId() readonly key!: string;
  @IsName() readonly client!: string;
  /**
   * Hash of the key's `proposed` event or, in `redeal-…` and `redealt-…` events, of the event that they refer
   * to.
   */
  @IsMessageHash() readonly proposal!: string;
  @IsTime() readonly time!: string;
}

/** A client has seen enough parties accept their shares, and a test signature verify. */
export class Activation extends ClientEvent {
  /** Session and request of the test signature. */
  @IsRandomId() readonly session!: string;
  @IsRandomId() readonly rid!: string;
}

/** A client ends a change before its activation. */
export class Cancellation extends ClientEvent {
  @IsReason() readonly reason!: string;
}
