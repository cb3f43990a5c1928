/** @module Turns the kernel's refusal of a path into an error with a stable code and advice. */
import { codeOf, HsmError } from "../errors.js";

const advice: Readonly<Record<string, string>> = {
  ENOENT: "no such file or directory (ENOENT). Correct the path, or create its directory",
  ENOTDIR: "a part of the path is not a directory (ENOTDIR). Correct the path",
  EISDIR: "it is a directory (EISDIR). Specify a file",
  EEXIST: "it already exists (EEXIST). Specify another path",
  EACCES: "permission denied (EACCES). Specify a path to which this user has access",
  EROFS: "its file system is read-only (EROFS). Specify another path",
  EPERM: "operation not permitted (EPERM). Check its owner, its attributes and its file system",
  ELOOP: "too many symbolic links (ELOOP). Correct the path",
  ENAMETOOLONG: "the name is too long (ENAMETOOLONG). Correct the path",
  ENXIO: "no such device or address (ENXIO). Specify a file",
  ENOSPC: "no space left on device (ENOSPC). Free some space, or specify another path",
  EDQUOT: "disk quota exceeded (EDQUOT). Free some space, or specify another path",
  EFBIG: "file too large (EFBIG). Raise the limit, or specify another path",
  EIO: "input/output error (EIO). Check the device",
};

/** Returns any other error unchanged. */
export function withFileAdvice(error: unknown): unknown {
  const text = advice[codeOf(error)];
  if (text === undefined || !(error instanceof Error && "path" in error)) return error;
  // The path of a failed spawn is a program, which the user did not name.
  if ("spawnargs" in error) return error;
  return new HsmError("ERR_INVALID_ARGUMENT", `cannot use ${String(error.path)}: ${text}`, {
    cause: error,
  });
}
