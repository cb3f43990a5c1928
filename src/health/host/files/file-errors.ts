/** @module Turns a loader's error about a file into a finding, so that no check has to repeat the loader's rules. */
import { dirname } from "node:path";
import { codeOf, detailOf, isExhaustion, reasonOf } from "../../../base/errors.js";
import { resolvePath, statOf } from "../../../base/process/trust.js";
import { currentUser } from "../../../base/process/users.js";
import type { DoctorCode } from "../../faults.js";
import { chmod, chown, inspect, type Fix } from "../fix-commands.js";

interface Cause {
  readonly code: DoctorCode;
  readonly text: string;
  readonly fix: Fix;
}

/** Undefined if the error is about the file's content. `replace` brings a lost file back. */
export function explainFileError(error: unknown, replace: Fix): Cause | undefined {
  if (isExhaustion(error))
    return {
      code: "UNCHECKED",
      text: `a check could not run: ${reasonOf(error)}`,
      fix: "thsm doctor",
    };
  const detail = detailOf(error);
  if (detail?.kind === "file-owner")
    return { code: "FILE_OWNER", text: detail.fault, fix: chown(detail.path) };
  if (detail?.kind === "file-mode")
    return { code: "FILE_MODE", text: detail.fault, fix: chmod(detail.path, detail.change) };
  for (let cause = error; cause instanceof Error; cause = cause.cause) {
    if (!("path" in cause)) continue;
    const path = String(cause.path);
    if (codeOf(cause) === "EACCES") return explainDenial(path);
    if (codeOf(cause) === "ENOENT")
      return { code: "FILE_MISSING", text: `${path} does not exist`, fix: replace };
  }
  return undefined;
}

/** Blames the innermost entry of the path that this user can still see. */
export function explainDenial(path: string): Cause {
  const user = currentUser();
  const { real } = resolvePath(path);
  let entry = real;
  while (statOf(entry) === undefined) entry = dirname(entry);
  const { uid, gid, mode = 0 } = statOf(entry) ?? {};
  const text = `${user.name} lacks access to ${entry}, which has uid ${uid}, gid ${gid} and mode ${(mode & 0o777).toString(8)}`;
  if (uid === user.uid) return { code: "FILE_MODE", text, fix: chmod(entry, "u+rwX") };
  if (entry === real) return { code: "FILE_OWNER", text, fix: chown(entry) };
  return { code: "FILE_MODE", text, fix: inspect(entry) };
}
