/**
 * @module The backup file of version 2, which is made without a dealer. Each node encrypts its own share to the
 * custodians, as `backup.ts` does with a whole key. These envelopes share the file's header, and open under no other.
 */
import { hash as digestOf } from "node:crypto";
import { HsmError } from "../../base/errors.js";
import { custodianSetFields } from "../backups.js";
import type { DealingRecord } from "../dealing.js";
import { openProposedKey, toleratedCompromises } from "../group-key.js";
import type { CustodianSet, KeyRecord } from "../key-record.js";
import { IsMessageHash, IsParty } from "../../streams/wire/fields.js";
import { JointRecorded } from "../../streams/wire/joint.js";
import type { Proposal } from "../../streams/wire/key-event.js";
import { fromHex, toBase64url } from "../../base/util/encoding.js";
import { maxParties } from "../../base/util/threshold.js";
import { parseJson, validated } from "../../base/validation/validate.js";
import { ArrayMaxSize, ArrayMinSize, IsArray } from "../../base/validation/validators.js";
import {
  BackupHead,
  hashHead,
  encryptUnder,
  fileBytes,
  publicKeyText,
  readBackup,
  readEncrypted,
  describeSubject,
  type Backup,
  type Encrypted,
} from "./backup.js";

const code = "ERR_INVALID_ARGUMENT";

export class JointHead extends BackupHead {
  /** Hash of the `joint-recorded` message. */
  @IsMessageHash() readonly dealing!: string;
  /** Binds the envelopes to the file's copy of that message's body. */
  @IsMessageHash() readonly recordHash!: string;
}

class JointFile extends JointHead {
  @IsArray() @ArrayMinSize(2) @ArrayMaxSize(maxParties) readonly envelopes!: unknown[];
}

class Party {
  @IsParty() readonly party!: number;
}

/** One node's share, encrypted to the custodians. */
export interface Envelope extends Party, Encrypted {}

export interface JointBackup extends JointHead {
  /** The dealing's public record, against which a restore checks each share. */
  readonly record: Proposal;
  /** The parties' envelopes, by ascending party. */
  readonly envelopes: readonly Envelope[];
}

export type BackupFile = Backup | JointBackup;

/** Nodes and client each derive the header. `record` shows the key with the new dealing as its current one. */
export function buildJointHead(record: KeyRecord, custodianSet: CustodianSet): JointHead {
  const { proposal, hash } = record.dealing;
  const head = {
    ...describeSubject(record),
    ...custodianSetFields(custodianSet),
    version: 2,
    nonce: toBase64url(fromHex(hash, "dealing").subarray(0, 16)),
    time: proposal.time,
    publicKey: publicKeyText(openProposedKey(proposal)),
    dealing: hash,
    recordHash: hashRecord(proposal),
  };
  return validated(JointHead, head, code);
}

/** `share` is what `JointScheme.backupOf` returns; the caller erases it. */
export async function encryptEnvelope(
  head: JointHead,
  party: number,
  share: Uint8Array,
): Promise<Envelope> {
  return Object.assign({ party }, await encryptUnder(Object.assign({ party }, head), share));
}

/** @throws HsmError `ERR_INVALID_ARGUMENT` */
export function readEnvelope(head: JointHead, plain: unknown): Envelope {
  const { party, ...encrypted }: Record<string, unknown> = Object(plain);
  return Object.assign(validated(Party, { party }, code), readEncrypted(head, encrypted));
}

/** The envelope in the form that the functions of `backup.ts` open. */
export function withHead(head: JointHead, envelope: Envelope): Backup {
  return Object.assign({}, head, envelope);
}

/** The hash in the node's `joint-accepted`. It covers the header too. */
export function envelopeHash(head: JointHead, envelope: Envelope): string {
  const { commitments, parts, ciphertext } = envelope;
  const binding = toBase64url(hashHead(withHead(head, envelope)));
  const encrypted = parts.map((one) => [one.enc, one.ciphertext]);
  const values = ["thsm backup v2 envelope", binding, commitments, encrypted, ciphertext];
  return digestOf("sha256", JSON.stringify(values), "hex");
}

/** Returns the file, once it is known to be readable. */
export function jointBackupBytes(
  head: JointHead,
  record: Proposal,
  envelopes: readonly Envelope[],
): Uint8Array {
  const bytes = fileBytes(Object.assign({}, head, { record, envelopes }));
  readBackupFile(bytes);
  return bytes;
}

/** Reads either version. @throws HsmError `ERR_INVALID_ARGUMENT` for a damaged backup, or another kind of file */
export function readBackupFile(bytes: Uint8Array): BackupFile {
  const { record: plainRecord, ...rest }: Record<string, unknown> = Object(parseJson(bytes));
  if (rest["version"] !== 2) return readBackup(bytes);
  const { envelopes: plain, ...head } = validated(JointFile, rest, code);
  const record = validated(JointRecorded, plainRecord, code);
  if (
    hashRecord(record) !== head.recordHash ||
    publicKeyText(openProposedKey(record)) !== head.publicKey
  ) {
    throw new HsmError(code, "the backup's public record does not match its header");
  }
  const envelopes = plain.map((one) => readEnvelope(head, one));
  const isOrdered = envelopes.every(
    ({ party }, i) => party > (envelopes[i - 1]?.party ?? 0) && party <= record.parties.length,
  );
  if (isOrdered) return { ...head, record, envelopes };
  throw new HsmError(code, "the backup's envelopes are not those of distinct nodes, in order");
}

/** How many correct envelopes restore the key. */
export function envelopesNeeded({ record }: JointBackup): number {
  return toleratedCompromises(record) + 1;
}

/**
 * Compares a file with the hashes that the nodes have published for its dealing. Anybody can encrypt to the custodians,
 * so only this shows that the file holds the nodes' envelopes. Undefined if it has exactly those, or if a dealer made it.
 */
export function envelopeMismatch(
  file: BackupFile,
  { envelopes: hashes }: Pick<DealingRecord, "envelopes">,
): { readonly text: string; readonly canRestore: boolean } | undefined {
  if (!("envelopes" in file)) {
    if (hashes.size === 0) return undefined;
    return { text: "the file has none of the nodes' envelopes", canRestore: false };
  }
  const found = new Map(file.envelopes.map((one) => [one.party, envelopeHash(file, one)]));
  const parties = [...new Set([...found.keys(), ...hashes.keys()])];
  const wrong = parties.filter((party) => found.get(party) !== hashes.get(party));
  if (wrong.length === 0) return undefined;
  return {
    text: `the envelopes of parties ${wrong.join(", ")} are missing, or differ from those that the nodes made`,
    canRestore: parties.length - wrong.length >= envelopesNeeded(file),
  };
}

function hashRecord(record: Proposal): string {
  return digestOf("sha256", JSON.stringify(record, Object.keys(record).toSorted()), "hex");
}
