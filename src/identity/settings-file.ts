/**
 * @module Reads cluster.toml and the programs' configuration files. They are not secret, but they decide which
 * keys and servers are trusted, so their write permissions are checked.
 */
import type { Stats } from "node:fs";
import { readFile } from "node:fs/promises";
import { basename, dirname, resolve } from "node:path";
import { parse, TomlError } from "smol-toml";
import { hasCode, HsmError, reasonOf } from "../base/errors.js";
import { decodeText, encodingFault, readOpenFile, readSmallFile } from "../base/util/small-file.js";
import { validated } from "../base/validation/validate.js";
import { getMetadataStorage, IsNotEmpty, IsString } from "../base/validation/validators.js";
import { open } from "../base/process/files.js";
import { isServiceUser } from "../base/process/users.js";
import { requireSafeDirectory, wrongMode, wrongOwner } from "./secret-file.js";

/** A cluster.toml takes 150 bytes per member, and a plan.toml 1,500. */
const maxSettingsBytes = 4 << 20;
const maxReasonLength = 1000;
/** Settings that a release accepted, and that have no effect now. A file that has one must not stop its service. A name that other files still use follows that of its file. */
const retiredSettings: ReadonlySet<string> = new Set([
  "maxCallsPerApplication",
  "maxCallsPerUser",
  "multiKeyRequests",
  "requireConstantTime",
  "accounting.toml dealers",
]);

/**
 * Reads a file that only its owner and root can change. A group-writable file causes only a warning.
 * @throws HsmError `ERR_UNTRUSTED_FILE` if other users can change it
 * @throws Error as `readFile` if it cannot be read
 */
export async function readSettings(path: string): Promise<string> {
  await using file = await open(path, "r");
  const stats = await file.stat();
  if (stats.isDirectory() || stats.isCharacterDevice() || stats.isBlockDevice()) {
    const kind = stats.isDirectory() ? "directory" : "device";
    throw new HsmError("ERR_INVALID_CONFIG", `expected a configuration file, found a ${kind}`);
  }
  await requireSafePermissions(path, stats);
  await requireSafeDirectory(dirname(path));
  return decodeText(await readOpenFile(file, path, maxSettingsBytes));
}

/** The text of a file that needs no protection, such as NAME.public.toml. @throws as `readSmallFile` */
export async function readText(path: string): Promise<string> {
  return decodeText(await readSmallFile(path, maxSettingsBytes));
}

/**
 * The library's own error quotes three lines, which may be huge, or a secret if the wrong file was named.
 * @throws HsmError `ERR_INVALID_CONFIG` with the position, or the fault of the encoding
 */
export function parseToml(text: string): Record<string, unknown> {
  try {
    return parse(text);
  } catch (error) {
    if (!(error instanceof TomlError)) throw error;
    const fault = encodingFault(text);
    if (fault !== undefined) throw new HsmError("ERR_INVALID_CONFIG", fault);
    const [reason = ""] = error.message.replace("Invalid TOML document: ", "").split("\n", 1);
    const place = `line ${error.line}, column ${error.column}`;
    throw new HsmError("ERR_INVALID_CONFIG", `Invalid TOML document at ${place}: ${reason}`);
  }
}

const relative = { isRelativeToFile: true };

/** Marks a path that is relative to its configuration file. `readConfig` makes it absolute. */
export function IsPath(): PropertyDecorator {
  return (prototype, name) => {
    IsString({ context: relative })(prototype, name);
    IsNotEmpty()(prototype, name);
  };
}

/**
 * Reads a configuration file that no other user can change. With `isShared`, the file also belongs to another
 * program, and unknown settings are skipped.
 * @throws HsmError `ERR_INVALID_CONFIG`, `ERR_UNTRUSTED_FILE`, naming the file and the problem
 */
export async function readConfig<T extends object>(
  type: new () => T,
  path: string,
  isShared = false,
): Promise<T> {
  try {
    const all = Object.entries(parseToml(await readSettings(path)));
    const known = new type();
    const own = all.filter(
      ([field]) =>
        Object.hasOwn(known, field) ||
        !(
          isShared ||
          retiredSettings.has(field) ||
          retiredSettings.has(`${basename(path)} ${field}`)
        ),
    );
    const config = validated(type, Object.fromEntries(own), "ERR_INVALID_CONFIG");
    const checks = getMetadataStorage().getTargetValidationMetadatas(type, "", false, false);
    for (const { propertyName: field, context } of checks) {
      const value: unknown = Reflect.get(config, field);
      if (context !== relative || typeof value !== "string") continue;
      Object.assign(config, { [field]: resolve(dirname(path), value) });
    }
    return config;
  } catch (cause) {
    throw settingsError(path, cause);
  }
}

/** Wraps `cause` in an error that names the file. */
export function settingsError(path: string, cause: unknown): HsmError {
  if (hasCode(cause, "ERR_UNTRUSTED_FILE")) return cause;
  return new HsmError("ERR_INVALID_CONFIG", fileProblem(path, cause), { cause });
}

/** @throws HsmError `ERR_INVALID_ARGUMENT` with the path and the reason, if the action fails */
export async function withFileName<T>(path: string, action: () => Promise<T>): Promise<T> {
  try {
    return await action();
  } catch (cause) {
    throw new HsmError("ERR_INVALID_ARGUMENT", fileProblem(path, cause), { cause });
  }
}

/** Names the file once. The reason is cut, because it may quote a setting of any length. */
export function fileProblem(path: string, cause: unknown): string {
  const reason = reasonOf(cause);
  const shown = reason.length > maxReasonLength ? `${reason.slice(0, maxReasonLength)}…` : reason;
  return shown.startsWith(`${path} `) ? shown : `${path}: ${shown}`;
}

async function requireSafePermissions(path: string, { mode, uid, gid }: Stats): Promise<void> {
  // Root may inspect any user's configuration. The owner of each secret that it uses is still checked.
  const self = process.geteuid?.() ?? uid;
  if (uid !== self && uid !== 0 && self !== 0) {
    const what = `belongs to another user (uid ${uid}), who can modify it`;
    throw wrongOwner(
      path,
      what,
      isServiceUser(uid)
        ? "; that user is a service, so run this command as root"
        : `; if it is meant for that user, run this command as root, otherwise run: chown ${self} ${path}`,
    );
  }
  if ((mode & 0o002) !== 0) {
    throw wrongMode(path, "is world-writable", "go-w");
  }
  if ((mode & 0o020) !== 0 && !(await isOwnGroup(uid, gid))) {
    // Only a warning: under umask 002 our own tools created such files, and "chown -R" gave them to the
    // daemon's group.
    const text = wrongMode(path, `is writable by its group (gid ${gid})`, "g-w").message;
    process.emitWarning(text, "SecurityWarning");
  }
}

/**
 * Whether the owner is the group's only member. Systems with per-user groups often use umask 002, which makes
 * files group-writable by default.
 */
async function isOwnGroup(uid: number, gid: number): Promise<boolean> {
  const [users, groups] = await Promise.all([readTable("/etc/passwd"), readTable("/etc/group")]);
  const owner = users.find(([, , id]) => Number(id) === uid)?.[0];
  const members = groups
    .filter(([, , id]) => Number(id) === gid)
    .flatMap(([, , , names = ""]) => names.split(",").filter((name) => name !== ""));
  const others = users.filter(([, , id, group]) => Number(group) === gid && Number(id) !== uid);
  return others.length === 0 && members.every((name) => name === owner);
}

async function readTable(path: string): Promise<string[][]> {
  const text = await readFile(path, "utf8").catch(() => "");
  return text.split("\n").map((line) => line.split(":"));
}
