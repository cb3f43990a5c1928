/**
 * @module The backup file of one key, which any m of its c custodians can open together. A random secret
 * encrypts the key, and one part of that secret is encrypted to each custodian. A cleartext header describes the
 * key and the custodians.
 */
import {
  createHash,
  createPublicKey,
  hkdfSync,
  randomBytes,
  timingSafeEqual,
  type KeyObject,
} from "node:crypto";
import { possibleDnskeys, type Dnskey } from "../../dns/dnskey.js";
import { HsmError } from "../../base/errors.js";
import { maxCustodians, extractRecipientKey, type Custodian } from "../../identity/custodian.js";
import { fromBase64url, toBase64url, toHex } from "../../base/util/encoding.js";
import { custodianSetFault, custodianSetFields, namedCustodianSet } from "../backups.js";
import { publicNumbersOf } from "../group-key.js";
import type { CustodianSet, KeyRecord } from "../key-record.js";
import { dnskeyOf, publicKeyDer } from "../public-key.js";
import { joinSecret, partLength, shareSecret, type PartyKey } from "../../scheme/index.js";
import {
  IsCustodianKeys,
  IsCustodianNames,
  IsCustodianThreshold,
} from "../../streams/wire/backups.js";
import {
  canonical,
  IsAbsentUnless,
  IsCount,
  IsKeyId,
  IsList,
  IsMechanism,
  IsName,
  IsNameList,
  IsRandomId,
  IsText,
  IsTime,
  usualMaxInputs,
  MayBeAbsent,
} from "../../streams/wire/fields.js";
import { IsLimits, type Limits } from "../../streams/wire/limits.js";
import { encryptTo } from "../../streams/wire/sealing.js";
import { parseJson, validated } from "../../base/validation/validate.js";
import {
  ArrayMaxSize,
  ArrayMinSize,
  Equals,
  IsArray,
  IsIn,
  IsInt,
  Matches,
  Max,
  MaxLength,
  Min,
} from "../../base/validation/validators.js";
import type { CustodianKey } from "./custodian-key.js";
import { decrypt, encrypt, type GcmParameters } from "../../base/native/symmetric.js";
import { joinSecrets } from "../../base/native/secrets.js";
import { omitUndefined } from "../../base/util/defined-fields.js";

/** The cleartext header. */
export class BackupHead {
  /** 2 for the files of `joint-backup.ts`. */
  @IsIn([1, 2]) readonly version: number = 1;
  @Equals("thsm-key-backup") readonly type: string = "thsm-key-backup";
  /** Makes every backup unique. */
  @IsRandomId() readonly nonce!: string;
  @IsKeyId() readonly key!: string;
  @IsCount() readonly epoch!: number;
  @IsName() readonly token!: string;
  @IsText(255) readonly label!: string;
  /** CKA_ID, lower-case hex. */
  @Matches(/^([0-9a-f]{2}){1,255}$/) readonly id!: string;
  @IsMechanism() readonly algorithm!: string;
  @IsMechanism() readonly scheme!: string;
  /** DER of the SubjectPublicKeyInfo, base64url. */
  @Matches(canonical) @MaxLength(1024) readonly publicKey!: string;
  @IsList(/^[a-z0-9-]+$/, 1, 8, 32) readonly encodings!: string[];
  @IsList(/^[a-z0-9-]+$/, 1, 8, 32) readonly hashes!: string[];
  @IsInt() @Min(1) @Max(usualMaxInputs) readonly maxInputs!: number;
  @IsIn(["on-failure", "always"]) readonly proofs!: "on-failure" | "always";
  @MayBeAbsent() @IsText(1024) readonly zone?: string;
  @MayBeAbsent() @IsLimits() readonly limits?: Limits;
  /** The key was imported. */
  @MayBeAbsent() @Equals(true) readonly imported?: true;
  @MayBeAbsent() @IsNameList() readonly clients?: string[];
  @IsAbsentUnless("ratePeriodSeconds") @IsInt() @Min(1) @Max(1e9) readonly rateLimit?: number;
  @IsAbsentUnless("rateLimit")
  @IsInt()
  @Min(1)
  @Max(31_536_000)
  readonly ratePeriodSeconds?: number;
  /** The capabilities that the key requires of its nodes. */
  @MayBeAbsent() @IsList(/^[a-z-]{1,40}$/, 1, 64, 40) readonly requires?: string[];
  /** The client that created the backup. */
  @IsName() readonly client!: string;
  @IsTime() readonly time!: string;
  @IsCustodianThreshold() readonly opening!: number;
  @IsCustodianNames() readonly custodians!: string[];
  @IsCustodianKeys() readonly custodianKeys!: string[];
}

