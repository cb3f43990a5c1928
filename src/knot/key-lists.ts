/** @module What one signer tells the other: for each zone, which keys of the token it uses, and their timers. Nothing here is secret. */
import { HsmError } from "../base/errors.js";
import { parseJson, validated } from "../base/validation/validate.js";
import {
  ArrayMaxSize,
  ArrayMinSize,
  Equals,
  IsArray,
  IsBoolean,
  IsInt,
  IsString,
  Matches,
  Max,
  Min,
} from "../base/validation/validators.js";
import { isAfter } from "./serials.js";

export const timerNames = [
  "created",
  "pre_active",
  "publish",
  "ready",
  "active",
  "retire_active",
  "retire",
  "post_active",
  "revoke",
  "remove",
] as const;

/** An entry of Knot's KASP database, with keymgr's names. Timers are Unix seconds, and 0 means never. */
export class ListedKey {
  @Matches(/^[0-9a-f]{2,256}$/i) id!: string;
  /** The RDATA, in base64. */
  @Matches(/^[A-Za-z0-9+/]{8,2000}={0,2}$/) dnskey!: string;
  @IsBoolean() ksk!: boolean;
  @IsBoolean() zsk!: boolean;
  @IsBoolean() isPublicOnly!: boolean;
  /** A spare key, from Knot 3.4.8 on. */
  @IsBoolean() isForLater: boolean = false;
  @IsInt() @Min(0) created: number = 0;
  @IsInt() @Min(0) pre_active: number = 0;
  @IsInt() @Min(0) publish: number = 0;
  @IsInt() @Min(0) ready: number = 0;
  @IsInt() @Min(0) active: number = 0;
  @IsInt() @Min(0) retire_active: number = 0;
  @IsInt() @Min(0) retire: number = 0;
  @IsInt() @Min(0) post_active: number = 0;
  @IsInt() @Min(0) revoke: number = 0;
  @IsInt() @Min(0) remove: number = 0;
}

/** The KSK that is ready to replace another one, and only lacks its DS record at the parent. */
export function submittedKsk(keys: readonly ListedKey[], now: number): ListedKey | undefined {
  const ksks = keys.filter(
    (key) => key.ksk && !key.isPublicOnly && key.retire_active + key.retire + key.remove === 0,
  );
  if (ksks.every(({ active }) => active === 0)) return undefined;
  return ksks.find(({ ready, active }) => ready > 0 && ready <= now && active === 0);
}

export class KeyList {
  @IsString() zone!: string;
  /** The serial with which the list's author took the zone over. Its parity names that signer. */
  @IsInt() @Min(0) @Max(0xff_ff_ff_ff) since!: number;
  /** Grows with each change, and follows the clock so that it also grows after a restore. */
  @IsInt() @Min(0) revision!: number;
  @IsArray() @ArrayMinSize(1) @ArrayMaxSize(1000) keys!: readonly ListedKey[];
}

class KeyLists {
  @Equals(1) version!: 1;
  @IsArray() lists!: readonly unknown[];
}

export function keyWith(...parts: readonly object[]): ListedKey {
  return validated(ListedKey, Object.assign({}, ...parts), "ERR_INVALID_MESSAGE");
}

/** @throws HsmError `ERR_INVALID_MESSAGE` */
export function listsIn(plain: readonly unknown[]): Map<string, KeyList> {
  return new Map(
    plain.map((one) => {
      const list = validated(KeyList, one, "ERR_INVALID_MESSAGE");
      list.keys = list.keys.map((key) => validated(ListedKey, key, "ERR_INVALID_MESSAGE"));
      return [list.zone, list];
    }),
  );
}

export function isNewer(list: KeyList, other: KeyList | undefined): boolean {
  if (other === undefined) return true;
  return list.since === other.since
    ? list.revision > other.revision
    : isAfter(list.since, other.since);
}

export function isSame(some: unknown, other: unknown): boolean {
  return JSON.stringify(some) === JSON.stringify(other);
}

/** A zone file. Knot transfers it to the other signer, whose journal keeps it when this signer dies. */
export function zoneFileOf(lists: readonly KeyList[], serial: number): string {
  const text = Buffer.from(JSON.stringify({ version: 1, lists })).toString("base64");
  const parts = text.match(/.{1,252}/g) ?? [];
  return [
    `@ 0 SOA . . ${serial} 60 30 315360000 0\n@ 0 NS .\n`,
    ...parts.map((part, index) => `${index} 0 TXT "${part}"\n`),
  ].join("");
}

/** `text` is the output of `knotc zone-read`. @throws HsmError `ERR_INVALID_MESSAGE` */
export function listsInZone(text: string): Map<string, KeyList> {
  const parts = [...text.matchAll(/^(?:\[\S+\] )?(\d+)\.\S+ \d+ TXT "(.*)"$/gm)].toSorted(
    (a, b) => Number(a[1]) - Number(b[1]),
  );
  if (parts.some(([, number], index) => Number(number) !== index))
    throw new HsmError("ERR_INVALID_MESSAGE", "a part is missing");
  const plain = parseJson(Buffer.from(parts.map(([, , part]) => part).join(""), "base64"));
  return listsIn(validated(KeyLists, plain, "ERR_INVALID_MESSAGE").lists);
}
