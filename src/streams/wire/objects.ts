/**
 * @module Certificates and data objects that applications keep on a token, as THSM_KEY events on
 * `thsm.v1.key.object.<client>.<token>.<object>`. They are public, and nodes ignore them.
 */
import {
  Equals,
  IsIn,
  IsInt,
  Matches,
  Max,
  MaxLength,
  Min,
} from "../../base/validation/validators.js";
import {
  formatVersion,
  IsBytes,
  IsCount,
  IsKeyId,
  IsName,
  IsText,
  IsTime,
  IsVersion,
  MayBeAbsent,
} from "./fields.js";

/** Size limits of an object's value, and of each of its other fields. */
const maxObjectBytes = 16 * 1024;
const maxFieldBytes = 2048;
/** SHA-512. */
const maxHashBytes = 64;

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
  @IsBytes(maxObjectBytes) readonly value!: string;
  @MayBeAbsent() @IsBytes(maxFieldBytes) readonly subject?: string;
  @MayBeAbsent() @IsBytes(maxFieldBytes) readonly issuer?: string;
  @MayBeAbsent() @IsBytes(maxFieldBytes) readonly serialNumber?: string;
  @MayBeAbsent() @IsBytes(maxFieldBytes) readonly application?: string;
  @MayBeAbsent() @IsBytes(maxFieldBytes) readonly objectId?: string;
}

/**
 * Further PKCS#11 attributes of a certificate. A separate event, because earlier releases know only
 * `object-stored`.
 */
export class ObjectDescribed extends ObjectEvent {
  @Equals("object-described") readonly type = "object-described";
  @MayBeAbsent() @IsBytes(maxFieldBytes) readonly url?: string;
  @MayBeAbsent() @IsBytes(maxHashBytes) readonly subjectKeyHash?: string;
  @MayBeAbsent() @IsBytes(maxHashBytes) readonly issuerKeyHash?: string;
  /** The CKM value of the mechanism for both hashes. */
  @MayBeAbsent() @IsCount() readonly keyHashMechanism?: number;
  /** DER of the SubjectPublicKeyInfo. */
  @MayBeAbsent() @IsBytes(maxFieldBytes) readonly publicKeyInfo?: string;
  /** 1: token user, 2: authority, 3: other entity. */
  @MayBeAbsent() @IsInt() @Min(0) @Max(3) readonly category?: number;
  /** Java MIDP: 1 the manufacturer, 2 the operator, 3 a third party. */
  @MayBeAbsent() @IsInt() @Min(0) @Max(3) readonly javaDomain?: number;
  /** YYYYMMDD. */
  @MayBeAbsent() @Matches(/^\d{8}$/) readonly startDate?: string;
  @MayBeAbsent() @Matches(/^\d{8}$/) readonly endDate?: string;
}

/** Changes an object's label or id. Absent fields are unchanged. */
export class ObjectRelabelled extends ObjectEvent {
  @Equals("object-relabelled") readonly type = "object-relabelled";
  @MayBeAbsent() @IsText(255) readonly label?: string;
  @MayBeAbsent() @Matches(/^([0-9a-f]{2}){0,255}$/) readonly id?: string;
}

/** Removes the object from the token. Its bytes stay in the audit log. */
class ObjectRemoved extends ObjectEvent {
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
