/**
 * @module Certificates and data that applications keep on a token, as events on THSM_KEY:
 * `thsm.v1.key.object.<client>.<token>.<object>`. All of it is public, and none of it the nodes' concern.
 */
import { Equals, IsIn, IsInt, Matches, Max, MaxLength, Min } from "../validation/validators.js";
import {
  canonical,
  formatVersion,
  IsCount,
  IsKeyId,
  IsName,
  IsText,
  IsTime,
  IsVersion,
  MayBeAbsent,
} from "./fields.js";

/** Bytes of an object's value, and of each of its other fields. */
export const maxObjectBytes: number = 16 * 1024;
export const maxFieldBytes = 2048;

class ObjectEvent {
  @IsVersion() readonly version: number = formatVersion;
  /** 16 bytes, lower-case hex. */
  @IsKeyId() readonly object!: string;
  @IsName() readonly client!: string;
  @IsName() @MaxLength(32) readonly token!: string;
  @IsTime() readonly time!: string;
}

/** A new object. Bytes are base64url. */
export class ObjectStored extends ObjectEvent {
  @Equals("object-stored") readonly type = "object-stored";
  @IsIn(["certificate", "data"]) readonly class!: "certificate" | "data";
  @IsText(255) readonly label!: string;
  /** CKA_ID, lower-case hex. */
  @Matches(/^([0-9a-f]{2}){0,255}$/) readonly id!: string;
  @Matches(canonical) @MaxLength(21846) readonly value!: string;
  @MayBeAbsent() @Matches(canonical) @MaxLength(2731) readonly subject?: string;
  @MayBeAbsent() @Matches(canonical) @MaxLength(2731) readonly issuer?: string;
  @MayBeAbsent() @Matches(canonical) @MaxLength(2731) readonly serialNumber?: string;
  @MayBeAbsent() @Matches(canonical) @MaxLength(2731) readonly application?: string;
  @MayBeAbsent() @Matches(canonical) @MaxLength(2731) readonly objectId?: string;
}

/** What else PKCS#11 lets a certificate say of itself: it follows `object-stored`, which older members know. */
export class ObjectDescribed extends ObjectEvent {
  @Equals("object-described") readonly type = "object-described";
  @MayBeAbsent() @Matches(canonical) @MaxLength(2731) readonly url?: string;
  @MayBeAbsent() @Matches(canonical) @MaxLength(86) readonly subjectKeyHash?: string;
  @MayBeAbsent() @Matches(canonical) @MaxLength(86) readonly issuerKeyHash?: string;
  /** CKM value, of both hashes. */
  @MayBeAbsent() @IsCount() readonly keyHashMechanism?: number;
  /** DER of the SubjectPublicKeyInfo. */
  @MayBeAbsent() @Matches(canonical) @MaxLength(2731) readonly publicKeyInfo?: string;
  /** 1 a user's, 2 an authority's, 3 another's. */
  @MayBeAbsent() @IsInt() @Min(0) @Max(3) readonly category?: number;
  /** Java MIDP: 1 the manufacturer, 2 the operator, 3 a third party. */
  @MayBeAbsent() @IsInt() @Min(0) @Max(3) readonly javaDomain?: number;
  /** YYYYMMDD. */
  @MayBeAbsent() @Matches(/^\d{8}$/) readonly startDate?: string;
  @MayBeAbsent() @Matches(/^\d{8}$/) readonly endDate?: string;
}

/** Other names for an object; what is absent stays. */
export class ObjectRelabelled extends ObjectEvent {
  @Equals("object-relabelled") readonly type = "object-relabelled";
  @MayBeAbsent() @IsText(255) readonly label?: string;
  @MayBeAbsent() @Matches(/^([0-9a-f]{2}){0,255}$/) readonly id?: string;
}

/** The object is on the token no more. Its bytes stay in the history. */
export class ObjectRemoved extends ObjectEvent {
  @Equals("object-removed") readonly type = "object-removed";
}

export type TokenObjectEvent = ObjectStored | ObjectDescribed | ObjectRelabelled | ObjectRemoved;

export const objectEvents: {
  readonly [T in TokenObjectEvent["type"]]: new () => Extract<TokenObjectEvent, { type: T }>;
} = {
  "object-stored": ObjectStored,
  "object-described": ObjectDescribed,
  "object-relabelled": ObjectRelabelled,
  "object-removed": ObjectRemoved,
};
