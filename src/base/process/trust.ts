/**
 * Determines who controls a path or a file's contents. An untrusted user who can modify a configuration is its
 * "author", and the doctor checks it with only that user's rights. Root and the user who runs the doctor are
 * trusted, and never count as authors.
 *
 * @module
 */
import { lstatSync, readlinkSync, type Stats } from "node:fs";
import { dirname, isAbsolute, join } from "node:path";
import { isImpersonating, isServiceUser, membersOf, userWith, type Owner } from "./users.js";

/** Stands for every user, in a list of uids. */
export const anybody = -1;
const maxLinks = 40;

interface ResolvedPath {
  /** The path without symbolic links. */
  readonly real: string;
  /** Undefined if the file is missing or inaccessible. */
  readonly found: Stats | undefined;
  /** The untrusted users who can redirect the path. */
  readonly controllers: readonly number[];
  /** The subset of those users who can replace a symbolic link that the path follows. */
  readonly linkControllers: readonly number[];
}

/** Whether this is root, or the user who has started the command. A user as whom root acts is not. */
export function isTrusted(uid: number): boolean {
  return uid === 0 || (uid === process.getuid?.() && !isImpersonating());
}

/** Leaves out the user whose rights this process has, who gains nothing by directing it. */
export function othersAmong(uids: readonly number[]): number[] {
  return uids.filter((uid) => uid !== process.geteuid?.());
}

/** Whether one of these users may be a service. */
export function hasService(uids: readonly number[]): boolean {
  return uids.some((uid) => uid === anybody || isServiceUser(uid));
}

export function statOf(path: string): Stats | undefined {
  try {
    return lstatSync(path, { throwIfNoEntry: false });
  } catch {
    return undefined;
  }
}

function writersOf({ uid, gid, mode }: Stats): number[] {
  if ((mode & 0o002) !== 0) return [anybody];
  return [uid, ...((mode & 0o020) === 0 ? [] : membersOf(gid))].filter((one) => !isTrusted(one));
}

/** Resolves the path as the kernel does, one name at a time. */
export function resolvePath(path: string): ResolvedPath {
  const names = (isAbsolute(path) ? path : `${process.cwd()}/${path}`).split("/");
  const [controllers, linkControllers] = [new Set<number>(), new Set<number>()];
  let [real, links] = ["/", 0];
  for (let name = names.shift(); name !== undefined; name = names.shift()) {
    if (name === "..") real = dirname(real);
    if (name === "" || name === "." || name === "..") continue;
    const next = join(real, name);
    const [directory, entry] = [statOf(real), statOf(next)];
    // Only the kernel changes /proc, although it belongs to the user nobody in an unprivileged container.
    let writers = directory?.isDirectory() === true && real !== "/proc" ? writersOf(directory) : [];
    // In a sticky directory, only its owner and the entry's owner can replace an entry.
    if (directory !== undefined && (directory.mode & 0o1000) !== 0)
      writers = [directory.uid, entry?.uid ?? 0].filter((one) => !isTrusted(one));
    for (const uid of writers) controllers.add(uid);
    if (entry?.isSymbolicLink() === true && links++ < maxLinks) {
      for (const uid of writers) linkControllers.add(uid);
      const target = readlinkSync(next);
      if (isAbsolute(target)) real = "/";
      names.unshift(...target.split("/"));
    } else real = next;
  }
  return {
    real,
    found: statOf(real),
    controllers: [...controllers],
    linkControllers: [...linkControllers],
  };
}

/** The untrusted users who can replace or modify the file. Those of the outer directories come first. */
export function authorsOf(path: string): number[] {
  const { found, controllers } = resolvePath(path);
  // Write permission on a socket or a device only allows its use.
  const own = found?.isFile() === true ? writersOf(found) : [found?.uid ?? 0];
  return [...new Set([...controllers, ...own])].filter((one) => !isTrusted(one));
}

export function asAuthor(uid: number): Owner {
  return { ...userWith(uid, uid), isAuthor: true };
}

export function namesOf(uids: readonly number[]): string {
  return uids
    .map((uid) => (uid === anybody ? "every user" : userWith(uid, uid).name))
    .join(" and ");
}

/**
 * Returns the owner of most of these files; the earlier file wins a tie. A path through a symbolic link counts
 * for the user who controls the link.
 */
export function ownerOf(paths: readonly string[]): Owner | undefined {
  const all = paths.map(resolvePath).flatMap(({ found, linkControllers }) => {
    const linker = linkControllers.find((uid) => uid !== anybody);
    return linker === undefined ? (found ?? []) : { uid: linker, gid: linker };
  });
  const count = (uid: number): number => all.filter((one) => one.uid === uid).length;
  const [first] = all.toSorted((a, b) => count(b.uid) - count(a.uid));
  return first && userWith(first.uid, first.gid);
}
