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
  IsText,
  IsTime,
  IsVersion,
  maxInputs,
  MayBeAbsent,
} from "./fields.js";
import { maxParties } from "../util/threshold.js";
import { IsIn, Matches } from "../validation/validators.js";

export const answerKinds = ["shares", "refusal", "explanation"] as const;
export type AnswerKind = (typeof answerKinds)[number];

/** A share that carries the words of 32 parties. */
const maxShareLength = 2820;
/** A process and its signature. */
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
  /** In bytes of the key's scheme, base64url. */
  @MayBeAbsent() @IsList(canonical, 1, maxInputs, maxShareLength) readonly shares?: string[];
  /** With a key whose nodes speak to each other first: who signed the words that the shares rest on, one of each party. */
  @MayBeAbsent() @IsList(receiptForm, 1, maxParties, 109) readonly heard?: string[];
  /** Serialized share proofs, base64url, one a share. */
  @MayBeAbsent() @IsList(canonical, 1, maxInputs, 4096) readonly proofs?: string[];
  /** A refusal's stable code and its sentence. */
  @MayBeAbsent() @Matches(/^ERR_[A-Z_]{1,60}$/) readonly code?: string;
  @MayBeAbsent() @IsText(400) readonly reason?: string;
  /** Of a refusal because of others: parties that said nothing to this node, or nothing of use. */
  @MayBeAbsent() @IsPartyList() readonly missing?: number[];
  /** Hash of the request message, and where the stream had it. */
  @IsMessageHash() readonly request!: string;
  @IsCount() readonly reqSeq!: number;
  @IsTime() readonly time!: string;
  /** The node's hash chain over everything it publishes: number of this message, hash of the last. */
  @IsCount() readonly n!: number;
  @IsMessageHash() readonly prev!: string;
}