class EncryptedPart {
  @Matches(/^[\w-]{43}$/) readonly enc!: string;
  @Matches(canonical) @MaxLength(200) readonly ciphertext!: string;
}

/** A secret that is encrypted to the custodians. */
export class Encrypted {
  /** A SHA-256 commitment to each custodian's part, which detects a wrong part. */
  @IsList(/^[0-9a-f]{64}$/, 2, maxCustodians, 64) readonly commitments!: string[];
  /** One part per custodian, encrypted with HPKE. */
  @IsArray() @ArrayMinSize(2) @ArrayMaxSize(maxCustodians) readonly parts!: EncryptedPart[];
  /** The key, padded to a fixed length and encrypted with AES-256-GCM, followed by the tag. */
  @Matches(canonical) @MaxLength(4096) readonly ciphertext!: string;
}

/** The whole file of version 1. */
export interface Backup extends BackupHead, Encrypted {}

/** The header fields that the caller supplies to describe the key. */
export type BackupSubject = Omit<
  BackupHead,
  "version" | "type" | "nonce" | "time" | "opening" | "custodians" | "custodianKeys"
>;

export function describeSubject({
  keyId,
  label,
  id,
  proposal,
  dealing,
}: KeyRecord): Omit<BackupSubject, "publicKey"> {
  const { token, algorithm, scheme, encodings, hashes, proofs, client } = proposal;
  const { clients, rateLimit, ratePeriodSeconds, zone, limits, imported, requires } = proposal;
  return {
    key: keyId,
    epoch: dealing.epoch,
    token,
    label,
    id,
    algorithm,
    scheme,
    encodings,
    hashes,
    // A custodian's offline machine may still run release 0.6.0, which would refuse the file.
    maxInputs: Math.min(proposal.maxInputs, usualMaxInputs),
    proofs,
    client,
    ...omitUndefined({ zone, limits, imported, requires, clients }),
    ...(rateLimit === undefined || ratePeriodSeconds === undefined
      ? {}
      : { rateLimit, ratePeriodSeconds }),
  };
}

/** The header's `publicKey`. */
export function publicKeyText(key: PartyKey): string {
  return toBase64url(publicKeyDer(publicNumbersOf(key)));
}

/** The fields of the header to which the encryption is bound. Only the envelopes of version 2 have the last three. */
const boundFields = [...Object.keys(new BackupHead()), "dealing", "recordHash", "party"];
/** Longer than any key, so that the ciphertext's length reveals nothing. */
const paddedLength = 2048;
/** A fixed nonce is safe because each cipher key is used once. */
const cipherNonce = Buffer.alloc(12);

/**
 * Returns the file's bytes, which are not secret. `privateKey` is in its scheme's format; the caller erases
 * it.
 */
export async function encryptBackup(
  privateKey: Uint8Array,
  subject: BackupSubject,
  custodianSet: CustodianSet,
): Promise<Uint8Array> {
  const fields = {
    ...subject,
    ...custodianSetFields(custodianSet),
    version: 1,
    nonce: toBase64url(randomBytes(16)),
    time: new Date().toISOString(),
  };
  const head = validated(BackupHead, fields, "ERR_INVALID_ARGUMENT");
  const bytes = fileBytes(Object.assign({}, head, await encryptUnder(head, privateKey)));
  readBackup(bytes);
  return bytes;
}

