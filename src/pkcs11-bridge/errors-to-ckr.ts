/** @module Maps `HsmError` codes to PKCS#11 return values. */
import { hasCode, HsmError, type HsmErrorCode } from "../base/errors.js";
import { ckr } from "./ckr.js";
import { CkrError } from "./ckr-error.js";
import type { OpName } from "./rpc/ops.js";

// Failures that an operator must repair map to DEVICE_ERROR, on which GnuTLS and Knot abort signing cleanly and
// retry later.
const table = {
  ERR_INVALID_ARGUMENT: ckr.ARGUMENTS_BAD,
  ERR_INVALID_CONFIG: ckr.DEVICE_ERROR,
  ERR_UNTRUSTED_FILE: ckr.DEVICE_ERROR,
  ERR_INVALID_MESSAGE: ckr.DEVICE_ERROR,
  ERR_INVALID_SIGNATURE: ckr.DEVICE_ERROR,
  ERR_UNKNOWN_SENDER: ckr.DEVICE_ERROR,
  ERR_INVALID_KEY_SHARE: ckr.DEVICE_ERROR,
  ERR_INVALID_SIGNATURE_SHARE: ckr.DEVICE_ERROR,
  ERR_COMBINE_FAILED: ckr.DEVICE_ERROR,
  ERR_QUORUM_NOT_REACHED: ckr.DEVICE_ERROR,
  ERR_ROUND_FAILED: ckr.DEVICE_ERROR,
  ERR_DEADLINE: ckr.DEVICE_ERROR,
  ERR_ABORTED: ckr.FUNCTION_CANCELED,
  ERR_UNKNOWN_KEY: ckr.KEY_HANDLE_INVALID,
  ERR_KEY_NOT_ACTIVE: ckr.KEY_HANDLE_INVALID,
  ERR_KEY_ABANDONED: ckr.FUNCTION_FAILED,
  ERR_REFUSED_BY_POLICY: ckr.DATA_INVALID,
  // Nothing is wrong with the data: the same call works later.
  ERR_RATE_LIMITED: ckr.DEVICE_ERROR,
  ERR_UNSUPPORTED_MECHANISM: ckr.MECHANISM_INVALID,
  ERR_DECRYPT_FAILED: ckr.ENCRYPTED_DATA_INVALID,
  ERR_EXPIRED: ckr.DEVICE_ERROR,
  ERR_CONFLICT: ckr.FUNCTION_FAILED,
  ERR_NOT_LOGGED_IN: ckr.USER_NOT_LOGGED_IN,
  ERR_WRONG_PIN: ckr.PIN_INCORRECT,
  ERR_PIN_LOCKED: ckr.PIN_LOCKED,
  ERR_BROKER_UNREACHABLE: ckr.DEVICE_ERROR,
  ERR_BROKER: ckr.DEVICE_ERROR,
  ERR_STREAM_FULL: ckr.DEVICE_MEMORY,
  ERR_JOURNAL: ckr.DEVICE_ERROR,
  ERR_AUDIT_MISMATCH: ckr.DEVICE_ERROR,
  ERR_NAME_SERVER: ckr.GENERAL_ERROR,
  ERR_INTERNAL: ckr.GENERAL_ERROR,
} as const satisfies Record<HsmErrorCode, number>;

type Overrides = Readonly<Partial<Record<HsmErrorCode, number>>>;
const badAttribute: Overrides = { ERR_INVALID_ARGUMENT: ckr.ATTRIBUTE_VALUE_INVALID };
const badTemplate: Overrides = {
  ...badAttribute,
  // The cluster cannot provide what an attribute requests, such as CKA_DESTROYABLE = FALSE.
  ERR_REFUSED_BY_POLICY: ckr.ATTRIBUTE_VALUE_INVALID,
};
const badSignature: Overrides = { ERR_INVALID_ARGUMENT: ckr.SIGNATURE_INVALID };
const badData: Overrides = { ERR_INVALID_ARGUMENT: ckr.DATA_INVALID };
const badNewPin: Overrides = {
  ERR_INVALID_ARGUMENT: ckr.PIN_INVALID,
  // The daemon cannot write to the directory of its identity file.
  ERR_INVALID_CONFIG: ckr.TOKEN_WRITE_PROTECTED,
};

/** Overrides of `table` for individual ops. */
const overridesByOp: Readonly<Partial<Record<OpName, Overrides>>> = {
  sign: badData,
  encrypt: badData,
  // The key is too short for the mechanism, so no valid ciphertext exists.
  decrypt: { ERR_INVALID_ARGUMENT: ckr.ENCRYPTED_DATA_INVALID },
  verify: badSignature,
  "verify-on-curve": badSignature,
  generate: badTemplate,
  "generate-pair": badTemplate,
  "generate-on-curve": badTemplate,
  "generate-restricted": badTemplate,
  // An import has no mechanism: the error means that the nodes cannot use the key.
  import: { ...badTemplate, ERR_UNSUPPORTED_MECHANISM: ckr.ATTRIBUTE_VALUE_INVALID },
  keep: { ...badAttribute, ERR_REFUSED_BY_POLICY: ckr.ACTION_PROHIBITED },
  relabel: badAttribute,
  store: badAttribute,
  "set-pin": badNewPin,
  "reset-pin": badNewPin,
  // An identity without a recovery passphrase has no security officer.
  "check-code": { ERR_INVALID_ARGUMENT: ckr.USER_TYPE_INVALID },
};

/** The CKR code for anything that a call has thrown. */
export function ckrOf(error: unknown, op: OpName): number {
  if (error instanceof CkrError) return error.ckr;
  if (!(error instanceof HsmError)) return ckr.GENERAL_ERROR;
  return overridesByOp[op]?.[error.code] ?? table[error.code];
}

/** Whether the module should wait and resend the call. */
export function isTransient(error: unknown): boolean {
  return hasCode(error, "ERR_BROKER_UNREACHABLE");
}
