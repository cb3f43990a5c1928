/** @module Finds the backups of a zone's keys, by its DNSKEY records or by the keys' names. It needs no cluster. */
import type { KeyInfo } from "../../client/index.js";
import { isDestroyed } from "../../keys/custodians/current-backup.js";
import type { OnRemark, SavedKey } from "../../keys/custodians/saved-keys.js";
import { shellQuote } from "../../health/host/fix-commands.js";
import { dnskeysIn } from "../../dns/dnskey-file.js";
import { dnskeyIn, keyTagOf, possibleDnskeys, roleByFlags, type Dnskey } from "../../dns/dnskey.js";
import { absolute, algorithmName, keymgrZone } from "../../dns/names.js";
import { HsmError, wrapError } from "../../base/errors.js";
import { dnskeyOf, publicKeyObject } from "../../keys/public-key.js";
import { toHex } from "../../base/util/encoding.js";
import { listText } from "../../base/util/key-groups.js";
import { decodeText, readSmallFile } from "../../base/util/small-file.js";
import { keysNamed, tagTest } from "./key-name.js";

export interface ZoneKey {
  readonly zone: string;
  readonly dnskey: Dnskey;
  readonly saved: SavedKey;
}

export interface Selection {
  readonly keys: readonly ZoneKey[];
  /** The published keys that have no backup among the files. */
  readonly missing: readonly Omit<ZoneKey, "saved">[];
}

const code = "ERR_INVALID_ARGUMENT";

/**
 * The keys of the DNSKEY records in a file. A record without a backup is reported. `zone` owns the records without a name.
 * @throws HsmError `ERR_INVALID_ARGUMENT`; `ERR_UNKNOWN_KEY` if no record has a backup
 */
export async function publishedKeys(
  keys: readonly SavedKey[],
  path: string,
  zone: string | undefined,
  onRemark: OnRemark,
): Promise<Selection> {
  const unnamed = "unnamed.invalid.";
  let records;
  try {
    const text = decodeText(await readSmallFile(path));
    const owner = zone === undefined ? unnamed : absolute(zone, ".");
    records = await dnskeysIn(text, owner, (remark) => onRemark?.(`warning: ${path}: ${remark}`));
  } catch (cause) {
    throw wrapError(code, path, cause);
  }
  if (records.some(({ owner }) => owner === unnamed))
    throw new HsmError(code, `${path} does not name the zone of its keys: specify --zone`);
  const byData = new Map(keys.map((saved) => [dataOf(saved.dnskey.key), saved]));
  const all = records.map(({ owner, data }) => {
    const dnskey = dnskeyIn(data);
    return { zone: owner, dnskey, saved: byData.get(dataOf(dnskey.key)) };
  });
  const found = all.filter((one): one is ZoneKey => one.saved !== undefined);
  const missing = all.filter(({ saved }) => saved === undefined);
  for (const one of missing) onRemark?.(`warning: ${missingText(one)}`);
  if (found.length > 0) return { keys: found, missing };
  throw new HsmError("ERR_UNKNOWN_KEY", `no key of ${path} has a backup among these files`);
}

/**
 * The one key with this label, id, CKA_ID or key tag. Of several, one that is not destroyed is preferred.
 * @throws HsmError `ERR_UNKNOWN_KEY`; `ERR_INVALID_ARGUMENT` if the key or its algorithm is ambiguous
 */
export function namedKey(
  keys: readonly SavedKey[],
  name: string,
  { zone, flags, algorithm }: { zone: string; flags: number; algorithm: number | undefined },
): ZoneKey {
  const matches = keys.flatMap((saved) => {
    const names = namesOf(saved).map(({ key, label, id }) => ({ keyId: key, label, id }));
    // A shorter prefix could be another key's tag.
    const isNamed = keysNamed(names, name, 8).length > 0;
    return dnskeysOf(saved, flags)
      .filter((one) => one.algorithm === (algorithm ?? one.algorithm))
      .filter((one) => isNamed || tagTest(name)?.(one) === true)
      .map((dnskey) => ({ zone: absolute(zone, "."), dnskey, saved }));
  });
  const living = matches.filter(({ saved }) => !isDestroyed(saved.states));
  const [found, ...others] = living.length > 0 ? living : matches;
  if (found === undefined) {
    const kind = algorithm === undefined ? "a DNSSEC key" : `a ${algorithmName(algorithm)} key`;
    const text = `no backup is of ${kind} named ${name}. ${inventoryOf(keys)}`;
    throw new HsmError("ERR_UNKNOWN_KEY", text);
  }
  if (others.length === 0) return found;
  const choices = [found, ...others].map(
    ({ saved, dnskey }) =>
      `${titleOf(saved)} has tag ${keyTagOf(dnskey)} with ${algorithmName(dnskey.algorithm)}`,
  );
  const text = `${name} is ambiguous, so specify a key tag, or an id and --algorithm: ${listText(choices)}`;
  throw new HsmError(code, text);
}

