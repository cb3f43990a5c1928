/** @module The Unix user that a program runs as. Root can act as that user, with that user's groups. */
import { existsSync, readFileSync } from "node:fs";
import { concealAgain } from "./conceal.js";

/** The user of the container images. */
const imageUid = 10_001;

export interface Owner {
  readonly uid: number;
  readonly gid: number;
  readonly groups: readonly number[];
  /** The user name, or the uid if there is none. */
  readonly name: string;
  /** True for an untrusted user who can modify the configuration, and therefore controls the paths in it. */
  readonly isAuthor?: boolean;
}

export function userWith(uid: number, gid: number): Owner {
  return readUsers().find((one) => one.uid === uid) ?? { uid, gid, groups: [gid], name: `${uid}` };
}

export function userNamed(name: string): Owner | undefined {
  return readUsers().find((one) => one.name === name);
}

/** The user whose primary group this is. */
export function userOfGroup(gid: number): Owner | undefined {
  return readUsers().find((one) => one.gid === gid);
}

export function membersOf(gid: number): number[] {
  return readUsers().flatMap(({ uid, groups }) => (groups.includes(gid) ? uid : []));
}

export function groupName(gid: number): string {
  return table("/etc/group").find(([, , id]) => Number(id) === gid)?.[0] ?? String(gid);
}

export function currentUser(): Owner {
  return userWith(process.geteuid?.() ?? 0, process.getegid?.() ?? 0);
}

/** Whether this process can act with this user's rights. */
export function canBecome({ uid }: Owner): boolean {
  return process.getuid?.() === 0 || process.geteuid?.() === uid;
}

/**
 * Whether this user is no administrator: a system user, one who cannot log in, or the user of our container images.
 * The ranges are those of login.defs and of systemd's DynamicUser.
 */
export function isServiceUser(uid: number): boolean {
  if (uid === 0 || String(uid) === process.env["SUDO_UID"] || !isMapped(uid)) return false;
  if (uid < 1000 || (uid >= 60_000 && uid <= 65_535)) return true;
  const [name, , , , , , shell = ""] =
    table("/etc/passwd").find((row) => row[2] === `${uid}`) ?? [];
  if (name === undefined) return uid === imageUid;
  return /^(thsm(-\w+)?|nats)$/.test(name) || /\/(nologin|false)$/.test(shell);
}

/** In a user namespace, the files of the machine's root seem to be nobody's, but no process there has that uid. */
function isMapped(uid: number): boolean {
  const map = "/proc/self/uid_map";
  if (!existsSync(map)) return true;
  return [...readFileSync(map, "utf8").matchAll(/(\d+) +\d+ +(\d+)/g)].some(
    ([, first, count]) => uid >= Number(first) && uid < Number(first) + Number(count),
  );
}

/** Changes the credentials of the whole process, so calls must not overlap. Has no effect unless run as root. */
export async function asOwner<T>(owner: Owner, action: () => Promise<T>): Promise<T> {
  const isOther = process.geteuid?.() === 0 && owner.uid !== 0;
  return await (isOther ? withCredentials(owner, action) : action());
}

/** Inside `asOwner`, takes root's rights back for one step. */
export async function asCaller<T>(action: () => Promise<T>): Promise<T> {
  const isOther = process.getuid?.() === 0 && process.geteuid?.() !== 0;
  return await (isOther ? withCredentials(userWith(0, 0), action) : action());
}

async function withCredentials<T>(user: Owner, action: () => Promise<T>): Promise<T> {
  const { geteuid, seteuid, getegid, setegid, getgroups, setgroups } = process;
  if (!geteuid || !seteuid || !getegid || !setegid || !getgroups || !setgroups)
    return await action();
  const before = { uid: geteuid(), gid: getegid(), groups: getgroups() };
  const take = ({ uid, gid, groups }: Omit<Owner, "name">): void => {
    seteuid(0);
    setgroups([...groups]);
    setegid(gid);
    seteuid(uid);
    concealAgain();
  };
  try {
    take(user);
    return await action();
  } finally {
    take(before);
  }
}

let hasDropped = false;

/** Whether a child of this process would have another user's rights, but root's terminal and environment. */
export function isImpersonating(): boolean {
  return hasDropped || (process.getuid?.() === 0 && process.geteuid?.() !== 0);
}

/** Drops root's privileges for good, and the variables that name root's files. */
export function becomeUser({ uid, gid, groups }: Owner): void {
  process.setgroups?.([...groups]);
  process.setgid?.(gid);
  process.setuid?.(uid);
  concealAgain();
  hasDropped = true;
  for (const name of Object.keys(process.env))
    if (/^(HOME|XDG_\w+)$/.test(name)) delete process.env[name];
}

/** The part of root's environment that a process of another user may see. */
export function harmlessEnvironment(): NodeJS.ProcessEnv {
  const harmless = /^(PATH|LANG|LC_\w+|TZ|THSM_(ARITHMETIC|NATS_SERVER|PKCS11_\w+))$/;
  return Object.fromEntries(Object.entries(process.env).filter(([name]) => harmless.test(name)));
}

function readUsers(): Owner[] {
  const groups = table("/etc/group");
  return table("/etc/passwd").map(([name = "", , uid, gid]) => {
    const own = groups.filter(([, , , members = ""]) => members.split(",").includes(name));
    const all = [Number(gid), ...own.map(([, , id]) => Number(id))];
    return { name, uid: Number(uid), gid: Number(gid), groups: all };
  });
}

function table(path: string): string[][] {
  const rows = readFileSync(path, "utf8").split("\n");
  return rows.map((line) => line.split(":")).filter(({ length }) => length >= 4);
}
