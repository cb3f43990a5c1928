/** @module The DNSKEY and DS records of a key as a KSK. */
import { dnskeyOf, publicKeyObject, type KeyInfo } from "../../client/index.js";
import { dsOf, keyTagOf, possibleDnskeys, type Dnskey } from "../../dns/dnskey.js";
import { algorithmName } from "../../dns/names.js";
import { HsmError } from "../../base/errors.js";
import { printMessage } from "../../base/process/terminal.js";

const rsaSha256 = 8;

/**
 * The algorithm if the output is not a terminal, where a person must choose. A script gets
 * RSASHA256 for a generated key, with a warning. The zone of an imported key may use an older algorithm.
 */
export function scriptDefault(key: KeyInfo): number | undefined {
  if (key.isImported === true) return undefined;
  const possible = dnskeysOf(key).map(({ algorithm }) => algorithm);
  if (possible.length < 2 || !possible.includes(rsaSha256)) return undefined;
  printMessage(
    "warning: this DS record is valid only if the zone uses RSASHA256: specify --algorithm",
  );
  return rsaSha256;
}

export function dnskeysOf(key: KeyInfo): readonly Dnskey[] {
  return possibleDnskeys(dnskeyOf(publicKeyObject(key), key.policy.hashes), key.policy);
}

/** Each of `dnskeysOf` as a ZSK and as a KSK, because the token stores no flags. */
export function zoneKeysOf(key: KeyInfo): Dnskey[] {
  return dnskeysOf(key).flatMap((dnskey) => [256, 257].map((flags) => ({ ...dnskey, flags })));
}

/** @throws HsmError `ERR_INVALID_ARGUMENT` unless the key's policy and `algorithm` leave exactly one DNSKEY */
export function dsRecord(key: KeyInfo, zone: string, algorithm?: number): string {
  return dsOf(zone, kskOf(key, algorithm, "DS"));
}

export function kskOf(key: KeyInfo, algorithm: number | undefined, type: "DS" | "DNSKEY"): Dnskey {
  const possible = dnskeysOf(key);
  const [dnskey, another] = possible.filter(
    (one) => (algorithm ?? one.algorithm) === one.algorithm,
  );
  if (dnskey !== undefined && another === undefined) return dnskey;
  if (possible.length === 0) {
    const text = "the key's policy allows no DNSSEC signatures, so the key cannot be a KSK";
    throw new HsmError("ERR_INVALID_ARGUMENT", text);
  }
  const choices = possible.map(
    (one) =>
      `--algorithm ${one.algorithm} (${algorithmName(one.algorithm)}, key tag ${keyTagOf(one)})`,
  );
  const problem =
    algorithm === undefined
      ? `the ${type} record depends on the zone's DNSSEC algorithm, which the token does not store`
      : `the key cannot sign with ${algorithmName(algorithm)}`;
  throw new HsmError("ERR_INVALID_ARGUMENT", `${problem}: specify ${choices.join(" or ")}`);
}
