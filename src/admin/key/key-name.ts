/** @module The names by which thsm, Knot, BIND and the PKCS#11 tools call a key. */
import { keyTagOf, type Dnskey } from "../../dns/dnskey.js";
import type { KeySummary } from "../../keys/key-summary.js";

/** p11tool puts colons between the bytes of a CKA_ID. */
export function hexOf(name: string): string {
  return name.trim().toLowerCase().replaceAll(":", "");
}

/** The keys with this label, or else with this id, or else with this id prefix or CKA_ID. */
export function keysNamed<T extends Pick<KeySummary, "keyId" | "label" | "id">>(
  keys: readonly T[],
  name: string,
  shortestPrefix: number = 4,
): T[] {
  const hex = hexOf(name);
  const matches = [
    keys.filter(({ label }) => label === name),
    keys.filter(({ keyId }) => keyId === hex),
    // A short CKA_ID may also be the beginning of another key's id. Neither may win.
    keys.filter(
      ({ keyId, id }) =>
        (hex.length >= shortestPrefix && keyId.startsWith(hex)) || (hex !== "" && id === hex),
    ),
  ];
  return matches.find(({ length }) => length > 0) ?? [];
}

/** 12345, example.com KSK 12345, Kexample.com.+013+12345 and example.com/ECDSAP256SHA256/12345. */
const tagForms =
  /^(?:(?:\S+ )?[KZC]SK |K\S+\+\d{3}\+|\S+\/\w+\/)?(\d{1,5})(?:\.key|\.private|\.state)?$/;

/** Undefined unless the name ends with a key tag. The token stores no zone for most keys, so only the tag counts. */
export function tagTest(name: string): ((dnskey: Dnskey) => boolean) | undefined {
  const [, tag] = tagForms.exec(name.trim()) ?? [];
  return tag === undefined ? undefined : (dnskey) => keyTagOf(dnskey) === Number(tag);
}
