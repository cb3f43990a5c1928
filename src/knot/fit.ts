/** @module Whether this signer's keys can continue a published zone, and how to make them fit. */
import { dnskeyIn } from "../dns/dnskey.js";
import { HsmError } from "../base/errors.js";
import { tagOf } from "./kasp.js";
import { keyWith, type ListedKey } from "./key-lists.js";
import type { Policy } from "./setup.js";
import type { Version } from "./versions.js";

export interface TokenKey {
  /** `CKA_ID`, in hex. */
  readonly id: string;
  /** The public key, as a DNSKEY record has it, in base64. */
  readonly key: string;
  /** Unix seconds. */
  readonly created: number;
}

export function signersOf({ zoneSigners, keySigners }: Version): string[] {
  return [...zoneSigners, ...keySigners];
}

export function has(keys: readonly ListedKey[], dnskey: string): boolean {
  return keys.some((key) => key.dnskey === dnskey);
}

/** Whether one of these keys authenticates the version's serial. Anyone on the path can forge any other version. */
export function isAuthentic(version: Version, keys: readonly ListedKey[]): boolean {
  const own = keys.filter(({ isPublicOnly }) => !isPublicOnly);
  return version.zoneSigners.length > 0 && signersOf(version).some((one) => has(own, one));
}

/** A resolver can combine either version's DNSKEY RRset with the other's RRSIGs. Returns why that would fail. */
export function conflictOf(next: Version, published: Version): string | undefined {
  if (published.keys.length === 0) return undefined;
  for (const [signer, other] of [
    [published, next],
    [next, published],
  ] as const) {
    if (signer.zoneSigners.length === 0)
      return `${signer.server} has no valid RRSIG for the SOA record`;
    if (!signer.zoneSigners.some((key) => other.keys.includes(key)))
      return `${signer.server} has RRSIGs of key ${tagsOf(signer.zoneSigners)}, which the DNSKEY RRset of ${other.server} lacks`;
  }
  return undefined;
}

/** Also objects if this signer does not know one of the `required` keys, because the parent may be about to name it. */
export function misfitOf(
  served: Version,
  keys: readonly ListedKey[],
  published: Version,
  required: readonly string[],
): string | undefined {
  const unknown = required.filter((one) => !has(keys, one) && !served.keys.includes(one));
  return unknown.length > 0
    ? `${published.server} publishes key ${tagsOf(unknown)}, which this signer does not know`
    : conflictOf(served, published);
}

export function tagsOf(keys: readonly string[]): string {
  return [...new Set(keys)].map((key) => (key.length < 8 ? "?" : tagOf(key))).join(" and ");
}

/**
 * Knot counts each wait from the moment of its own step. If a transfer fails, the wait ends although
 * a secondary has not published that step. This starts such a wait again.
 */
export function withRestartedWaits(
  keys: readonly ListedKey[],
  versions: readonly Version[],
  { propagationSeconds }: Policy,
  now: number,
): ListedKey[] {
  const isOld = (timer: number): boolean => timer > 0 && timer < now - propagationSeconds / 4;
  return keys.map((key) => {
    if (key.isPublicOnly || key.remove > 0) return key;
    if (isOld(key.retire) && versions.some((one) => one.zoneSigners.includes(key.dnskey)))
      return keyWith(key, { retire: now });
    if (key.active > 0) return key;
    if (isOld(key.publish) && versions.some((one) => !one.keys.includes(key.dnskey)))
      return keyWith(key, { publish: now, ready: 0 });
    const { algorithm } = dnskeyIn(Buffer.from(key.dnskey, "base64"));
    const isUnseen =
      key.publish === 0 && versions.some((one) => !one.algorithms.includes(algorithm));
    return isUnseen && isOld(key.pre_active) ? keyWith(key, { pre_active: now }) : key;
  });
}

/**
 * The keys that reproduce a published zone. The zone does not show how far a rollover has come, so each key gets the
 * state that is safe in every case: an idle ZSK has just retired, and the newer of two KSKs has just been published.
 * @throws HsmError `ERR_UNKNOWN_KEY`
 */
export function adoptedKeys(
  present: readonly ListedKey[],
  published: Version,
  token: readonly TokenKey[],
  { isSingleType }: Policy,
  now: number,
): ListedKey[] {
  const { zoneSigners, keySigners, server } = published;
  if (zoneSigners.length === 0 || keySigners.length === 0)
    throw new HsmError("ERR_UNKNOWN_KEY", `${server} serves no validly signed zone`);
  const found = published.keys.map((dnskey) => {
    const data = Buffer.from(dnskey, "base64").subarray(4).toString("base64");
    const onToken = token.find(({ key }) => key === data);
    if (onToken !== undefined || !signersOf(published).includes(dnskey)) return { dnskey, onToken };
    const text = `${server} has RRSIGs of key ${tagOf(dnskey)}, which the token lacks. If that key was destroyed, revive it with thsm key keep. If another signer has it, see docs/guides/shadow.md`;
    throw new HsmError("ERR_UNKNOWN_KEY", text);
  });
  const [oldestKsk] = found
    .filter(({ dnskey }) => keySigners.includes(dnskey) && isSep(dnskey))
    .toSorted((a, b) => (a.onToken?.created ?? 0) - (b.onToken?.created ?? 0));
  const adopted = found.map(({ dnskey, onToken }) => {
    const known = present.find((key) => key.dnskey === dnskey);
    if (onToken === undefined) {
      // keymgr chooses the id.
      const roles = { id: "00", ksk: isSep(dnskey), zsk: !isSep(dnskey), isPublicOnly: true };
      return known?.isPublicOnly === true ? known : keyWith(roles, { dnskey, publish: now });
    }
    if (known !== undefined && known.active > now) return known;
    const ksk = keySigners.includes(dnskey) && (oldestKsk === undefined || isSep(dnskey));
    const zsk = !ksk || isSingleType || zoneSigners.includes(dnskey);
    const { id, created } = onToken;
    // A key keeps its age, so a rollover that is due starts again.
    const active = known?.active || now;
    const key = keyWith({ id, dnskey, ksk, zsk, isPublicOnly: false, created, publish: now });
    if (ksk && oldestKsk !== undefined && dnskey !== oldestKsk.dnskey) return key;
    return keyWith(key, {
      publish: active,
      active,
      retire: ksk || zoneSigners.includes(dnskey) ? 0 : now,
    });
  });
  const isOutside = ({ isForLater, publish, remove }: ListedKey): boolean =>
    isForLater || publish > now || (remove > 0 && remove <= now);
  return [...adopted, ...present.filter((key) => !has(adopted, key.dnskey) && isOutside(key))];
}

function isSep(dnskey: string): boolean {
  return (Buffer.from(dnskey, "base64")[1] ?? 0) % 2 === 1;
}