export function inventoryOf(keys: readonly SavedKey[]): string {
  const living = keys.filter((one) => !isDestroyed(one.states));
  const destroyed = keys.length - living.length;
  const more = destroyed === 0 ? "" : `, besides ${destroyed} destroyed keys`;
  return `These keys have backups${more}: ${listText(living.map(titleOf)) || "none"}`;
}

export function missingText({ zone, dnskey }: Omit<ZoneKey, "saved">): string {
  return `${roleByFlags(dnskey.flags)} ${keyTagOf(dnskey)} of ${zone} has no backup among these files`;
}

/**
 * The commands that give Knot the keys that the token has. A KSK without a ZSK of its algorithm also signs the zone.
 * The zone is already published, so the keys are active at once.
 */
export function keymgrCommands(keys: readonly ZoneKey[], inToken: readonly KeyInfo[]): string[] {
  const ids = new Map(
    inToken.map((one) => [dataOf(dnskeyOf(publicKeyObject(one), []).key), one.id]),
  );
  const isCsk = cskTest(keys);
  return keys.flatMap((key) => {
    const { zone, dnskey } = key;
    const id = ids.get(dataOf(dnskey.key));
    if (id === undefined) return [];
    const roles =
      roleByFlags(dnskey.flags) === "ZSK"
        ? "ksk=no zsk=yes"
        : `ksk=yes zsk=${isCsk(key) ? "yes" : "no"}`;
    const note = isCsk(key) ? cskNote : "";
    return `keymgr ${shellQuote(keymgrZone(zone))} import-pkcs11 ${toHex(id)} algorithm=${dnskey.algorithm} ${roles} created=-2d publish=-2d ready=-2d active=-2d${note}`;
  });
}

/** The commands that give Knot the exported key files. */
export function importCommands(keys: readonly (ZoneKey & { readonly file: string })[]): string[] {
  const isCsk = cskTest(keys);
  return keys.flatMap((key) => {
    const keymgr = `keymgr ${shellQuote(keymgrZone(key.zone))}`;
    const role = isCsk(key) ? [`${keymgr} set ${keyTagOf(key.dnskey)} zsk=yes${cskNote}`] : [];
    return [`${keymgr} import-bind ${shellQuote(key.file)}`].concat(role);
  });
}

const cskNote = " # no ZSK was found, so set single-type-signing: on";

function cskTest(keys: readonly ZoneKey[]): (key: ZoneKey) => boolean {
  const kindOf = ({ zone, dnskey }: ZoneKey): string => `${zone} ${dnskey.algorithm}`;
  const withZsk = new Set(
    keys.filter(({ dnskey }) => roleByFlags(dnskey.flags) === "ZSK").map(kindOf),
  );
  return (key) => !withZsk.has(kindOf(key));
}

function namesOf(saved: SavedKey): { key: string; label: string; id: string }[] {
  return [...saved.states, ...saved.backups.map(({ file }) => file)];
}

function titleOf(saved: SavedKey): string {
  const { key = "", label } = namesOf(saved)[0] ?? {};
  return `${label} (${key.slice(0, 8)})`;
}

/** A forged backup with another policy can only add an algorithm. */
function dnskeysOf({ dnskey, backups }: SavedKey, flags: number): Dnskey[] {
  const policy = {
    encodings: backups.flatMap(({ file }) => file.encodings),
    hashes: backups.flatMap(({ file }) => file.hashes),
  };
  return possibleDnskeys({ ...dnskey, flags }, policy);
}

function dataOf(key: Uint8Array): string {
  return Buffer.from(key).toString("base64");
}
