/** @module THSM_REQ: `thsm.v1.req.<client>.<session>.<seat>`, client → nodes. */
import { IsIn } from "../validation/validators.js";
import {
  formatVersion,
  IsCount,
  IsKeyId,
  IsList,
  IsMechanism,
  IsMessageHash,
  IsName,
  IsPartyList,
  IsRandomId,
  IsTime,
  IsVersion,
  maxInputBytes,
  maxInputs,
  maxSaltBytes,
  MayBeAbsent,
} from "./fields.js";

/** "sign": an application's wish. "test": the dealer's proof that a new key signs. "explain":
 * the same inputs again, answered with share proofs. */
export const requestKinds = ["sign", "test", "explain"] as const;
export type RequestKind = (typeof requestKinds)[number];

/** Asks the named parties for a signature share of each input. */
export class SignRequest {
  @IsVersion() readonly version: number = formatVersion;
  @IsIn(requestKinds) readonly kind!: RequestKind;
  @IsName() readonly client!: string;
  @IsRandomId() readonly session!: string;
  /** 1, 2, 3 … within the session: a gap is visible. */
  @IsCount() readonly seq!: number;
  @IsRandomId() readonly rid!: string;
  @IsKeyId() readonly key!: string;
  @IsCount() readonly epoch!: number;
  /** Exactly for refreshed shares: hash of their dealing's record. Earlier releases have none, and do not know the field. */
  @MayBeAbsent() @IsMessageHash() readonly dealing?: string;
  /** As the key's proposal has them. */
  @IsMechanism() readonly algorithm!: string;
  @IsMechanism() readonly scheme!: string;
  /** Who is to answer; the others acknowledge and stay idle. */
  @IsPartyList() readonly parties!: number[];
  @IsMechanism() readonly encoding!: string;
  @MayBeAbsent() @IsMechanism() readonly hash?: string;
  /** Digests, messages, payloads, blocks or blinded ciphertexts: lower-case hex. */
  @IsList(/^(?:[0-9a-f]{2})*$/, 1, maxInputs, 2 * maxInputBytes) readonly inputs!: string[];
  /** Exactly for "pss": one salt (lower-case hex) an input. */
  @MayBeAbsent()
  @IsList(/^([0-9a-f]{2})*$/, 1, maxInputs, 2 * maxSaltBytes)
  readonly salts?: string[];
  /** No node answers after this. */
  @IsTime() readonly expires!: string;
  /** 1 for the first request; an escalation counts on, and names the first in `of`. */
  @IsCount() readonly attempt!: number;
  @MayBeAbsent() @IsRandomId() readonly of?: string;
}
