/** @module The user as whom root runs `thsm status`. Root never acts on a configuration that another user can modify. */
import { resolve } from "node:path";
import { readConfig } from "../../client/index.js";
import { HsmError, reasonOf } from "../../errors.js";
import { shellQuote } from "../../diagnosis/host/fix-commands.js";
import { MemberFile } from "../../diagnosis/host/member.js";
import { asOwner, currentUser, type Owner } from "../../process/users.js";
import { anybody, asAuthor, authorsOf, namesOf, ownerOf } from "../../process/trust.js";

/**
 * Root acts as the user who can modify the configuration, or else as the owner of the login key.
 * @throws HsmError `ERR_UNTRUSTED_FILE` if somebody else could direct that user
 */
export async function userFor(configFile: string): Promise<Owner> {
  const self = currentUser();
  if (self.uid !== 0) return self;
  const path = resolve(configFile);
  const authors = authorsOf(path);
  const [author] = authors;
  if (authors.length > 1 || author === anybody) throw untrusted(path, authors);
  if (author !== undefined) return asAuthor(author);
  const file = await readConfig(MemberFile, path, true).catch(() => undefined);
  if (file === undefined) return self;
  const user = ownerOf([file.loginFile]) ?? self;
  const others = user.uid === 0 ? authorsOf(file.cluster) : [];
  if (others.length > 0) throw untrusted(file.cluster, others);
  return user;
}

/** Like `asOwner`, but tells root why a file was inaccessible. */
export async function actAs<T>(
  user: Owner,
  configFile: string,
  action: () => Promise<T>,
): Promise<T> {
  try {
    return await asOwner(user, action);
  } catch (cause) {
    if (user.isAuthor !== true || !(cause instanceof HsmError)) throw cause;
    const reason = reasonOf(cause);
    const isDenied =
      cause.code === "ERR_UNTRUSTED_FILE" || /EACCES|permission denied/i.test(reason);
    if (!isDenied) throw cause;
    const text = `${reason}. Root acts as ${user.name}, who can modify or replace ${configFile}. Either make ${user.name} the owner of this member's files, or move them to a directory that only root can modify and make root their owner`;
    throw new HsmError(cause.code, text, { cause });
  }
}

function untrusted(path: string, authors: readonly number[]): HsmError {
  const text = `${namesOf(authors)} can modify or replace ${path}, so root does not use it. Allow only root and the owner of the login key to write to the file and its directories. To list them, run: namei -l ${shellQuote(path)}`;
  return new HsmError("ERR_UNTRUSTED_FILE", text);
}
