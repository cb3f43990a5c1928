/**
 * @module Opens backup files of both versions. A custodian's part of a version 2 file consists of their parts of all
 * envelopes, with zeros for each envelope that does not open. The caller erases every part and key.
 */
import { randomBytes } from "node:crypto";
import { hasCode, HsmError } from "../../base/errors.js";
import { partLength, schemeOf, type Scheme } from "../../scheme/index.js";
import { quorums } from "../../scheme/rsa/quorum.js";
import { jointSchemeOf } from "../../scheme/party-schemes.js";
import { thresholdKeyOf } from "../threshold-key.js";
import type { JointScheme } from "../../scheme/joint.js";
import { isPart, openBackup, openPart, requirePart, type Backup } from "./backup.js";
import type { CustodianKey } from "./custodian-key.js";
import { envelopesNeeded, withHead, type BackupFile, type JointBackup } from "./joint-backup.js";

/** The custodians' parts of a backup, by zero-based custodian index. */
type Parts = ReadonlyMap<number, Uint8Array>;

/**
 * Decrypts the custodian's part. `remark` names the nodes whose envelopes were skipped.
 * @throws HsmError as `openPart`; `ERR_INVALID_KEY_SHARE` if too few envelopes open
 */
export async function openFilePart(
  custodian: CustodianKey,
  file: BackupFile,
): Promise<{ part: Uint8Array; remark?: string }> {
  if (!("envelopes" in file)) return { part: await openPart(custodian, file) };
  const part = new Uint8Array(file.envelopes.length * partLength);
  const wrong: string[] = [];
  try {
    for (const [at, envelope] of file.envelopes.entries()) {
      try {
        const one = await openPart(custodian, withHead(file, envelope));
        slicePart(part, at).set(one);
        one.fill(0);
      } catch (error) {
        if (!isDamage(error)) throw error;
        wrong.push(file.record.parties[envelope.party - 1] ?? "");
      }
    }
    requireEnough(file, file.envelopes.length - wrong.length);
  } catch (error) {
    part.fill(0);
    throw error;
  }
  if (wrong.length === 0) return { part };
  return { part, remark: `skipped the invalid envelopes of ${wrong.join(", ")}` };
}

/** @throws HsmError `ERR_INVALID_KEY_SHARE` unless it is that custodian's part */
export function requireFilePart(file: BackupFile, index: number, part: Uint8Array): void {
  if ("envelopes" in file) {
    const valid = file.envelopes.filter((one, at) =>
      isPart(withHead(file, one), index, slicePart(part, at)),
    );
    requireEnough(file, valid.length);
  } else requirePart(file, index, part);
}

/** Whether the parts restore the key. Those of m custodians may not, if one of them has omitted a correct envelope. */
export async function canOpenFile(file: BackupFile, parts: Parts): Promise<boolean> {
  if (!("envelopes" in file)) return parts.size >= file.opening;
  try {
    (await openFile(file, parts)).fill(0);
    return true;
  } catch (error) {
    if (isDamage(error)) return false;
    throw error;
  }
}

/** Returns the private key, in its scheme's format. @throws HsmError `ERR_INVALID_KEY_SHARE` */
export async function openFile(file: BackupFile, parts: Parts): Promise<Uint8Array> {
  if (!("envelopes" in file)) return openBackup(file, parts);
  const { scheme, recoverFromBackups } = requireJointScheme(file);
  const key = thresholdKeyOf(file.record);
  const shares = new Map<number, Uint8Array>();
  try {
    for (const [at, envelope] of file.envelopes.entries()) {
      const share = openEnvelope(withHead(file, envelope), at, parts);
      if (share === undefined) continue;
      if (await scheme.isBackupOf(key, envelope.party, share)) shares.set(envelope.party, share);
      else share.fill(0);
    }
    requireEnough(file, shares.size);
    // A node that knows the primes of an imported RSA key can add φ(N) to its share, which then still matches the record.
    for (const quorum of quorums([...shares], envelopesNeeded(file), randomBytes(32))) {
      try {
        return await recoverFromBackups(key, new Map(quorum));
      } catch (error) {
        if (!isDamage(error)) throw error;
      }
    }
    const text =
      "the backup's shares do not reconstruct the key: use another backup, such as the one made at import";
    throw new HsmError("ERR_INVALID_KEY_SHARE", text);
  } finally {
    for (const share of shares.values()) share.fill(0);
  }
}

function openEnvelope(envelope: Backup, at: number, parts: Parts): Uint8Array | undefined {
  const valid = [...parts]
    .map(([index, part]) => [index, slicePart(part, at)] as const)
    .filter(([index, part]) => isPart(envelope, index, part));
  if (valid.length < envelope.opening) return undefined;
  try {
    return openBackup(envelope, new Map(valid));
  } catch {
    // A faulty node can commit to any bytes, so joining its parts may fail as well as decrypting.
    return undefined;
  }
}

function requireJointScheme({ record }: JointBackup): {
  scheme: JointScheme;
  recoverFromBackups: NonNullable<Scheme["recoverFromBackups"]>;
} {
  const scheme = jointSchemeOf(record);
  const whole = schemeOf(record);
  const recoverFromBackups = whole?.recoverFromBackups?.bind(whole);
  if (scheme !== undefined && recoverFromBackups !== undefined)
    return { scheme, recoverFromBackups };
  const text = `this version cannot restore a key of scheme ${record.scheme} from envelopes: upgrade thsm`;
  throw new HsmError("ERR_UNSUPPORTED_MECHANISM", text);
}

function requireEnough(file: JointBackup, count: number): void {
  const needed = envelopesNeeded(file);
  if (count >= needed) return;
  const text = `${count} of the backup's ${file.envelopes.length} envelopes open, but a restore needs ${needed}`;
  throw new HsmError("ERR_INVALID_KEY_SHARE", text);
}

function slicePart(part: Uint8Array, at: number): Uint8Array {
  return part.subarray(at * partLength, (at + 1) * partLength);
}

function isDamage(error: unknown): boolean {
  return hasCode(error, "ERR_INVALID_KEY_SHARE");
}
