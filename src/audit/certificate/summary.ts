/** @module Compares a verified certificate with a DNSKEY and a backup, and states what it certifies. */
import { dnssecAlgorithmOf } from "../../dns/ecdsa-curves.js";
import { backupHash } from "../../keys/custodians/backup.js";
import { envelopeMismatch, readBackupFile } from "../../keys/custodians/joint-backup.js";
import type { ZoneKey } from "../../dns/master-file.js";
import { HsmError } from "../../base/errors.js";
import { receiverNames } from "../../keys/dealing.js";
import { dnskeyNameOf, toleratedCompromises } from "../../keys/group-key.js";
import type { CustodianSet, KeyRecord } from "../../keys/key-record.js";
import { unconfirmedNodes } from "../../keys/settlement.js";

export interface CertifiedKey extends Pick<KeyRecord, "keyId" | "label" | "createdAt"> {
  readonly keyTag: number;
  readonly client: string;
  readonly threshold: number;
  /** How many compromised nodes the key tolerates. */
  readonly tolerates: number;
  readonly nodes: readonly string[];
  readonly absent: readonly string[];
  readonly unconfirmed: readonly string[];
  readonly backup: CustodianSet | undefined;
  /** The DNSKEYs that the certificate does not cover. */
  readonly otherKeyTags: readonly number[];
}

/** `record` is the result of `verifyCertificate`. @throws HsmError `ERR_AUDIT_MISMATCH` */
export function certifiedKey(
  record: KeyRecord,
  dnskeys: readonly ZoneKey[],
  backupFile: Uint8Array | undefined,
): CertifiedKey {
  const dnskey = dnskeys.find((key) => isCertified(record, key));
  const otherKeyTags = dnskeys.filter((key) => key !== dnskey).map(({ keyTag }) => keyTag);
  if (dnskey === undefined) {
    const text = `the certificate is for key ${record.keyId}, but each DNSKEY (tag ${otherKeyTags.join(", ")}) has another public key`;
    throw new HsmError("ERR_AUDIT_MISMATCH", text);
  }
  if (backupFile !== undefined) requireBackup(record, backupFile);
  const { keyId, label, createdAt, proposal, dealing, backups } = record;
  return {
    keyId,
    label,
    createdAt,
    keyTag: dnskey.keyTag,
    client: proposal.client,
    threshold: dealing.threshold,
    tolerates: toleratedCompromises(proposal),
    nodes: receiverNames(dealing),
    absent: dealing.absent,
    unconfirmed: unconfirmedNodes(dealing),
    backup: backups[0],
    otherKeyTags,
  };
}

function isCertified({ proposal }: KeyRecord, dnskey: ZoneKey): boolean {
  const isSameAlgorithm = dnssecAlgorithmOf(proposal.algorithm) === dnskey.algorithm;
  return isSameAlgorithm && dnskeyNameOf(proposal) === dnskey.publicKey;
}

function requireBackup({ dealing, backups }: KeyRecord, bytes: Uint8Array): void {
  const isRecorded = backups.some(({ hash }) => hash === backupHash(bytes));
  const fault = isRecorded
    ? envelopeMismatch(readBackupFile(bytes), dealing)?.text
    : "it is not the one from the key's generation";
  if (fault !== undefined) throw new HsmError("ERR_AUDIT_MISMATCH", `the backup file: ${fault}`);
}
