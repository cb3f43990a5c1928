/** @module THSM_REQ: `thsm.v1.req.<client>.<session>.<slot>`, client → nodes. `RequestAddress` describes the slot. */
import { IsIn } from "../../base/validation/validators.js";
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
import { IsPreimageList } from "./limits.js";

/**
 * "sign": an application's request. "test": the dealer's check that a new key signs. "explain": repeats the
 * inputs of an earlier request, and asks for share proofs.
 */
const requestKinds = ["sign", "test", "explain"] as const;
export type RequestKind = (typeof requestKinds)[number];

/** Asks the named parties for a signature share of each input. */
export class SignRequest {
  @IsVersion() readonly version: number = formatVersion;
  @IsIn(requestKinds) readonly kind!: RequestKind;
  @IsName() readonly client!: string;
  @IsRandomId() readonly session!: string;
  /** Counts from 1 within the session, so that gaps are visible. */
  @IsCount() readonly seq!: number;
  @IsRandomId() readonly rid!: string;
  @IsKeyId() readonly key!: string;
  @IsCount() readonly epoch!: number;
  /**
   * Present only for refreshed shares: the hash of their dealing's record. Earlier releases do not know the
   * field.
   */
  @MayBeAbsent() @IsMessageHash() readonly dealing?: string;
  /** As in the key's proposal. */
  @IsMechanism() readonly algorithm!: string;
  @IsMechanism() readonly scheme!: string;
  /** The parties that must answer. The others only acknowledge the request. */
  @IsPartyList() readonly parties!: number[];
  @IsMechanism() readonly encoding!: string;
  /** The name of the hash algorithm. */
  @MayBeAbsent() @IsMechanism() readonly hash?: string;
  /** Digests, messages, payloads, blocks or blinded ciphertexts: lower-case hex. */
  @IsList(/^(?:[0-9a-f]{2})*$/, 1, maxInputs, 2 * maxInputBytes) readonly inputs!: string[];
  /** Only for RSA and ECDSA keys with limits or a guard: the data that each input is the digest of, lower-case hex. */
  @MayBeAbsent() @IsPreimageList() readonly preimages?: string[];
  /** Present only for "pss": one salt per input, lower-case hex. */
  @MayBeAbsent()
  @IsList(/^([0-9a-f]{2})*$/, 1, maxInputs, 2 * maxSaltBytes)
  readonly salts?: string[];
  /** No node signs after this. */
  @IsTime() readonly expires!: string;
  /** 1 for the first request. An escalation increments it, and names the first request in `of`. */
  @IsCount() readonly attempt!: number;
  @MayBeAbsent() @IsRandomId() readonly of?: string;
}
