/**
 * Suggested commands that change a file. Root pastes them into a shell, so an untrusted user must not be able
 * to redirect one to another user's file, even by replacing a path after the doctor has run.
 *
 * @module
 */
import { basename, dirname, join, resolve } from "node:path";
import { oneLine } from "../../util/one-line.js";
import { groupName, userWith, type Owner } from "./owner.js";
import { namesOf, routeTo, statOf } from "./trust.js";

/** These directories are assigned to their users by the packages, not by a configuration. */
const packagedDirectories: Readonly<Record<string, readonly string[]>> = {
  "thsm-node": ["/var/lib/thsm"],
  thsm: ["/var/lib/thsm-pkcs11d"],
  nats: ["/var/lib/nats"],
};

/** Quotes a shell argument. Line breaks are removed, because they would end a shell comment. */
export function word(text: string): string {
  return /^[\w@%+=:,./-]+$/.test(text) ? text : `'${oneLine(text).replaceAll("'", "'\\''")}'`;
}

export function edit(path: string): string {
  return `$EDITOR ${word(path)}`;
}

/** The prefix that runs a command as this user. */
export function runAs({ uid, name }: Owner): string {
  return uid === process.getuid?.() ? "" : `runuser -u ${word(name)} -- `;
}

function choosersOf(user: Owner, path: string): number[] {
  const isPackaged = packagedDirectories[user.name]?.includes(path) === true;
  const author = user.isAuthor === true && !isPackaged ? [user.uid] : [];
  return [...new Set([...author, ...routeTo(path).choosers])];
}

export function inspect(path: string, choosers: readonly number[]): string {
  return `namei -l ${word(resolve(path))}    # ${namesOf(choosers)} can choose this path: check it before you change anything`;
}

/**
 * Builds a command that needs root. If an untrusted user controls the path, the file must be in that user's own
 * directory, and `command` is told not to follow links. The command may grant access only to `user`.
 */
function asRoot(
  user: Owner,
  path: string,
  command: (file: string, isExposed: boolean) => string,
  isGift: boolean,
): string {
  const choosers = choosersOf(user, path);
  const [chooser] = choosers;
  if (chooser === undefined) return command(word(resolve(path)), false);
  const { real, found, linkers } = routeTo(path);
  const directory = dirname(real);
  const isInside = statOf(directory)?.uid === chooser;
  const isPlain =
    found === undefined ||
    ([0, chooser].includes(found.uid) && (found.isDirectory() || found.nlink === 1));
  const isOwn = isInside ? isPlain : found?.isDirectory() === true && found.uid === chooser;
  if (choosers.length > 1 || linkers.length > 0 || !isOwn || (isGift && chooser !== user.uid))
    return inspect(path, choosers);
  if (routeTo(directory).choosers.length === 0) return command(word(real), true);
  const enter = `cd -P ${word(directory)} && test "$PWD" = ${word(directory)}`;
  return `${enter} && ${command(word(`./${basename(real)}`), true)}`;
}

/**
 * Builds a command that the file's owner can run. If the owner controls the path, the command runs as the
 * owner. If no untrusted user controls the path, `otherwise` is preferred.
 */
export function asFileOwner(
  user: Owner,
  path: string,
  command: (file: string) => string,
  otherwise?: string,
): string {
  const choosers = choosersOf(user, path);
  const file = word(resolve(path));
  if (choosers.length === 0) return otherwise ?? command(file);
  const { found } = routeTo(path);
  return found !== undefined && choosers.every((uid) => uid === found.uid)
    ? runAs(userWith(found.uid, found.gid)) + command(file)
    : inspect(path, choosers);
}

/** Suggests the command only if no untrusted user controls the path. */
export function unlessChosen(user: Owner, path: string, command: string): string {
  const choosers = choosersOf(user, path);
  return choosers.length === 0 ? command : inspect(path, choosers);
}

/** `chown -R` does not follow links. */
export function chown(user: Owner, path: string, isRecursive: boolean = false): string {
  const command = (file: string, isExposed: boolean): string =>
    `chown ${isRecursive ? "-R " : isExposed ? "-h " : ""}${word(user.name)} ${file}`;
  return asRoot(user, path, command, true);
}

/** chmod follows links, so if an untrusted user controls the path, root first transfers the file to `user`. */
export function chmod(user: Owner, path: string, mode: string): string {
  const { found } = routeTo(path);
  if (found?.uid !== 0 || user.uid === 0 || choosersOf(user, path).length === 0)
    return asFileOwner(user, path, (file) => `chmod ${mode} ${file}`);
  const command = (file: string): string =>
    `chown -h ${word(user.name)} ${file} && ${runAs(user)}chmod ${mode} ${file}`;
  return asRoot(user, path, command, true);
}

/** Grants only `user` read access to a secret that may belong to another user. */
export function share(user: Owner, path: string): string {
  if (choosersOf(user, path).length > 0) return chmod(user, path, "600");
  const file = word(resolve(path));
  return `chgrp ${word(groupName(user.gid))} ${file} && chmod 640 ${file}`;
}

/** `source` must already be quoted. */
export function copy(user: Owner, source: string, path: string): string {
  const isWhole = source.endsWith("/.");
  const command = (file: string, isExposed: boolean): string => {
    const flags = isExposed && !isWhole ? "-aT --remove-destination" : "-a";
    return `cp ${flags} ${/^'?\./.test(file) ? '"$OLDPWD"/' : ""}${source} ${file}`;
  };
  // A whole directory is copied into `path`, where cp would follow links.
  const authors = isWhole ? choosersOf(user, join(path, "any")) : [];
  if (authors.length > 0) return inspect(path, authors);
  return asRoot(user, path, command, false);
}

export function restore(user: Owner, path: string): string {
  return copy(user, `BACKUP/${word(basename(path))}`, path);
}

export function makeDirectory(user: Owner, path: string): string {
  const owners = `-o ${word(user.name)} -g ${word(groupName(user.gid))}`;
  return unlessChosen(user, path, `install -d ${owners} -m 700 ${word(path)}`);
}

/** The admin workstation's directory for a member whose name comes from a configuration. */
export function folderOf(name: string | undefined): string {
  return `cluster/${name !== undefined && /^[\w-]+$/.test(name) ? name : "NAME"}`;
}

/** Replaces text in a file. sed can run commands, so text with any special character is left to an editor. */
export function substitute(user: Owner, path: string, from: string, to: string): string {
  if (!/^[\w@%+=:,./ "^*-]+$/.test(from + to)) return edit(path);
  return asFileOwner(user, path, (file) => `sed -i ${word(`s|${from}|${to}|`)} ${file}`);
}
