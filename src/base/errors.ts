/**
 * @module `HsmError` and its stable codes, for every failure that a caller may need to distinguish.
 * Programming mistakes throw `TypeError` or `RangeError` instead.
 */

/**
 * The stable codes. A code is never renamed: programs and runbooks match on it.
 * `error-advice.ts` defines what each one means, and docs/reference/errors.md lists them.
 */
export type HsmErrorCode =
  | "ERR_INVALID_ARGUMENT"
  | "ERR_INVALID_CONFIG"
  | "ERR_UNTRUSTED_FILE"
  | "ERR_INVALID_MESSAGE"
  | "ERR_INVALID_SIGNATURE"
  | "ERR_UNKNOWN_SENDER"
  | "ERR_INVALID_KEY_SHARE"
  | "ERR_INVALID_SIGNATURE_SHARE"
  | "ERR_COMBINE_FAILED"
  | "ERR_QUORUM_NOT_REACHED"
  | "ERR_ROUND_FAILED"
  | "ERR_DEADLINE"
  | "ERR_ABORTED"
  | "ERR_UNKNOWN_KEY"
  | "ERR_KEY_NOT_ACTIVE"
  | "ERR_KEY_ABANDONED"
  | "ERR_REFUSED_BY_POLICY"
  | "ERR_RATE_LIMITED"
  | "ERR_UNSUPPORTED_MECHANISM"
  | "ERR_DECRYPT_FAILED"
  | "ERR_EXPIRED"
  | "ERR_CONFLICT"
  | "ERR_NOT_LOGGED_IN"
  | "ERR_WRONG_PIN"
  | "ERR_PIN_LOCKED"
  | "ERR_BROKER_UNREACHABLE"
  | "ERR_BROKER"
  | "ERR_STREAM_FULL"
  | "ERR_JOURNAL"
  | "ERR_AUDIT_MISMATCH"
  | "ERR_NAME_SERVER"
  | "ERR_INTERNAL";

/**
 * A failure with a stable code. The message is one lower-case sentence that says what was expected and what
 * was received. It never contains a secret or the data to sign.
 */
export class HsmError extends Error {
  readonly code: HsmErrorCode;

  constructor(code: HsmErrorCode, message: string, options?: ErrorOptions) {
    super(message, options);
    this.code = code;
  }

  override get name(): string {
    return this.constructor.name;
  }
}

/** Signature shares that are proven wrong. `culprits` are party indices, 1…parties, ascending. */
export class InvalidSignatureShareError extends HsmError {
  readonly culprits: readonly number[];

  constructor(culprits: readonly number[], message: string, options?: ErrorOptions) {
    super("ERR_INVALID_SIGNATURE_SHARE", message, options);
    this.culprits = culprits;
  }
}

/** A party cannot sign in this attempt, because the round messages of `parties` were missing or invalid. */
export class RoundError extends HsmError {
  readonly parties: readonly number[];

  constructor(parties: readonly number[], message: string, options?: ErrorOptions) {
    super("ERR_ROUND_FAILED", message, options);
    this.parties = parties;
  }
}

/** A party cannot refresh its share, because sub-shares were missing or invalid. The lists are dealer indices. */
export class PieceError extends HsmError {
  readonly missing: readonly number[];
  readonly wrong: readonly number[];

  constructor(
    message: string,
    { missing = [], wrong = [] }: Partial<Pick<PieceError, "missing" | "wrong">>,
  ) {
    super("ERR_ROUND_FAILED", message);
    this.missing = missing;
    this.wrong = wrong;
  }
}

/** Too few nodes answered. `answers` records what each node did. */
export class QuorumError extends HsmError {
  /** Node name → "silent", "not asked", "wrong share", or the code of its refusal. */
  readonly answers: Readonly<Record<string, string>>;

  constructor(answers: Readonly<Record<string, string>>, message: string, options?: ErrorOptions) {
    super("ERR_QUORUM_NOT_REACHED", message, options);
    this.answers = answers;
  }
}

/** The PIN was wrong. It locks after `attemptsLeft` more wrong attempts. */
export class WrongPinError extends HsmError {
  readonly attemptsLeft: number;

