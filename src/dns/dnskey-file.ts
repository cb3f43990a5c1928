/** @module Reads the DNSKEY records that a person has saved or pasted from dig, keymgr, dnssec-keygen or a mail. */
import { keyTagOfData } from "./dnskey.js";
import { keyRdataOf, zoneKeyOf, zoneRecords, type ZoneKey } from "./master-file.js";
import { algorithmName, typeNumber } from "./names.js";
import { HsmError } from "../base/errors.js";

interface GivenKey extends ZoneKey {
  readonly data: Buffer;
}

/**
 * The distinct keys whose algorithm a cluster supports: at least one. `zone` owns the records without a name.
 * @throws HsmError `ERR_INVALID_ARGUMENT`
 */
export async function dnskeysIn(
  text: string,
  zone: string = ".",
  onSkipped?: (text: string) => void,
): Promise<GivenKey[]> {
  const spaced = text.replaceAll(/[^\S\n]/g, " ");
  // A mail quotes or indents all lines alike. Further indentation repeats the previous owner.
  const [margin = ""] = /^[> ]*(?=[^>\s])/m.exec(spaced) ?? [];
  const lines = spaced
    .split("\n")
    .map((line) => line.slice(`${line} `.startsWith(margin) ? margin.length : 0))
    // dig +short prints only the record's data.
    .map((line) => (/^\d+ +3 /.test(line) ? `${zone} DNSKEY ${line}` : line));
  const keys = new Map<string, GivenKey>();
  for await (const record of zoneRecords(lines)) {
    // The rest of a wrapped key can look like a record, and an RSA key would then be read without it.
    if (typeNumber(record.type) === undefined)
      throw refusal(`line ${record.line} is not a record: put each key on one line`);
    if (!["DNSKEY", "CDNSKEY"].includes(record.type)) continue;
    const [key, data] = [zoneKeyOf(record), keyRdataOf(record)];
    if (key !== undefined) keys.set(`${key.owner} ${data.toString("hex")}`, { ...key, data });
    else {
      onSkipped?.(
        `skipped key ${keyTagOfData(data)} of ${record.owner}, because no cluster supports ${algorithmName(data.readUInt8(3))}`,
      );
    }
  }
  if (keys.size > 0) return [...keys.values()];
  throw refusal(
    "expected a DNSKEY record with an RSA, ECDSA or Ed25519 key, found 0. A DS record does not contain the key",
  );
}

function refusal(reason: string): HsmError {
  return new HsmError("ERR_INVALID_ARGUMENT", reason);
}
