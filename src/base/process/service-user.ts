/**
 * @module As whom root uses a service's files. The service's user chooses the links in its directories and the paths in its
 * configuration, so root follows them only with that user's rights. `userFor` decides who that is. `actingFor` becomes
 * that user for good, and `asUserFor` for one step. files.ts stops a command that has done neither.
 */
import { readFileSync } from "node:fs";
import { dirname, resolve } from "node:path";
import { parse } from "smol-toml";
import { HsmError, isDenial, reasonOf } from "../errors.js";
import { decodeText } from "../util/small-file.js";
import {
  anybody,
  asAuthor,
  authorsOf,
  hasService,
  namesOf,
  ownerOf,
  resolvePath,
} from "./trust.js";
import { asOwner, becomeUser, currentUser, type Owner } from "./users.js";

const maxBytes = 4 << 20;

let used: string | undefined;
let become: Owner | undefined;
let lastStep: (() => void) | undefined;

/** Runs `step` just before `actingFor` gives up root's privileges, if it does. */
export function beforeLeavingRoot(step: () => void): void {
  lastStep = step;
}

/**
 * Root acts as the user who can modify the configuration or replace one of the `paths` that it names, or else as the owner
 * of the member's keys. Any other user stays who they are.
 * @throws HsmError `ERR_UNTRUSTED_FILE` if somebody else could direct that user
 */
export function userFor(configFile: string, paths: readonly string[] = []): Owner {
  const self = currentUser();
  if (self.uid !== 0) return self;
  const all = [resolve(configFile), ...paths];
  const authors = [...new Set(all.flatMap(authorsOf))];
  const [author] = authors;
  if (authors.length > 1 || author === anybody) throw untrusted(all.join(" or "), authors);
  if (author !== undefined) return asAuthor(author);
  const user = ownerOfKeys(configFile) ?? self;
  const [cluster] = pathsIn(configFile, "cluster");
  if (user.uid !== 0 || cluster === undefined) return user;
  if (authorsOf(cluster).length > 0) throw untrusted(cluster, authorsOf(cluster));
  return user;
}

/** Runs the action as `userFor` decides, and then returns to root. Calls must not overlap. @throws as `userFor` */
export async function asUserFor<T>(
  configFile: string,
  paths: readonly string[],
  action: () => Promise<T>,
): Promise<T> {
  return await asOwner(userFor(configFile, paths), action);
}

/**
 * Root gives up its privileges for the rest of the process, as `actingUser` decides. Returns `configFile`.
 * @throws HsmError `ERR_UNTRUSTED_FILE` as `userFor`, or if the configurations belong to different users
 */
export function actingFor(configFile: string, ...others: readonly string[]): string {
  used = configFile;
  if (process.geteuid?.() !== 0) return configFile;
  const all = [configFile, ...others];
  const users = all.map(actingUser);
  const uids = [...new Set(users.map(({ uid }) => uid))];
  if (uids.length > 1) {
    const text = `${all.join(" and ")} belong to ${namesOf(uids)}, but one process uses only one user's keys: specify the configurations of one user`;
    throw new HsmError("ERR_UNTRUSTED_FILE", text);
  }
  const [user] = users;
  if (user === undefined || user.uid === 0) return configFile;
  lastStep?.();
  becomeUser((become = user));
  return configFile;
}

/**
 * `userFor`, except that root keeps its rights for a member with root's keys in an administrator's directory, such as a
 * cluster that was created with sudo.
 */
export function actingUser(configFile: string): Owner {
  return isRootsOwn(configFile) ? currentUser() : userFor(configFile);
}

/** A service cannot claim this by what it writes in its own configuration. */
function isRootsOwn(configFile: string): boolean {
  if (hasService(authorsOf(resolve(configFile)))) return false;
  if (hasService(pathsIn(configFile, "cluster").flatMap(authorsOf))) return false;
  return (ownerOfKeys(configFile)?.uid ?? 0) === 0;
}

/** The configuration that the command has used last. */
export function usedConfig(): string | undefined {
  return used;
}

/** Tells root why it could not use a file. */
export function withUserHint(error: unknown): unknown {
  if (become === undefined || !isDenial(error)) return error;
  const text = `${reasonOf(error)}. Root runs this command as ${become.name}, so that user must have access to the files that you name`;
  return new HsmError(error instanceof HsmError ? error.code : "ERR_INVALID_ARGUMENT", text, {
    cause: error,
  });
}

/** A single file with a wrong owner does not decide, so that the command reports that file. */
function ownerOfKeys(configFile: string): Owner | undefined {
  return ownerOf(pathsIn(configFile, "loginFile", "identityFile", "tlsKey"));
}

/** Those of these settings that the file has, as absolute paths. An error is left to the code that reads all of it. */
export function pathsIn(configFile: string, ...settings: readonly string[]): string[] {
  const { found } = resolvePath(configFile);
  // The program itself must still be able to read a pipe.
  if (found?.isFile() !== true || found.size > maxBytes) return [];
  try {
    const fields = parse(decodeText(readFileSync(configFile)));
    return settings
      .map((name) => fields[name])
      .flatMap((file) => (typeof file === "string" ? resolve(dirname(configFile), file) : []));
  } catch {
    return [];
  }
}

function untrusted(path: string, authors: readonly number[]): HsmError {
  const text = `${namesOf(authors)} can modify or replace ${path}, so root does not use it. Allow only root and the service's user to write to the file and its directories. namei -l lists them`;
  return new HsmError("ERR_UNTRUSTED_FILE", text);
}
