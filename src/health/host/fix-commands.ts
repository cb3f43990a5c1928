/**
 * @module The doctor's suggested commands. Root pastes them into a shell, and a service's user can choose and later
 * redirect the paths in them. A command that changes a file therefore runs as that user, and gives it nothing new.
 */
import { basename, dirname } from "node:path";
import { layouts } from "../../deployment/layouts.js";
import { isTrusted, othersAmong, resolvePath, statOf } from "../../base/process/trust.js";
import { currentUser, type Owner } from "../../base/process/users.js";
import { oneLine } from "../../base/util/one-line.js";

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
 * Gives an entry of root's to the current user, which only root can do. Its directory must be that user's already, or it
 * must be the state directory of that user's package. The command follows no link that appears later.
 */
export function chown(path: string, withContents = false): string {
  const { uid, name } = currentUser();
  const { real, found, controllers } = resolvePath(path);
  const directory = dirname(real);
  const isPackaged = Object.values(layouts).some(
    ({ user, state }) => user === name && real === state,
  );
  const isOwn = isPackaged || found?.uid === uid || statOf(directory)?.uid === uid;
  const isPlain = found?.isDirectory() === true || found?.nlink === 1;
  const isThirds = uid !== 0 && found?.uid !== 0 && found?.uid !== uid;
  if (!isOwn || !isPlain || isThirds || othersAmong(controllers).length > 0) return inspect(path);
  const command = `chown ${withContents ? "-hR --from=root" : "-h"} ${shellQuote(name)}`;
  if (resolvePath(directory).controllers.length === 0) return `${command} ${shellQuote(real)}`;
  const enter = `cd -P ${shellQuote(directory)} && test "$PWD" = ${shellQuote(directory)}`;
  return `${enter} && ${command} ${shellQuote(`./${basename(real)}`)}`;
}
