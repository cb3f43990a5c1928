/**
 * @module The files with which custodians take part in a restore without connecting to NATS. A request file
 * carries the signed restore requests and the backups. Each custodian returns an answer file with their parts,
 * encrypted to the waiting process.
 */
import { HsmError } from "../../base/errors.js";
import { requestFingerprint } from "../../identity/approvals.js";
import { custodianKey, custodianApprovalBytes, hasSigned } from "../../identity/custodian.js";
import { memberName } from "../../identity/names.js";
import { assembleMessage, type SignedMessage } from "../../streams/wire/envelope.js";
import { canonical, IsMessageHash } from "../../streams/wire/fields.js";
import { readKeyEvent } from "../../streams/wire/open.js";
import type { RedealWished } from "../../streams/wire/redeals.js";
import { encryptTo, type HpkeCiphertext } from "../../streams/wire/sealing.js";
import { formatSubject, streamNames } from "../../streams/wire/subjects.js";
import { parseJson, validated } from "../../base/validation/validate.js";
import {
  ArrayMaxSize,
  ArrayMinSize,
  Equals,
  IsArray,
  IsString,
  Matches,
} from "../../base/validation/validators.js";
import { backupHash } from "./backup.js";
import type { CustodianKey } from "./custodian-key.js";
import { exportRequestType, parseExportRequest, type ExportRequest } from "./export-request.js";
import { readBackupFile, type BackupFile } from "./joint-backup.js";
import { openFilePart } from "./parts.js";
import { maxRestores, requireReadable } from "./request-size.js";

class RequestFile {
  @Equals(1) readonly version!: number;
  @Equals("thsm-restore-request") readonly type!: string;
  @IsArray() @ArrayMinSize(1) @ArrayMaxSize(maxRestores) readonly restores!: object[];
}

class RestoreEntry {
  @Matches(/^[0-9a-f]{32}$/) readonly key!: string;
  /** The exact payload of the signed `redeal-wished` event. */
  @IsString() readonly payload!: string;
  @IsString() readonly signature!: string;
  /** The text of the backup file. */
  @IsString() readonly backup!: string;
}

/** One key that is to be restored. */
interface AskedRestore {
  /** Hash of the `redeal-wished` message, which covers all its terms. */
  readonly hash: string;
  readonly request: RedealWished;
  readonly backup: BackupFile;
}

export interface RestoreRequest {
  readonly restores: readonly AskedRestore[];
  /** Shown to the requester and to each custodian, who compare it. */
  readonly fingerprint: string;
}

export type AnyRequest = RestoreRequest | ExportRequest;

/** @throws HsmError `ERR_INVALID_ARGUMENT` for a request that is too large for the custodians to read */
export function requestText(
  restores: readonly {
    readonly key: string;
    readonly message: SignedMessage;
    readonly backup: Uint8Array;
  }[],
): string {
  const asked = restores.map(({ key, message, backup }) =>
    JSON.stringify({
      key,
      payload: Buffer.from(message.payload).toString("utf8"),
      signature: message.signature,
      backup: Buffer.from(backup).toString("utf8"),
    }),
  );
  return `{"version":1,"type":"thsm-restore-request","restores":[${requireReadable(asked).join()}]}\n`;
}

/** @throws HsmError `ERR_INVALID_ARGUMENT`, `ERR_INVALID_MESSAGE` for one that was changed or damaged */
export function readRequest(bytes: Uint8Array): RestoreRequest {
  return parseRequest(parseJson(bytes));
}

/** Reads a request of either kind. @throws as `readRequest` */
export function readAnyRequest(bytes: Uint8Array): AnyRequest {
  const plain = parseJson(bytes);
  const isExport = Object(plain).type === exportRequestType;
  return isExport ? parseExportRequest(plain) : parseRequest(plain);
}

function parseRequest(plain: unknown): RestoreRequest {
  const { restores } = validated(RequestFile, plain, "ERR_INVALID_ARGUMENT");
  const asked = restores.map((one) =>
    parseRestore(validated(RestoreEntry, one, "ERR_INVALID_ARGUMENT")),
  );
  // The custodian is shown these terms only once, for all keys.
  if (new Set(asked.map(({ request }) => serializeTerms(request))).size > 1) {
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      "the keys in the request differ in client, reason or nodes",
    );
  }
  return { restores: asked, fingerprint: requestFingerprint(asked.map(({ hash }) => hash)) };
}

function serializeTerms({ client, reason, parties, identities }: RedealWished): string {
  return JSON.stringify([client, reason, parties, identities]);
}