export function fileBytes(file: BackupHead): Uint8Array {
  return Buffer.from(`${JSON.stringify(file, undefined, 1)}\n`, "utf8");
}

/** Encrypts a key or a share to the header's custodians, and binds it to that header. */
export async function encryptUnder(head: BackupHead, privateKey: Uint8Array): Promise<Encrypted> {
  const custodians = listCustodians(head);
  const { secret, parts } = shareSecret(head.opening, custodians.length, randomBytes);
  const padded = Buffer.alloc(paddedLength);
  try {
    const encryptedParts = await Promise.all(
      custodians.map((one, i) =>
        encryptTo(extractRecipientKey(one), partInfo(head, i), parts[i] ?? new Uint8Array()),
      ),
    );
    padded.writeUInt16BE(privateKey.length);
    padded.set(privateKey, 2);
    const text = withCipher(head, secret, (parameters) => encrypt(parameters, padded));
    const commitments = parts.map((part, i) => commitToPart(head, i, part));
    const encrypted = { commitments, parts: encryptedParts, ciphertext: toBase64url(text) };
    requireOpens(Object.assign({}, head, encrypted), parts, privateKey);
    return encrypted;
  } finally {
    for (const one of [secret, padded, ...parts]) one.fill(0);
  }
}

/** @throws HsmError `ERR_INVALID_ARGUMENT` for a damaged backup, or another kind of file */
export function readBackup(bytes: Uint8Array): Backup {
  const { commitments, parts, ciphertext, ...rest }: Record<string, unknown> = Object(
    parseJson(bytes),
  );
  const head = validated(BackupHead, rest, "ERR_INVALID_ARGUMENT");
  if (head.version !== 1)
    throw new HsmError("ERR_INVALID_ARGUMENT", "expected a backup of version 1");
  return Object.assign(head, readEncrypted(head, { commitments, parts, ciphertext }));
}

/** @throws HsmError `ERR_INVALID_ARGUMENT` if it is malformed, or does not fit the header's custodians */
export function readEncrypted(head: BackupHead, plain: unknown): Encrypted {
  const { commitments, parts, ciphertext } = validated(Encrypted, plain, "ERR_INVALID_ARGUMENT");
  const encryptedParts = parts.map((one) => validated(EncryptedPart, one, "ERR_INVALID_ARGUMENT"));
  const { custodians, custodianKeys } = head;
  const custodianSet = namedCustodianSet(head);
  const counts = [custodianKeys, commitments, parts].map(({ length }) => length);
  const fault =
    custodianSet === undefined ? "the backup lists no custodians" : custodianSetFault(custodianSet);
  if (fault === undefined && counts.every((count) => count === custodians.length))
    return { commitments, parts: encryptedParts, ciphertext };
  throw new HsmError(
    "ERR_INVALID_ARGUMENT",
    fault ?? "the backup does not have exactly one part for each custodian",
  );
}

/** SHA-256 of the file, as recorded in THSM_KEY and as printed by sha256sum. */
export function backupHash(bytes: Uint8Array): string {
  return createHash("sha256").update(bytes).digest("hex");
}

export function listCustodians(backup: BackupHead): readonly Custodian[] {
  return namedCustodianSet(backup)?.custodians ?? [];
}

/** @throws what node:crypto throws for an invalid key */
export function readPublicKey({ publicKey }: Pick<BackupHead, "publicKey">): KeyObject {
  const der = Buffer.from(fromBase64url(publicKey, "publicKey"));
  return createPublicKey({ key: der, format: "der", type: "spki" });
}

/** Every DNSKEY that the key can have as a KSK. */
export function listPossibleDnskeys(backup: BackupHead): Dnskey[] {
  return possibleDnskeys(dnskeyOf(readPublicKey(backup), backup.hashes), backup);
}

/**
 * Decrypts the custodian's part. The result is secret.
 * @throws HsmError `ERR_UNKNOWN_KEY` if the backup has no part for this custodian, `ERR_INVALID_KEY_SHARE` for
 * a damaged part
 */
