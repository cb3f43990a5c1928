/** @module The Unix user that a program runs as. Root makes each check as that user, with that user's groups. */
import { readFileSync } from "node:fs";

export interface Owner {
  readonly uid: number;
  readonly gid: number;
  readonly groups: readonly number[];
  /** The user name, or the uid if there is none. */
  readonly name: string;
  /** True for an untrusted user who can modify the configuration, and therefore controls the paths in it. */
  readonly isAuthor?: boolean;
}

/** Returns the user that a package created, if the configuration is where that package expects it. */
export function packagedUser(name: string, configFile: string, folder: string): Owner | undefined {
  return configFile.startsWith(`${folder}/`) ? userNamed(name) : undefined;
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

/** Whether `asOwner` can act with this user's rights. */
export function canBecome({ uid }: Owner): boolean {
  return process.getuid?.() === 0 || process.geteuid?.() === uid;
}

/** Changes the credentials of the whole process, so calls must not overlap. Has no effect unless run as root. */
export async function asOwner<T>(owner: Owner, action: () => Promise<T>): Promise<T> {
  const { seteuid, setegid, getgroups, setgroups } = process;
  const isOther = process.geteuid?.() === 0 && owner.uid !== 0;
  if (!isOther || !seteuid || !setegid || !getgroups || !setgroups) return await action();
  const [groups, gid] = [getgroups(), process.getegid?.() ?? 0];
  try {
    setgroups([...owner.groups]);
    setegid(owner.gid);
    seteuid(owner.uid);
    return await action();
  } finally {
    seteuid(0);
    setegid(gid);
    setgroups(groups);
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
  hasDropped = true;
  for (const name of Object.keys(process.env))
    if (/^(HOME|XDG_\w+)$/.test(name)) delete process.env[name];
}

/** The part of root's environment that a process of another user may see. */
export function harmlessEnvironment(): NodeJS.ProcessEnv {
  const harmless = /^(PATH|LANG|LC_\w+|TZ|THSM_(ARITHMETIC|PKCS11_\w+))$/;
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
