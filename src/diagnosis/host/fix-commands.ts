/**
 * Suggested commands that change a file. Root pastes them into a shell, so an untrusted user must not be able
 * to redirect one to another user's file, even by replacing a path after the doctor has run.
 *
 * @module
 */
import { basename, dirname, resolve } from "node:path";
import { oneLine } from "../../util/one-line.js";
import { currentUser, groupName, userWith, type Owner } from "../../process/users.js";
import { namesOf, resolvePath, statOf } from "../../process/trust.js";

/** These directories are assigned to their users by the packages, not by a configuration. */
const packagedDirectories: Readonly<Record<string, readonly string[]>> = {
  "thsm-node": ["/var/lib/thsm"],
  thsm: ["/var/lib/thsm-pkcs11d"],
  nats: ["/var/lib/nats"],
};

const commentMark = "    # ";

/** A suggested command. One that `rewrites` a file needs its service's restart, and one that `inspects` corrects nothing. */
export type Fix = string | { readonly command: string; readonly effect: "rewrites" | "inspects" };

export function commandOf(fix: Fix): string {
  return typeof fix === "string" ? fix : fix.command;
}

export function effectOf(fix: Fix): "rewrites" | "inspects" | undefined {
  return typeof fix === "string" ? undefined : fix.effect;
}

export function restarts(fix: Fix): boolean {
  const [command = ""] = commandOf(fix).split(commentMark);
  return command.includes("systemctl restart ");
}

/** The full names of the units that `fix` restarts. A comment restarts none. */
export function restartedUnits(fix: Fix): string[] {
  const [command = ""] = commandOf(fix).split(commentMark);
  return Array.from(command.matchAll(/systemctl restart((?: [\w@.-]+)+)/g))
    .flatMap(([, units = ""]) => units.trim().split(" "))
    .map((unit) => (/\.(service|socket)$/.test(unit) ? unit : `${unit}.service`));
}

/** A command that only inspects a path stays what it is. */
export function rewriting(fix: Fix): Fix {
  return typeof fix === "string" ? { command: fix, effect: "rewrites" } : fix;
}

/** A step of `chain` that is only a comment. */
export function comment(text: string): string {
  return commentMark + text;
}

/**
 * Quotes a shell argument. Line breaks are removed, because they would end a shell comment. The result never
 * contains `commentMark`.
 */
export function shellQuote(text: string): string {
  if (/^[\w@%+=:,./-]+$/.test(text)) return text;
  return `'${oneLine(text).replaceAll("'", "'\\''").replaceAll(" #", " ''#")}'`;
}

/** Joins commands with `&&`, and moves their comments to the end. An empty command is skipped. The first one has the effect. */
export function chain(first: Fix, ...steps: Fix[]): Fix {
  const parts = [first, ...steps].map((step) => commandOf(step).split(commentMark));
  const commands = parts.flatMap(([command]) => command || []).join(" && ");
  const comments = parts.flatMap((part) => part.slice(1)).join("; ");
  const command = comments === "" ? commands : commands + commentMark + comments;
  return typeof first === "string" ? command : { ...first, command };
}

/** Adds the unit's setting that keeps the effect of `command` after the service's next start. */
export function lasting(command: string, unit: string | undefined, setting: string): string {
  if (unit === undefined) return command;
  return `${command} && systemctl edit ${unit}    # under [Service], set ${setting}`;
}

/** Without the default, an unset EDITOR would make the shell execute the file. */
export const editor = "${EDITOR:-vi}";

/** An editor runs its user's start-up files, so another user's editor gets a terminal of its own. */
export function edit(path: string): Fix {
  const own = `${editor} ${shellQuote(path)}`;
  return rewriting(asFileOwner(currentUser(), path, (file) => `${editor} ${file}`, own, "--pty "));
}

/** The prefix that runs a command as this user. */
export function runAs({ uid, name }: Owner, flags: string = ""): string {
  return uid === process.getuid?.() ? "" : `runuser ${flags}-u ${shellQuote(name)} -- `;
}

function controllersOf(user: Owner, path: string): number[] {
  const isPackaged = packagedDirectories[user.name]?.includes(path) === true;
  const author = user.isAuthor === true && !isPackaged ? [user.uid] : [];
  return [...new Set([...author, ...resolvePath(path).controllers])];
}

export function inspect(path: string, controllers: readonly number[]): Fix {
  const command = `namei -l ${shellQuote(resolve(path))}    # ${namesOf(controllers)} can choose this path: check it before you change anything`;
  return { command, effect: "inspects" };
}

/**
 * Builds a command that needs root. If an untrusted user controls the path, the file must be in that user's own
 * directory, and `command` is told not to follow links. The command may grant access only to `user`.
 */
