/** @module The user as whom root uses a member's configuration. Root never acts on one that another user can modify. */
import { readFileSync } from "node:fs";
import { dirname, resolve } from "node:path";
import { parse } from "smol-toml";
import { HsmError } from "../errors.js";
import { decodeText } from "../util/small-file.js";
import { anybody, asAuthor, authorsOf, namesOf, ownerOf, resolvePath } from "./trust.js";
import { currentUser, type Owner, userWith } from "./users.js";

const maxBytes = 4 << 20;
const serviceUsers = new Set(["thsm", "thsm-node", "thsm-auditor", "nats"]);

/**
 * Root acts as the user who can modify the configuration, or else as the owner of the login key.
 * @throws HsmError `ERR_UNTRUSTED_FILE` if somebody else could direct that user
 */
export function userFor(configFile: string): Owner {
  const self = currentUser();
  if (self.uid !== 0) return self;
  const path = resolve(configFile);
  const authors = authorsOf(path);
  const [author] = authors;
  if (authors.length > 1 || author === anybody) throw untrusted(path, authors);
  if (author !== undefined) return asAuthor(author);
  const { loginFile, cluster } = filesIn(path);
  const user = (loginFile === undefined ? undefined : ownerOf([loginFile])) ?? self;
  if (user.uid !== 0 || cluster === undefined) return user;
  if (authorsOf(cluster).length > 0) throw untrusted(cluster, authorsOf(cluster));
  return user;
}

/**
 * The other user whose member this configuration describes, if root runs this process. Root cannot use that member's
 * secrets, because they must belong to the process's user.
 * @throws as `userFor`
 */
export function ownerOfMember(configFile: string): Owner | undefined {
  if (process.geteuid?.() !== 0) return undefined;
  // A service must not be able to keep root's rights by what it writes in its own configuration.
  const isService = authorsOf(resolve(configFile)).some(
    (uid) => uid === anybody || serviceUsers.has(userWith(uid, uid).name),
  );
  if (isService) return userFor(configFile);
  const { loginFile } = filesIn(resolve(configFile));
  if (loginFile === undefined || (resolvePath(loginFile).found?.uid ?? 0) === 0) return undefined;
  return userFor(configFile);
}

/** An error in the file is left to the code that reads all of it. */
function filesIn(path: string): { loginFile?: string | undefined; cluster?: string | undefined } {
  const { found } = resolvePath(path);
  if (found?.isFile() !== true || found.size > maxBytes) return {};
  try {
    const fields = parse(decodeText(readFileSync(path)));
    const [loginFile, cluster] = [fields["loginFile"], fields["cluster"]].map((file) =>
      typeof file === "string" ? resolve(dirname(path), file) : undefined,
    );
    return { loginFile, cluster };
  } catch {
    return {};
  }
}

function untrusted(path: string, authors: readonly number[]): HsmError {
  const text = `${namesOf(authors)} can modify or replace ${path}, so root does not use it. Allow only root and the owner of the login key to write to the file and its directories. namei -l lists them`;
  return new HsmError("ERR_UNTRUSTED_FILE", text);
}
