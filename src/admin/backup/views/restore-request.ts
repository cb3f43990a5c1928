/**
 * Formats a request to custodians, so that the requester and each custodian see the same text.
 *
 * @module
 */
import { hash as digestOf } from "node:crypto";
import {
  listCustodians,
  listPossibleDnskeys,
  type BackupHead,
} from "../../../keys/custodians/backup.js";
import { willBeLocked } from "../../../keys/custodians/lock-notice.js";
import type { ExportRequest } from "../../../keys/custodians/export-request.js";
import type { AnyRequest, RestoreRequest } from "../../../keys/custodians/restore-request.js";
import { isRehearsal } from "../../../keys/rehearsal.js";
import { groupKeys, listText } from "../../../base/util/key-groups.js";
import { dsOf, keyTagOf } from "../../../dns/dnskey.js";
import { algorithmName } from "../../../dns/names.js";
import { custodianSetText } from "../../../identity/custodian.js";
import { oneLine, quoted } from "../../../base/util/one-line.js";
import { identityFingerprint } from "../../../identity/approvals.js";

/** The proposal hash of a key that is restored as a new key, and therefore has no dealing. */
const noProposal = "0".repeat(64);

/** Omits the fingerprint, which the custodian must hear from the requester. `zone` is used for the DS records. */
export function describeRequest(request: AnyRequest, zone?: string, listsKeys = false): string {
  const lines =
    "exports" in request
      ? describeExports(request, zone)
      : zone === undefined && !listsKeys && isBulkRehearsal(request)
        ? summarize(request)
        : describeRestores(request, zone);
  return [
    ...lines,
    // A modified command can write key files from the answers to a restore or a rehearsal too.
    "WARNING    the requester obtains the private keys, and can keep them, whatever the stated purpose",
  ]
    .map(oneLine)
    .join("\n");
}

function describeExports({ exports }: ExportRequest, zone: string | undefined): string[] {
  const { reason = "", expires } = exports[0]?.request ?? {};
  return [
    `EXPORT     of ${countOf(exports)} to ordinary key files, requested by an unknown machine: ${quoted(reason)}`,
    `expires    ${expires}`,
    ...exports.flatMap(({ request, backup }) => [
      `key        ${JSON.stringify(backup.label)} of token ${backup.token}`,
      ...describeBackup(backup, request.restores, zone ?? request.zone),
    ]),
    "FOR GOOD   each key leaves the cluster, and loses its guard and its limits. Anyone with its file can sign anything, and no audit log records that",
  ];
}

function countOf({ length }: readonly unknown[]): string {
  return length === 1 ? "a key" : `${length} keys`;
}

function isBulkRehearsal({ restores }: RestoreRequest): boolean {
  return restores.length > 1 && restores.every(({ request }) => isRehearsal(request));
}

/** Anybody can call a request a rehearsal, so each kind of key that needs a second look has its own line. */
function summarize({ restores }: RestoreRequest): string[] {
  const { client, reason = "" } = restores[0]?.request ?? {};
  const [expires] = restores.map(({ request }) => request.expires).toSorted();
  const backups = restores.map(({ backup }) => backup);
  const listOf = (textOf: (backup: BackupHead) => string): string =>
    listText([...new Set(backups.map(textOf))], 5);
  return [
    `client     ${client} requests a rehearsal with ${countOf(restores)} of token ${listOf(({ token }) => token)}: ${quoted(reason)}`,
    `expires    ${expires}`,
    ...groupKeys(backups, (backup) => describeOrigin(backup, client, reason)).map(
      ([origin, keys]) =>
        `keys       ${keys.length} ${origin}: ${listText(
          keys.map(({ label }) => JSON.stringify(label)),
          3,
        )}`,
    ),
    `backups    can be opened by ${listOf((one) => custodianSetText({ custodians: listCustodians(one), opening: one.opening }))}`,
    "details    thsm custodian approve --list shows each key",
  ];
}

function describeOrigin(backup: BackupHead, client: string | undefined, reason: string): string {
  if (willBeLocked(reason, backup))
    return "GUARDED, which the client obtains without the approvers";
  if (backup.requires?.includes("dealerless") === true)
    return "GENERATED WITHOUT A DEALER, which this reveals to the client";
  if (backup.client !== client) return "backed up by ANOTHER CLIENT";
  return `${backup.imported ? "imported" : "dealt"}, and backed up by this client`;
}

function describeRestores({ restores }: RestoreRequest, zone: string | undefined): string[] {
  // The entries of one request differ only in their keys.
  const [first] = restores;
  if (first === undefined) return [];
  const { client, reason, parties, identities } = first.request;
  const lost = new Set(restores.flatMap(({ request }) => request.lost ?? []));
  const [expires] = restores.map(({ request }) => request.expires).toSorted();
  return [
    `client     ${client} requests a ${isRehearsal(first.request) ? "rehearsal with" : "restore of"} ${countOf(restores)}: ${quoted(reason)}`,
    ...parties.map(
      (node, i) => `holder     ${node}, identity ${identityFingerprint(identities[i] ?? "")}`,
    ),
    ...(lost.size === 0 ? [] : [`lost       ${[...lost].join(", ")}`]),
    `expires    ${expires}`,
    ...restores.flatMap(({ request: { proposal, threshold, restores: hash = "" }, backup }) => [
      ...(proposal === noProposal
        ? [
            "NEW KEY    the cluster has no record of the following key, or the key was deliberately destroyed",
          ]
        : []),
      `key        ${JSON.stringify(backup.label)} of token ${backup.token}: ${threshold} of ${parties.length} nodes will sign`,
      ...(backup.requires?.includes("dealerless") === true
        ? [
            "  warning  this key was generated without a dealer; a restore or rehearsal reveals it to the client",
          ]
        : []),
      ...describeLock(willBeLocked(reason, backup), proposal === noProposal),
      ...describeBackup(backup, hash, zone),
    ]),
  ];
}

function describeLock(isLocked: boolean, isNew: boolean): string[] {
  if (isLocked)
    return [
      "  LOCKED   after a restore, until it has a new guard; the client obtains the key without its approvers",
    ];
  return isNew
    ? [
        "  open     it will sign without approvers; if it had a guard, ask for a request with --locked",
      ]
    : [];
}

function describeBackup(
  backup: BackupHead,
  hash: string,
  zone = backup.zone ?? backup.limits?.zone,
): string[] {
  const dnskeys = listPossibleDnskeys(backup);
  const who = custodianSetText({ custodians: listCustodians(backup), opening: backup.opening });
  const [first] = dnskeys;
  const publicKey = first?.key ?? Buffer.from(backup.publicKey, "base64url");
  const choice = `  the backup does not state the DNSSEC algorithm: one of these ${dnskeys.length} must match`;
  return [
    ...(dnskeys.length > 1 ? [choice] : []),
    ...dnskeys.flatMap((dnskey) => {
      const [ksk, zsk] = [257, 256].map((flags) => keyTagOf({ ...dnskey, flags }));
      const tags = `  DNSKEY   tag ${ksk} as a KSK, ${zsk} as a ZSK, with ${algorithmName(dnskey.algorithm)}`;
      return zone === undefined ? [tags] : [tags, `  DS       ${dsOf(zone, dnskey)}`];
    }),
    ...(first === undefined
      ? ["  DNSKEY   none: the key's policy allows no DNSSEC signatures"]
      : []),
    ...(zone === undefined || first === undefined
      ? [`  SHA-256  of the public key: ${digestOf("sha256", publicKey)}`]
      : []),
    `  backup   ${hash.slice(0, 16)}, can be opened by ${who}`,
  ];
}
