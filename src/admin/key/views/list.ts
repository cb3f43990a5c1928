/** @module The output of `thsm key list`: a table for a terminal, and lines with fixed columns for scripts. */
import {
  dnskeyOf,
  publicKeyObject,
  type KeyInfo,
  type KeyExposure,
} from "../../../client/index.js";
import { keyTagOf, type Dnskey } from "../../../dns/dnskey.js";
import { alignColumns } from "../../../base/util/columns.js";
import { oneLine } from "../../../base/util/one-line.js";

const titles = [
  "ID",
  "TOKEN",
  "TYPE",
  "NODES",
  "DNSSEC",
  "KSK TAG",
  "ZSK TAG",
  "CREATED",
  "EXPOSED TO",
  "LABEL",
];
const [kskFlags, zskFlags] = [257, 256];

/** Scripts depend on these columns. */
export function keyLines(keys: readonly KeyInfo[], nameOf: Namer = () => undefined): string[] {
  return keys.map((key) =>
    oneLine([...headOf(key), key.createdAt, labelOf(key, nameOf(key))].join("  ")),
  );
}

/** The token stores neither a DNSKEY's flags nor its algorithm, so the table shows both tags and the assumed algorithm. */
export function keyTable(keys: readonly KeyInfo[], nameOf: Namer = () => undefined): string[] {
  const rows = keys.map((key) => {
    const date = key.createdAt.slice(0, "2000-01-01".length);
    return headOf(key).concat(dnssecCells(key), date, exposureCell(key), labelOf(key, nameOf(key)));
  });
  const isAssumed = keys.some((key) => key.algorithm === "rsa" && zoneKeyOf(key) !== undefined);
  const note =
    "The tags of an RSA key assume the algorithm in the DNSSEC column. They differ if the zone uses another one.";
  return [...alignColumns([titles, ...rows]), ...(isAssumed ? ["", note] : [])];
}

function headOf(key: KeyInfo): string[] {
  return [key.keyId, key.token, kindOf(key), `${key.threshold}-of-${key.parties.length}`];
}

function dnssecCells(key: KeyInfo): string[] {
  const dnskey = zoneKeyOf(key);
  if (dnskey === undefined) return ["-", "-", "-"];
  const tags = [kskFlags, zskFlags].map((flags) => keyTagOf({ ...dnskey, flags }));
  return [dnskey.algorithm, ...tags].map(String);
}

/** Undefined if the key's policy allows no signature of the DNSKEY's algorithm, as with a decryption key. */
function zoneKeyOf(key: KeyInfo): Dnskey | undefined {
  const { encodings, hashes } = key.policy;
  const dnskey = dnskeyOf(publicKeyObject(key), hashes);
  const canSign =
    key.algorithm !== "rsa" ||
    encodings.includes("raw") ||
    (encodings.includes("pkcs1v15") &&
      hashes.includes(dnskey.algorithm === 10 ? "sha512" : "sha256"));
  return canSign
    ? { ...dnskey, algorithm: key.guard?.statement.key.algorithm ?? dnskey.algorithm }
    : undefined;
}

function labelOf(key: KeyInfo, name: string | undefined): string {
  const named = name === undefined || key.guard !== undefined ? "" : ` (${name})`;
  const imported = key.isImported === true ? " (imported)" : "";
  return `${key.label}${named}${imported}${guardText(key)}${backupText(key)}${withoutShare(key)}${deletionText(key)}`;
}

function guardText({ guard, isLocked }: KeyInfo): string {
  if (guard === undefined) return isLocked === true ? " (locked: run thsm ceremony guard)" : "";
  const { zone, quorum, approvers } = guard.statement;
  return ` (guarded for ${zone} by ${quorum} of ${approvers.length} approvers)`;
}

function backupText({ backup }: KeyInfo): string {
  if (backup === undefined) return "";
  return ` (backup: any ${backup.opening} of ${backup.custodians.length} custodians)`;
}

function deletionText({ ends, letGo, owner }: KeyInfo): string {
  if (ends === undefined) return "";
  return owner === undefined
    ? ` (destroyed by an application of ${letGo?.join(", ")}; other clients can use it until ${ends}; thsm key keep cancels the deletion)`
    : " (session key)";
}

/** A key that some nodes lack tolerates fewer failures, and shares of an earlier epoch can still be combined. */
export function withoutShare({ lacking, older }: KeyInfo): string {
  const missing = lacking.length === 0 ? "" : ` (without a share: ${lacking.join(", ")})`;
  const left = older.map(({ epoch, nodes }) => ` (shares of epoch ${epoch}: ${nodes.join(", ")})`);
  return [missing, ...left].join("");
}

function kindOf({ algorithm, modulusBits }: KeyInfo): string {
  return algorithm === "rsa" ? `rsa${modulusBits}` : algorithm;
}

/** The cell in the table of keys. A question mark follows a client that only may have held the key. */
function exposureCell({ exposures }: KeyInfo): string {
  const nameOf = ({ client }: KeyExposure): string =>
    exposures.some((one) => one.client === client && one.isCertain) ? client : `${client}?`;
  return [...new Set(exposures.map(nameOf))].join() || "-";
}

export type Namer = (key: KeyInfo) => string | undefined;
