/**
 * @module Determines the DNSKEY record of an imported key from its .key file or its file name, so that the
 * import does not change the record.
 */
import { basename } from "node:path";
import { dnssecAlgorithmOf } from "../../dns/ecdsa-curves.js";
import { algorithmName } from "../../dns/names.js";
import { keyTagOf, roleByFlags } from "../../dns/dnskey.js";
import { rsaAlgorithms, zoneKeyOf, zoneRecords, type ZoneKey } from "../../dns/master-file.js";
import { reasonOf } from "../../base/errors.js";
import { isMissing } from "../../identity/secret-file.js";
import { decodeText, readSmallFile } from "../../base/util/small-file.js";
import type { DnskeyInfo } from "../api.js";
import type { ForeignKey } from "./read-key.js";
import { refusal } from "./key-refusals.js";

/** The flags of a ZSK and a KSK. `allFlags` adds their revoked forms. */
const usualFlags = [256, 257] as const;
const allFlags = [...usualFlags, 384, 385] as const;
const rsaSha256 = 8;
const maxPublicFileBytes = 1 << 20;
/** The file names that dnssec-keygen creates. */
const bindName = /^K(.+)\+(\d{3})\+(\d{5})\.private$/;

/**
 * Returns the key's DNSKEY, or all candidates if it is not certain. `wanted` is a required key tag.
 * @throws HsmError `ERR_INVALID_ARGUMENT` if the key does not match its `.key` file, its file name or `wanted`
 */
export async function dnskeysOf(
  file: string,
  key: ForeignKey,
  wanted: number | undefined,
): Promise<readonly DnskeyInfo[]> {
  const published = await publishedIn(file.replace(/\.private$/, ".key"), file, key);
  const named = published ?? namedBy(file, key);
  const possible = named === undefined ? keysWith(key, allFlags, algorithmsOf(key)) : [named];
  if (wanted !== undefined) {
    const found = possible.filter(({ keyTag }) => keyTag === wanted);
    if (found.length > 0) return found;
    const tags = (named === undefined ? usualKeys(key) : [named]).map(tagText).join(", ");
    throw refusal(`expected a key with tag ${wanted}, but this key has ${tags}`);
  }
  return named === undefined ? usualKeys(key) : [named];
}

/** Reads the DNSKEY from the .key file. Undefined if there is no such file. */
async function publishedIn(
  publicFile: string,
  file: string,
  key: ForeignKey,
): Promise<DnskeyInfo | undefined> {
  if (publicFile === file) return undefined;
  const bytes = await readSmallFile(publicFile, maxPublicFileBytes).catch((error: unknown) => {
    if (isMissing(error)) return undefined;
    throw refusal(
      `cannot read ${publicFile}, which is needed to identify the key's DNSKEY record: ${reasonOf(error)}`,
    );
  });
  if (bytes === undefined) return undefined;
  const keys: ZoneKey[] = [];
  try {
    for await (const record of zoneRecords(decodeText(bytes).split("\n"))) {
      const found = record.type === "DNSKEY" ? zoneKeyOf(record) : undefined;
      if (found !== undefined) keys.push(found);
    }
  } catch (error) {
    throw refusal(`${publicFile} is not a file of DNSKEY records: ${reasonOf(error)}`);
  }
  const own = keys.find(({ publicKey }) => publicKey === key.publicKey);
  if (own === undefined)
    throw refusal(`${publicFile} does not contain the public key of ${basename(file)}`);
  const { owner: zone, flags, algorithm, keyTag } = own;
  return { zone, flags, algorithm, keyTag };
}

function namedBy(file: string, key: ForeignKey): DnskeyInfo | undefined {
  const [, zone, number, tag] = bindName.exec(basename(file)) ?? [];
  if (zone === undefined) return undefined;
  const isPossible = algorithmsOf(key).includes(Number(number));
  const algorithms = isPossible ? [Number(number)] : [];
  const own = keysWith(key, allFlags, algorithms).find(({ keyTag }) => keyTag === Number(tag));
  if (own !== undefined) return { zone, ...own };
  const tags = (isPossible ? keysWith(key, usualFlags, algorithms) : usualKeys(key))
    .map(tagText)
    .join(", ");
  throw refusal(`the key in ${basename(file)} does not match the file name: it has ${tags}`);
}

function usualKeys(key: ForeignKey): DnskeyInfo[] {
  return keysWith(key, usualFlags, [key.algorithm ?? dnssecAlgorithmOf(key.kind) ?? rsaSha256]);
}

function algorithmsOf({ algorithm, kind }: ForeignKey): number[] {
  if (algorithm !== undefined) return [algorithm];
  return [dnssecAlgorithmOf(kind) ?? rsaSha256, ...(kind === "rsa" ? rsaAlgorithms : [])];
}

function keysWith(
  { dnskey: key }: ForeignKey,
  flags: readonly number[],
  algorithms: readonly number[],
): DnskeyInfo[] {
  return algorithms.flatMap((algorithm) =>
    flags.map((one) => ({
      flags: one,
      algorithm,
      keyTag: keyTagOf({ flags: one, algorithm, key }),
    })),
  );
}

function tagText({ flags, algorithm, keyTag }: DnskeyInfo): string {
  return `tag ${keyTag} as a ${roleByFlags(flags)} with ${algorithmName(algorithm)}`;
}