export async function openPart(custodian: CustodianKey, backup: Backup): Promise<Uint8Array> {
  const index = backup.custodianKeys.indexOf(custodian.key);
  const encryptedPart = backup.parts[index];
  if (encryptedPart === undefined) {
    const text = `the backup has no part for this key of custodian ${custodian.name}; its custodians are ${backup.custodians.join(", ")}`;
    throw new HsmError("ERR_UNKNOWN_KEY", text);
  }
  const part = await custodian.decrypt(encryptedPart, partInfo(backup, index));
  requirePart(backup, index, part);
  return part;
}

export function isPart(backup: Backup, index: number, part: Uint8Array): boolean {
  return (
    part.length === partLength && commitToPart(backup, index, part) === backup.commitments[index]
  );
}

/** @throws HsmError `ERR_INVALID_KEY_SHARE` naming the custodian whose part is wrong */
export function requirePart(backup: Backup, index: number, part: Uint8Array): void {
  if (isPart(backup, index, part)) return;
  const text = `the part of custodian ${backup.custodians[index]} does not match the backup`;
  throw new HsmError("ERR_INVALID_KEY_SHARE", text);
}

/**
 * Decrypts the private key, in its scheme's format. `parts` maps zero-based custodian indices to their parts.
 * @throws HsmError `ERR_INVALID_KEY_SHARE` if the parts do not open the backup
 */
export function openBackup(backup: Backup, parts: ReadonlyMap<number, Uint8Array>): Uint8Array {
  const chosen = [...parts].slice(0, backup.opening);
  const secret = joinSecret(new Map(chosen.map(([index, part]) => [index + 1, part])));
  try {
    const text = fromBase64url(backup.ciphertext, "ciphertext");
    const padded = withCipher(backup, secret, (parameters) => decrypt(parameters, text));
    const length = new DataView(padded.buffer).getUint16(0);
    const privateKey = joinSecrets([padded.subarray(2, 2 + length)]);
    padded.fill(0);
    return privateKey;
  } catch (cause) {
    throw new HsmError("ERR_INVALID_KEY_SHARE", "the backup is damaged", { cause });
  } finally {
    secret.fill(0);
  }
}

/** Tests a new backup, because it is not opened again until it is needed. */
function requireOpens(backup: Backup, parts: readonly Uint8Array[], privateKey: Uint8Array): void {
  const opened = openBackup(
    backup,
    new Map(parts.toReversed().map((part, i) => [parts.length - 1 - i, part])),
  );
  const isSame = timingSafeEqual(opened, privateKey);
  opened.fill(0);
  if (!isSame) throw new HsmError("ERR_INTERNAL", "the new backup failed its decryption test");
}

function commitToPart(head: BackupHead, index: number, part: Uint8Array): string {
  return toHex(createHash("sha256").update(partInfo(head, index)).update(part).digest());
}

function partInfo(head: BackupHead, index: number): Uint8Array {
  return Buffer.concat([Buffer.from(`thsm backup v1 part ${index + 1}\0`), hashHead(head)]);
}

function withCipher(
  head: BackupHead,
  secret: Uint8Array,
  use: (parameters: GcmParameters) => Uint8Array,
): Uint8Array {
  const key = new Uint8Array(hkdfSync("sha256", secret, hashHead(head), "thsm backup v1 key", 32));
  try {
    return use({ key, nonce: cipherNonce, associated: new Uint8Array() });
  } finally {
    key.fill(0);
  }
}

/**
 * SHA-256 of the header. The parts and the key decrypt only with this exact header, so an attacker who shows a
 * custodian a different label or public key obtains nothing.
 */
export function hashHead(head: BackupHead): Uint8Array {
  // Absent fields do not affect the hash, so that later versions can add fields.
  const fields = boundFields.map((name) => [name, Reflect.get(head, name)]);
  return createHash("sha256")
    .update(JSON.stringify(Object.fromEntries(fields)))
    .digest();
}
