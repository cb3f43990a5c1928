/** @module The user as whom root has a configuration checked. */
import { basename, dirname } from "node:path";
import { layouts, viewerRoles } from "../../deployment/layouts.js";
import { pathsIn } from "../../base/process/service-user.js";
import {
  anybody,
  authorsOf,
  namesOf,
  ownerOf,
  resolvePath,
  statOf,
} from "../../base/process/trust.js";
import {
  canBecome,
  currentUser,
  userNamed,
  userWith,
  type Owner,
} from "../../base/process/users.js";
import type { DoctorRun } from "./doctor-run.js";
import { inspect } from "./fix-commands.js";

/**
 * The author of a configuration chooses what its checks open and run, so only that author's rights are used. `paths`
 * are the file and those that refer to it. Without an author, the users of `usual` are eligible, the preferred one first.
 * If this process cannot act as any of them, or several authors could use each other's rights, this reports a finding.
 */
export function findUsers(
  run: DoctorRun,
  paths: readonly [string, ...string[]],
  usual: () => readonly (Owner | undefined)[] = () => [],
): Owner[] {
  const [path] = paths;
  const authors = [
    ...new Set(paths.flatMap((one) => (isOpenToAll(one) ? anybody : authorsOf(one)))),
  ];
  if (authors.length > 1 || authors.includes(anybody)) {
    const text = `${namesOf(authors)} can modify or replace ${paths.join(" or ")}, so it was not checked: only root and the user of its program may have write access to the file and its directories`;
    run.report(authors.includes(anybody) ? "FILE_MODE" : "FILE_OWNER", text, inspect(path), path);
    return [];
  }
  const eligible = authors.length === 1 ? authors.map((uid) => userWith(uid, uid)) : usual();
  const users = eligible.filter((one) => one !== undefined);
  if (users.length === 0) return [currentUser()];
  if (!users.some(canBecome))
    run.report(
      "UNCHECKED",
      `only root and ${users[0]?.name} can check ${path}`,
      "sudo thsm doctor",
    );
  return users.filter(canBecome);
}

/** Whether the file is missing, and any user could create it before it is read, as in /tmp. */
function isOpenToAll(path: string): boolean {
  const { found, real } = resolvePath(path);
  if (found !== undefined) return false;
  const above = statOf(dirname(real));
  return above === undefined ? isOpenToAll(dirname(real)) : (above.mode & 0o002) !== 0;
}

/** The user of the packages' unit, and the owner of the keys. It reads the file, so that must have no author. */
export function usualUsersOf(path: string): (Owner | undefined)[] {
  const role = viewerRoles.find(
    (one) =>
      layouts[one].dir === dirname(path) && (one === "server" || basename(path) === `${one}.toml`),
  );
  const keys = pathsIn(path, "identityFile", "loginFile", "tlsKey", "dataDir");
  return [role && userNamed(layouts[role].user ?? ""), ownerOf(keys) ?? ownerOf([path])];
}
