/**
 * @module Files that say whom to trust and where to connect: cluster.toml and every program's configuration. They are
 * no secrets, but whoever can write one decides in its reader's name.
 */
import type { Stats } from "node:fs";
import { open, readFile } from "node:fs/promises";
import { dirname, resolve } from "node:path";
import { parse, TomlError } from "smol-toml";
import { HsmError, reasonOf } from "../errors.js";
import { decodeText, readOpenFile, readSmallFile } from "../util/small-file.js";
import { validated } from "../validation/validate.js";
import { getMetadataStorage, IsNotEmpty, IsString } from "../validation/validators.js";
import { requireSafeDirectory } from "./secret-file.js";

/** A cluster.toml takes 150 bytes per member, and a plan.toml 1,500. */
const maxSettingsBytes = 4 << 20;
const maxReasonLength = 1000;

/**
 * The text of a file that nobody but its owner and root can change; a group is warned of.
 * @throws HsmError `ERR_UNTRUSTED_FILE` for another one
 * @throws Error as `readFile` when it cannot be read
 */
export async function readSettings(path: string): Promise<string> {
  const file = await open(path, "r");
  try {
    const stats = await file.stat();
    if (stats.isDirectory() || stats.isCharacterDevice() || stats.isBlockDevice()) {
      const kind = stats.isDirectory() ? "directory" : "device";
      throw new HsmError("ERR_INVALID_CONFIG", `expected a configuration file, found a ${kind}`);
    }
    await requireUntouched(path, stats);
    await requireSafeDirectory(dirname(path));
    return decodeText(await readOpenFile(file, path, maxSettingsBytes));
  } finally {
    await file.close();
  }
}

/** The text of a file that needs no protection, such as NAME.public.toml. @throws as `readSmallFile` */
export async function readText(path: string): Promise<string> {
  return decodeText(await readSmallFile(path, maxSettingsBytes));
}

/**
 * The library's own error quotes three lines, which may be huge, or a secret if the wrong file was named.
 * @throws HsmError `ERR_INVALID_CONFIG` with the position
 */
export function parseToml(text: string): Record<string, unknown> {
  try {
    return parse(text);
  } catch (error) {
    if (!(error instanceof TomlError)) throw error;
    const [reason = ""] = error.message.replace("Invalid TOML document: ", "").split("\n", 1);
    const place = `line ${error.line}, column ${error.column}`;
    throw new HsmError("ERR_INVALID_CONFIG", `Invalid TOML document at ${place}: ${reason}`);
  }
}

const relative = { isRelativeToFile: true };

/** A path, relative to the file that it stands in; absolute once `readConfig` has read it. */
export function IsPath(): PropertyDecorator {
  return (prototype, name) => {
    IsString({ context: relative })(prototype, name);
    IsNotEmpty()(prototype, name);
  };
}

/**
 * A program's configuration, from a file that nobody else can change. With `isShared` the file is another program's,
 * too: what only that one knows is skipped.
 * @throws HsmError `ERR_INVALID_CONFIG`, `ERR_UNTRUSTED_FILE`, naming the file and what is wrong in it
 */
export async function readConfig<T extends object>(
  type: new () => T,
  path: string,
  isShared = false,
): Promise<T> {
  try {
    const all = Object.entries(parseToml(await readSettings(path)));
    const known = new type();
    const own = isShared ? all.filter(([field]) => Object.hasOwn(known, field)) : all;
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

/** What is wrong with the settings at `path`, in one sentence that names them. */
export function settingsError(path: string, cause: unknown): HsmError {
  if (cause instanceof HsmError && cause.code === "ERR_UNTRUSTED_FILE") return cause;
  return new HsmError("ERR_INVALID_CONFIG", fileProblem(path, cause), { cause });
}

/** Names the file once. The reason is cut, because it may quote a setting of any length. */
export function fileProblem(path: string, cause: unknown): string {
  const reason = reasonOf(cause);
  const shown = reason.length > maxReasonLength ? `${reason.slice(0, maxReasonLength)}…` : reason;
  return shown.startsWith(`${path} `) ? shown : `${path}: ${shown}`;
}

async function requireUntouched(path: string, { mode, uid, gid }: Stats): Promise<void> {
  // Root looks at the files of all, by hand; the secrets that it would use with them are checked.
  const self = process.geteuid?.() ?? uid;
  if (uid !== self && uid !== 0 && self !== 0) {
    const what = `belongs to another user (uid ${uid}), who can modify it`;
    throw untrusted(path, what, `chown ${self} ${path}`);
  }
  if ((mode & 0o002) !== 0) {
    throw untrusted(path, "is world-writable", `chmod go-w ${path}`);
  }
  if ((mode & 0o020) !== 0 && !(await isOwnGroup(uid, gid))) {
    // Not refused: with umask 002 our own tools made such files, and "chown -R" gave them to the daemon's group.
    const text = untrusted(
      path,
      `is writable by its group (gid ${gid})`,
      `chmod g-w ${path}`,
    ).message;
    process.emitWarning(text, "SecurityWarning");
  }
}

function untrusted(path: string, what: string, command: string): HsmError {
  return new HsmError("ERR_UNTRUSTED_FILE", `${path} ${what}; run: ${command}`);
}

/**
 * Whether nobody but the owner is in the group. Where each user has such a group, files are writable by it unless
 * somebody takes care (umask 002).
 */
async function isOwnGroup(uid: number, gid: number): Promise<boolean> {
  const [users, groups] = await Promise.all([table("/etc/passwd"), table("/etc/group")]);
  const owner = users.find(([, , id]) => Number(id) === uid)?.[0];
  const members = groups
    .filter(([, , id]) => Number(id) === gid)
    .flatMap(([, , , names = ""]) => names.split(",").filter((name) => name !== ""));
  const others = users.filter(([, , id, group]) => Number(group) === gid && Number(id) !== uid);
  return others.length === 0 && members.every((name) => name === owner);
}

async function table(path: string): Promise<string[][]> {
  const text = await readFile(path, "utf8").catch(() => "");
  return text.split("\n").map((line) => line.split(":"));
}
