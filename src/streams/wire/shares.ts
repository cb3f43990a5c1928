/** @module THSM_SHARE: `thsm.v1.share.<node>.<client>.<session>.<seat>`, node → client. */
import {
  canonical,
  formatVersion,
  IsCount,
  IsKeyId,
  IsList,
  IsMessageHash,
  IsName,
  IsParty,
  IsPartyList,
  IsRandomId,
  IsReason,
  IsTime,
  IsVersion,
  maxInputs,
  MayBeAbsent,
  usualMaxInputs,
} from "./fields.js";
import { maxParties } from "../../base/util/threshold.js";
import { IsIn, Matches } from "../../base/validation/validators.js";

const answerKinds = ["shares", "refusal", "explanation"] as const;
export type AnswerKind = (typeof answerKinds)[number];

/** Long enough for a share that includes the round values of 32 parties. */
const maxShareLength = 2820;
/** A boot id and a signature. See `formatReceipt`. */
const receiptForm = /^[A-Za-z0-9_-]{22}\.[A-Za-z0-9_-]{86}$/;

/** A node's one answer to a request: a share for each input, or a refusal with its reason. */
export class ShareMessage {
  @IsVersion() readonly version: number = formatVersion;
  @IsIn(answerKinds) readonly kind!: AnswerKind;
  @IsName() readonly node!: string;
  @IsParty() readonly party!: number;
  @IsName() readonly client!: string;
  @IsRandomId() readonly session!: string;
  @IsRandomId() readonly rid!: string;
  @IsKeyId() readonly key!: string;
  @IsCount() readonly epoch!: number;
  /** The signature shares in the scheme's encoding, base64url. */
  @MayBeAbsent() @IsList(canonical, 1, maxInputs, maxShareLength) readonly shares?: string[];
  /** For a scheme with a round: one receipt per party, for the round messages that the shares depend on. */
  @MayBeAbsent() @IsList(receiptForm, 1, maxParties, 109) readonly heard?: string[];
  /** Serialized share proofs, base64url, one per share. */
  @MayBeAbsent() @IsList(canonical, 1, usualMaxInputs, 4096) readonly proofs?: string[];
  /** A refusal's stable error code and its message. */
  @MayBeAbsent() @Matches(/^ERR_[A-Z_]{1,60}$/) readonly code?: string;
  @MayBeAbsent() @IsReason() readonly reason?: string;
  /** In a refusal caused by other nodes: the parties that sent no usable round message. */
  @MayBeAbsent() @IsPartyList() readonly missing?: number[];
  /** Hash and sequence number of the request message. */
  @IsMessageHash() readonly request!: string;
  @IsCount() readonly reqSeq!: number;
  @IsTime() readonly time!: string;
  /**
   * The node's hash chain over everything it publishes: this message's number, and the previous message's hash.
   */
  @IsCount() readonly n!: number;
  @IsMessageHash() readonly prev!: string;
}
