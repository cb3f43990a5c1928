/**
 * @module The doctor's suggested commands. Root pastes them into a shell, and a service's user can choose and later
 * redirect the paths in them. A command that changes a file therefore runs as that user, and gives it nothing new.
 */
import { basename, dirname } from "node:path";
import { layouts } from "../../deployment/layouts.js";
import { isTrusted, othersAmong, resolvePath, statOf } from "../../process/trust.js";
import { currentUser, type Owner } from "../../process/users.js";
import { oneLine } from "../../util/one-line.js";

/** A command that stops a service. The doctor withholds it while the service might not start again. */
export interface Restart {
  readonly command: string;
  /** The full names of its systemd units. */
  readonly units: readonly string[];
}

export type Fix = string | Restart;

/** Quotes a shell argument. Line breaks are removed, because they would end a shell comment. */
export function shellQuote(text: string): string {
  return /^[\w@%+=:,./-]+$/.test(text) ? text : `'${oneLine(text).replaceAll("'", "'\\''")}'`;
}

/** `before` is a command that must succeed first. */
export function restartUnits(units: readonly string[], before?: string): Restart {
  const names = units.map((unit) => shellQuote(unit.replace(/\.service$/, "")));
  return { command: `${before ? `${before} && ` : ""}systemctl restart ${names.join(" ")}`, units };
}

/** The prefix with which the caller of the doctor runs a command as this user. */
export function runAs({ uid, name }: Owner = currentUser(), flags: string = ""): string {
  return isTrusted(uid) ? "" : `runuser ${flags}-u ${shellQuote(name)} -- `;
}

/** Without the default, an unset EDITOR would make the shell execute the file. */
export const editor = "${EDITOR:-vi}";

/** An editor runs its user's start-up files, so another user's editor gets a terminal of its own. */
export function edit(path: string): string {
  const { controllers, found } = resolvePath(path);
  if (othersAmong(controllers).length > 0) return inspect(path);
  const isRoots = controllers.length === 0 && found?.uid === 0;
  return `${isRoots ? "" : runAs(currentUser(), "--pty ")}${editor} ${shellQuote(path)}`;
}

export function inspect(path: string): string {
  return `namei -l ${shellQuote(path)}    # check who can choose this path before you change anything`;
}

export function chmod(path: string, change: string): string {
  return `${runAs()}chmod ${change} ${shellQuote(path)}`;
}

export function restore(path: string): string {
  const write = `sh -c 'umask 077 && cat >"$0"' ${shellQuote(path)}`;
  return `${runAs()}${write} <BACKUP    # BACKUP stands for your backup of this file`;
}

/**
 * Gives an entry and its contents to the current user, which only root can do. The entry or its directory must be that
 * user's already, or be assigned to it by its package. The command follows no link that appears later.
 */
export function chown(path: string): string {
  const { uid, name } = currentUser();
  const { real, found, controllers } = resolvePath(path);
  const directory = dirname(real);
  const isPackaged = Object.values(layouts).some(
    ({ user, dir, state }) => user === name && found?.uid === 0 && (real === dir || real === state),
  );
  const isOwn = isPackaged || found?.uid === uid || statOf(directory)?.uid === uid;
  const isPlain = found?.isDirectory() === true || found?.nlink === 1;
  if (!isOwn || !isPlain || othersAmong(controllers).length > 0) return inspect(path);
  const command = `chown -hR ${shellQuote(name)}`;
  if (resolvePath(directory).controllers.length === 0) return `${command} ${shellQuote(real)}`;
  const enter = `cd -P ${shellQuote(directory)} && test "$PWD" = ${shellQuote(directory)}`;
  return `${enter} && ${command} ${shellQuote(`./${basename(real)}`)}`;
}
