/**
 * @module The request that custodians answer so that keys can be written to key files. No member signs it, because it is
 * made without a cluster. Only its fingerprint shows who made it.
 */
import { hash as digestOf } from "node:crypto";
import { HsmError } from "../../base/errors.js";
import { requestFingerprint } from "../../identity/approvals.js";
import { IsReason, IsText, IsTime, IsX25519Key } from "../../streams/wire/fields.js";
import { validated } from "../../base/validation/validate.js";
import {
  ArrayMaxSize,
  ArrayMinSize,
  Equals,
  IsArray,
  IsString,
} from "../../base/validation/validators.js";
import { backupHash } from "./backup.js";
import { readBackupFile, type BackupFile } from "./joint-backup.js";
import { maxRestores, requireReadable } from "./request-size.js";

const code = "ERR_INVALID_ARGUMENT";
export const exportRequestType = "thsm-export-request";

class ExportFile {
  @Equals(1) readonly version!: number;
  @Equals(exportRequestType) readonly type!: string;
  @IsReason() readonly reason!: string;
  @IsTime() readonly expires!: string;
  @IsArray() @ArrayMinSize(1) @ArrayMaxSize(maxRestores) readonly exports!: object[];
}

class ExportEntry {
  /** For the DS records on the custodian's screen. */
  @IsText(1024) readonly zone!: string;
  /** The one-time key of the process that writes the key file. */
  @IsX25519Key() readonly sealingKey!: string;
  /** The text of the backup file. */
  @IsString() readonly backup!: string;
}

type Terms = Pick<ExportFile, "reason" | "expires">;

interface AskedExport {
  /** Covers all terms. No message of a stream has such a hash, so an answer approves no restore. */
  readonly hash: string;
  readonly request: Terms & Omit<ExportEntry, "backup"> & { readonly restores: string };
  readonly backup: BackupFile;
}

export interface ExportRequest {
  readonly exports: readonly AskedExport[];
  readonly fingerprint: string;
}

/** @throws HsmError `ERR_INVALID_ARGUMENT` for a request that is too large for the custodians to read */
export function exportRequestText(
  { reason, expires }: Terms,
  entries: readonly ExportEntry[],
): string {
  const asked = requireReadable(entries.map((one) => JSON.stringify(one)));
  const head = JSON.stringify({ version: 1, type: exportRequestType, reason, expires });
  return `${head.slice(0, -1)},"exports":[${asked.join()}]}\n`;
}

/** @throws HsmError `ERR_INVALID_ARGUMENT` */
export function parseExportRequest(plain: unknown): ExportRequest {
  const { reason, expires, exports: entries } = validated(ExportFile, plain, code);
  const exports = entries.map((one): AskedExport => {
    const { zone, sealingKey, backup: text } = validated(ExportEntry, one, code);
    const bytes = Buffer.from(text, "utf8");
    const request = { reason, expires, zone, sealingKey, restores: backupHash(bytes) };
    const hash = digestOf("sha256", `thsm export v1\0${JSON.stringify(Object.values(request))}`);
    return { hash, request, backup: readBackupFile(bytes) };
  });
  if (new Set(exports.map(({ hash }) => hash)).size < exports.length)
    throw new HsmError(code, "the request lists a key twice");
  return { exports, fingerprint: requestFingerprint(exports.map(({ hash }) => hash)) };
}