  constructor(attemptsLeft: number, message: string, options?: ErrorOptions) {
    super("ERR_WRONG_PIN", message, options);
    this.attemptsLeft = attemptsLeft;
  }
}

/** The message ends with lines of a log. In other messages, a terminal shows line feeds escaped. */
export class ErrorWithLog extends HsmError {}

/** Returns `error` if it is an `HsmError`. Otherwise wraps it in one with the given code. */
export function asHsmError(error: unknown, code: HsmErrorCode, message: string): HsmError {
  return error instanceof HsmError ? error : new HsmError(code, message, { cause: error });
}

/** `what` failed because of `cause`, whose reason ends the message. */
export function wrapError(code: HsmErrorCode, what: string, cause: unknown): HsmError {
  return new HsmError(code, `${what}: ${reasonOf(cause)}`, { cause });
}

export function hasCode<Code extends HsmErrorCode>(
  error: unknown,
  code: Code,
): error is HsmError & { readonly code: Code } {
  return error instanceof HsmError && error.code === code;
}

/** A short text for a log line or a terminal: message and code, no stack. */
export function describeError(error: unknown): string {
  return error instanceof HsmError ? `${error.message} (${error.code})` : reasonOf(error);
}

/** The message without the code, for embedding in another error, which shows only its own code. */
export function reasonOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

/** The code of a system error, such as `ENOENT`, or of any other error. Empty if there is none. */
export function codeOf(error: unknown): string {
  return error instanceof Error && "code" in error ? String(error.code) : "";
}

/** The system's error for an open file does not name the file. */
export function withPath(error: unknown, path: string): unknown {
  const isUnnamed = error instanceof Error && "syscall" in error && !("path" in error);
  return isUnnamed ? Object.assign(error, { path }) : error;
}

/** Whether this process or machine lacked memory, processes or file descriptors, which says nothing about the task's input. */
export function isExhaustion(error: unknown): boolean {
  if (!(error instanceof Error)) return false;
  return (
    ["EAGAIN", "EMFILE", "ENFILE", "ENOMEM"].includes(codeOf(error)) || isExhaustion(error.cause)
  );
}

/** The action's result, or undefined if it throws an `HsmError`. */
export function unlessRefused<T>(action: () => T): T | undefined {
  try {
    return action();
  } catch (error) {
    if (error instanceof HsmError) return undefined;
    throw error;
  }
}

/** Returns an `HsmError` instead of throwing it. */
export function catchRefusal<T>(action: () => T): T | HsmError {
  try {
    return action();
  } catch (error) {
    if (error instanceof HsmError) return error;
    throw error;
  }
}

/** What a caller must tell apart within one code. Messages are for people, and their wording may change. */
export type ErrorDetail =
  /** `fault` is the message without its advice. `change` is the argument of chmod. */
  | {
      readonly kind: "file-mode";
      readonly path: string;
      readonly fault: string;
      readonly change: string;
    }
  | { readonly kind: "file-owner"; readonly path: string; readonly fault: string }
  | { readonly kind: "stream-altered" | "stream-full" | "stream-refuses"; readonly stream: string }
  | { readonly kind: "unseal-failed" | "no-arithmetic" }
  | { readonly kind: "secret-lost"; readonly fault: string }
  | { readonly kind: "already-running" | "state-unconfirmed" | "socket-directory" };

const details = new WeakMap<Error, ErrorDetail>();

export function withDetail<E extends Error>(error: E, detail: ErrorDetail | undefined): E {
  if (detail !== undefined) details.set(error, detail);
  return error;
}

/** The detail of the error, or of one that has caused it. */
export function detailOf(error: unknown): ErrorDetail | undefined {
  return error instanceof Error ? (details.get(error) ?? detailOf(error.cause)) : undefined;
}

/** Whether the process lacks the right to use a file. */
export function isDenial(error: unknown): boolean {
  if (!(error instanceof Error)) return false;
  return ["EACCES", "ERR_UNTRUSTED_FILE"].includes(codeOf(error)) || isDenial(error.cause);
}