function asRoot(
  user: Owner,
  path: string,
  command: (file: string, isExposed: boolean) => string,
  grantsAccess: boolean,
): Fix {
  const controllers = controllersOf(user, path);
  const [controller] = controllers;
  if (controller === undefined) return command(shellQuote(resolve(path)), false);
  const { real, found, linkControllers } = resolvePath(path);
  const directory = dirname(real);
  const isInside = statOf(directory)?.uid === controller;
  const isPlain =
    found === undefined ||
    ([0, controller].includes(found.uid) && (found.isDirectory() || found.nlink === 1));
  const isOwn = isInside ? isPlain : found?.isDirectory() === true && found.uid === controller;
  if (
    controllers.length > 1 ||
    linkControllers.length > 0 ||
    !isOwn ||
    (grantsAccess && controller !== user.uid)
  )
    return inspect(path, controllers);
  if (resolvePath(directory).controllers.length === 0) return command(shellQuote(real), true);
  const enter = `cd -P ${shellQuote(directory)} && test "$PWD" = ${shellQuote(directory)}`;
  return `${enter} && ${command(shellQuote(`./${basename(real)}`), true)}`;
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
  runuserFlags?: string,
): Fix {
  const controllers = controllersOf(user, path);
  const file = shellQuote(resolve(path));
  if (controllers.length === 0) return otherwise ?? command(file);
  const { found } = resolvePath(path);
  return found !== undefined && controllers.every((uid) => uid === found.uid)
    ? runAs(userWith(found.uid, found.gid), runuserFlags) + command(file)
    : inspect(path, controllers);
}

/** Suggests the command only if no untrusted user controls the path. */
export function unlessUntrusted(user: Owner, path: string, command: string): Fix {
  const controllers = controllersOf(user, path);
  return controllers.length === 0 ? command : inspect(path, controllers);
}

/** `chown -R` does not follow links. */
export function chown(user: Owner, path: string, isRecursive: boolean = false): Fix {
  const command = (file: string, isExposed: boolean): string =>
    `chown ${isRecursive ? "-R " : isExposed ? "-h " : ""}${shellQuote(user.name)} ${file}`;
  return asRoot(user, path, command, true);
}

/** chmod follows links, so if an untrusted user controls the path, root first transfers the file to `user`. */
export function chmod(user: Owner, path: string, mode: string): Fix {
  const { found } = resolvePath(path);
  if (found?.uid !== 0 || user.uid === 0 || controllersOf(user, path).length === 0)
    return asFileOwner(user, path, (file) => `chmod ${mode} ${file}`);
  const command = (file: string): string =>
    `chown -h ${shellQuote(user.name)} ${file} && ${runAs(user)}chmod ${mode} ${file}`;
  return asRoot(user, path, command, true);
}

/** Grants only `user` read access to a secret that may belong to another user. */
export function share(user: Owner, path: string): Fix {
  if (controllersOf(user, path).length > 0) return chmod(user, path, "600");
  const file = shellQuote(resolve(path));
  return `chgrp ${shellQuote(groupName(user.gid))} ${file} && chmod 640 ${file}`;
}

/** `source` must already be quoted. */
export function copy(user: Owner, source: string, path: string): Fix {
  const command = (file: string, isExposed: boolean): string => {
    const flags = isExposed ? "-aT --remove-destination" : "-a";
    return `cp ${flags} ${/^'?\./.test(file) ? '"$OLDPWD"/' : ""}${source} ${file}`;
  };
  const origin = source.startsWith("BACKUP/") && "BACKUP stands for your backup of this machine";
  const isEdited = /\.(conf|toml)$/.test(path) && statOf(path) !== undefined;
  const notes = [origin, isEdited && "this discards local edits"].filter(Boolean);
  const noted = (file: string, isExposed: boolean): string =>
    commandOf(chain([command(file, isExposed), ...notes].join(commentMark)));
  return rewriting(asRoot(user, path, noted, false));
}

export function restore(user: Owner, path: string): Fix {
  return copy(user, `BACKUP/${shellQuote(basename(path))}`, path);
}

export function makeDirectory(user: Owner, path: string): Fix {
  const owners = `-o ${shellQuote(user.name)} -g ${shellQuote(groupName(user.gid))}`;
  return unlessUntrusted(user, path, `install -d ${owners} -m 700 ${shellQuote(path)}`);
}

/** Replaces text in a file. sed can run commands, so text with any special character is left to an editor. */
export function substitute(user: Owner, path: string, from: string, to: string): Fix {
  if (!/^[\w@%+=:,./ "^*-]+$/.test(from + to)) return edit(path);
  return rewriting(
    asFileOwner(user, path, (file) => `sed -i ${shellQuote(`s|${from}|${to}|`)} ${file}`),
  );
}
