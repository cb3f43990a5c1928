/** @module The user as whom a configuration is read and checked. */
import { dirname } from "node:path";
import { chmod, inspect, shellQuote } from "../fix-commands.js";
import { currentUser, type Owner } from "../../../process/users.js";
import type { DoctorRun } from "../doctor-run.js";
import {
  anybody,
  asAuthor,
  authorsOf,
  namesOf,
  resolvePath,
  statOf,
} from "../../../process/trust.js";

/**
 * Returns the file's author (the untrusted user who can modify it), or else the current user. `namer` is the
 * reader of the configuration that refers to this file. If there are several authors, each could act with
 * another's rights, so this reports a finding and returns undefined.
 */
export function readerFor(run: DoctorRun, path: string, namer?: Owner): Owner | undefined {
  const inherited = namer?.isAuthor === true ? [namer.uid] : [];
  const authors = [...new Set([...inherited, ...authorsOf(path)])];
  const [author] = authors;
  if (authors.length <= 1 && author !== anybody) {
    run.user = author === undefined ? currentUser() : asAuthor(author);
    return run.user;
  }
  const text = `${namesOf(authors)} can modify or replace ${path}, so it was not checked: only root and the user of its program may have write access to the file and its directories`;
  // Only the outermost entry that every user can write has a path that they cannot redirect.
  let open: string | undefined;
  for (let at = resolvePath(path).real; at !== dirname(at); at = dirname(at)) {
    if (((statOf(at)?.mode ?? 0) & 0o1002) === 0o002) open = at;
  }
  if (!authors.includes(anybody))
    run.report("FILE_OWNER", text, `namei -l ${shellQuote(path)}`, path);
  else if (
    open === undefined ||
    inherited.length > 0 ||
    resolvePath(path).linkControllers.length > 0
  )
    run.report("FILE_MODE", text, inspect(path, authors), path);
  else run.report("FILE_MODE", text, chmod(currentUser(), open, "go-w"), path);
  return undefined;
}

/** Reports a path that another user has redirected, because following it would lend that user the rights of `user`. */
export function findForeignLink(run: DoctorRun, user: Owner, path: string): boolean {
  const others = resolvePath(path).linkControllers.filter((uid) => uid !== user.uid);
  if (others.length === 0) return false;
  const text = `did not open ${path} as ${user.name}, because it leads through a symbolic link that ${namesOf(others)} can change`;
  run.report("UNCHECKED", text, inspect(path, others));
  return true;
}
