/** @module What several events of THSM_KEY have in common: their frames, and the public record of a dealing. */
import {
  Equals,
  IsIn,
  IsInt,
  Matches,
  Max,
  MaxLength,
  Min,
  ValidateIf,
} from "../validation/validators.js";
import {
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
  IsText,
  IsTime,
  IsVersion,
  IsX25519Key,
  maxInputs,
  MayBeAbsent,
} from "./fields.js";

/** A number of a key of scheme "shoup": those have it, others may. */
const IsShoupNumber = (isValid: PropertyDecorator): PropertyDecorator => {
  const isThere = ValidateIf(
    ({ scheme }: Proposal, value) => scheme === "shoup" || value !== undefined,
  );
  return (target, key) => {
    for (const decorate of [isThere, isValid]) decorate(target, key);
  };
};

/**
 * The public record of a dealing, by its dealer. Its message hash stands for it from then on. Every scheme's keys have this
 * frame, so that members who do not know the scheme can follow the key's life.
 */
export class Proposal {
  @IsVersion() readonly version: number = formatVersion;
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
  @IsShoupNumber(IsNumberList()) readonly verificationKeys?: string[];
  /** What other schemes have in place of these numbers, in bytes of their own: base64url. */
  @MayBeAbsent() @Matches(canonical) @MaxLength(65536) readonly public?: string;
  /** An elliptic key that was made elsewhere. */
  @MayBeAbsent() @Equals(true) readonly imported?: true;
  /** An Ed25519 key signs nothing but record sets of this zone: lower-case, absolute. Nodes say that they know it. */
  @MayBeAbsent() @IsText(1024) readonly zone?: string;
  @IsList(/^[a-z0-9-]+$/, 1, 8, 32) readonly encodings!: string[];
  @IsList(/^[a-z0-9-]+$/, 1, 8, 32) readonly hashes!: string[];
  @IsInt() @Min(1) @Max(maxInputs) readonly maxInputs: number = maxInputs;
  @IsIn(["on-failure", "always"]) readonly proofs!: "on-failure" | "always";
  /** Clients of the token that may sign; absent: all of them. */
  @MayBeAbsent() @IsNameList() readonly clients?: string[];
  /** Signatures that each node makes in `ratePeriodSeconds` at most; both or none. */
  @IsAbsentUnless("ratePeriodSeconds") @IsInt() @Min(1) @Max(1e9) readonly rateLimit?: number;
  @IsAbsentUnless("rateLimit")
  @IsInt()
  @Min(1)
  @Max(31_536_000)
  readonly ratePeriodSeconds?: number;
  @IsTime() readonly time!: string;
  /** When the dealing is over at the latest: what is not active then is erased and abandoned. */
  @MayBeAbsent() @IsTime() readonly expires?: string;
}

/** What every event of a node says. `n` and `prev`: the node's chain. */
export class NodeEvent {
  @IsVersion() readonly version: number = formatVersion;
  @IsKeyId() readonly key!: string;
  @IsName() readonly node!: string;
  /** Message hash of what it is about: `proposed`, `redealt`, or `redeal-proposed`. */
  @IsMessageHash() readonly proposal!: string;
  @IsTime() readonly time!: string;
  @IsCount() readonly n!: number;
  @IsMessageHash() readonly prev!: string;
}

/** What a party of a dealing says of it. */
export class PartyEvent extends NodeEvent {
  @IsParty() readonly party!: number;
}

/** A party is ready for its share. */
export class ReadyEvent extends PartyEvent {
  /** The one-time X25519 key to seal it to: 32 bytes, base64url. */
  @IsX25519Key() readonly sealingKey!: string;
}

/** A party cannot accept its share. */
export class RejectedEvent extends PartyEvent {
  @Matches(/^ERR_[A-Z_]{1,60}$/) readonly code!: string;
  @IsText(400) readonly reason!: string;
}

/** What every decision of a client says. */
export class ClientEvent {
  @IsVersion() readonly version: number = formatVersion;
  @IsKeyId() readonly key!: string;
  @IsName() readonly client!: string;
  /** Message hash of the key's `proposed`; of `redeal-…` and `redealt-…` events, of what they are about. */
  @IsMessageHash() readonly proposal!: string;
  @IsTime() readonly time!: string;
}