function parseRestore({ key, payload, signature, backup: text }: RestoreEntry): AskedRestore {
  const subject = formatSubject({ kind: "key", key });
  const bytes = Buffer.from(payload, "utf8");
  const message = assembleMessage(streamNames.keys, subject, bytes, signature);
  const request = readKeyEvent(message);
  const file = Buffer.from(text, "utf8");
  const backup = readBackupFile(file);
  if (request?.type !== "redeal-wished" || request.restores !== backupHash(file)) {
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      "the request does not match the backup that it contains",
    );
  }
  return { hash: message.hash, request, backup };
}

class AnswerFile {
  @Equals(1) readonly version!: number;
  @Equals("thsm-restore-answer") readonly type!: string;
  @Matches(memberName) readonly custodian!: string;
  @Matches(custodianKey) readonly key!: string;
  @IsArray() @ArrayMinSize(1) @ArrayMaxSize(maxRestores) readonly parts!: object[];
  /** The custodian's signature over `parts`. */
  @Matches(/^[A-Za-z0-9_-]{85}[AQgw]$/) readonly signature!: string;
}

/** A custodian's part of one backup. */
export class ReleasedPart implements HpkeCiphertext {
  /** Hash of the restore request that the part is released for. */
  @IsMessageHash() readonly wish!: string;
  /** The custodian's signature over that hash. */
  @Matches(/^[A-Za-z0-9_-]{85}[AQgw]$/) readonly signature!: string;
  @Matches(/^[\w-]{43}$/) readonly enc!: string;
  @Matches(canonical) readonly ciphertext!: string;
}

export interface RestoreAnswer {
  /** The name that the custodian claims. */
  readonly custodian: string;
  readonly key: string;
  readonly parts: readonly ReleasedPart[];
}

/**
 * Builds a custodian's answer to an approved request, with a part for each backup that lists the custodian. A
 * backup that does not open is reported to `onFault` and skipped. Skipped envelopes are reported to `onRemark`.
 * @throws HsmError as `openPart` if no part opens; `ERR_EXPIRED`
 */
export async function answerText(
  custodian: CustodianKey,
  asked: AnyRequest,
  now: number,
  onFault: (backup: BackupFile, error: unknown) => void = () => {},
  onRemark: (backup: BackupFile, text: string) => void = () => {},
): Promise<string> {
  const restores = "exports" in asked ? asked.exports : asked.restores;
  const own = restores.filter(({ backup }) => backup.custodianKeys.includes(custodian.key));
  const parts: object[] = [];
  let fault: unknown;
  for (const { hash, request, backup } of own.length === 0 ? restores : own) {
    if (now >= Date.parse(request.expires)) {
      const text = `the request expired at ${request.expires}, according to this machine's clock`;
      throw new HsmError("ERR_EXPIRED", text);
    }
    try {
      const { part, remark } = await openFilePart(custodian, backup);
      const encrypted = await encryptTo(request.sealingKey, answerInfo(hash, custodian.key), part);
      part.fill(0);
      if (remark !== undefined) onRemark(backup, remark);
      parts.push({ wish: hash, signature: custodian.signApproval(hash), ...encrypted });
    } catch (error) {
      fault ??= error;
      onFault(backup, error);
    }
  }
  if (parts.length === 0) throw fault;
  const { name, key } = custodian;
  const signature = custodian.sign(answerBytes(parts));
  const answer = {
    version: 1,
    type: "thsm-restore-answer",
    custodian: name,
    key,
    parts,
    signature,
  };
  return `${JSON.stringify(answer)}\n`;
}

/** @throws HsmError `ERR_INVALID_ARGUMENT`, `ERR_INVALID_SIGNATURE` for one that its custodian has not signed */
export function readAnswer(bytes: Uint8Array): RestoreAnswer {
  const file = validated(AnswerFile, parseJson(bytes), "ERR_INVALID_ARGUMENT");
  const { custodian, key } = file;
  const parts = file.parts.map((one) => validated(ReleasedPart, one, "ERR_INVALID_ARGUMENT"));
  const isSigned = parts.every(({ wish: requestHash, signature }) =>
    hasSigned({ key }, custodianApprovalBytes(requestHash), signature),
  );
  if (isSigned && hasSigned({ key }, answerBytes(file.parts), file.signature)) {
    return { custodian, key, parts };
  }
  throw new HsmError("ERR_INVALID_SIGNATURE", `the answer is not signed by custodian ${custodian}`);
}

function answerBytes(parts: readonly object[]): Uint8Array {
  return Buffer.from(`thsm restore v1 answer\0${JSON.stringify(parts)}`, "utf8");
}

/** HPKE's `info`: binds a part to its restore request and custodian. */
export function answerInfo(request: string, custodian: string): Uint8Array {
  return Buffer.from(`thsm restore v1\0${request}\0${custodian}`, "utf8");
}
