/**
 * Reads a PIN as an application sends it, and tests it against the client's identity file, so that a wrong PIN
 * does not count as an attempt.
 *
 * @module
 */
import { resolve } from "node:path";
import { HsmError } from "../../../errors.js";
import { readIdentityFile } from "../../../identity/identity-file.js";
import { parseSecret } from "../../../identity/secret-text.js";
import { readSmallFile } from "../../../util/small-file.js";
import { asFileOwner, unlessUntrusted, shellQuote, type Fix } from "../fix-commands.js";
import { checkSharedSecret } from "../files/files.js";
import type { Member } from "../roles/member.js";
import { asOwner, groupName, userWith, type Owner } from "../../../process/users.js";
import type { DoctorRun } from "../doctor-run.js";
import { resolvePath } from "../../../process/trust.js";

export interface Pin {
  readonly text: string;
  /** Describes any extra characters in the PIN file, and gives the text without them. */
  readonly extras?: { readonly names: readonly string[]; readonly without: string };
  /** Where the PIN is, and the command that corrects it. */
  readonly source: string;
  readonly command: Fix;
}

/** The limit of p11-kit, which reads the file for GnuTLS. */
const maxPinFileBytes = 4096;

/** Keeps the file's owner, group and mode, on which its application depends. */
function rewrite(file: string, user: Owner): Fix {
  const { found } = resolvePath(file);
  const { uid, gid, mode } = found ?? { ...user, mode: 0o600 };
  const isPrivateToCaller = uid === process.geteuid?.() && (mode & 0o070) === 0;
  const owners = isPrivateToCaller
    ? ""
    : ` -o ${shellQuote(userWith(uid, gid).name)} -g ${shellQuote(groupName(gid))}`;
  const how = "    # type the PIN, Enter, Ctrl-D";
  const install = `install -m ${(mode & 0o777).toString(8)}${owners} /dev/stdin ${shellQuote(resolve(file))}${how}`;
  if (uid === 0 || found === undefined || isPrivateToCaller)
    return unlessUntrusted(user, file, install);
  return asFileOwner(user, file, (path) => `tee ${path} >/dev/null${how}`, install);
}

/** `thsm` ignores blanks and further lines. GnuTLS sends them, and the token ignores only one line break. */
export async function readPin(
  run: DoctorRun,
  user: Owner,
  file: string,
  reader: "thsm" | "gnutls",
): Promise<Pin | undefined> {
  const command = rewrite(file, user);
  if (!(await checkSharedSecret(run, user, file, command))) return undefined;
  const read = (): Promise<Buffer> => readSmallFile(file, maxPinFileBytes);
  const bytes = await asOwner(user, () => run.attempt("PIN_WRONG", command, read));
  if (bytes === undefined) return undefined;
  const { line, extras } = parseSecret(bytes);
  const sent = bytes.toString("utf8").replace(/\r?\n$/, "");
  bytes.fill(0);
  if (reader === "thsm" || extras.length === 0) return { text: line, source: file, command };
  return { text: sent, extras: { names: extras, without: line }, source: file, command };
}

/** Returns undefined if the client's identity file is not available. */
export async function isRightPin(
  run: DoctorRun,
  client: Member | undefined,
  { text, extras, source, command }: Pin,
): Promise<boolean | undefined> {
  const identityFile = client?.file.identityFile;
  if (client?.login === undefined || identityFile === undefined) return undefined;
  run.recordCheck(`whether the PIN in ${source} unlocks ${identityFile}`);
  const identity = await asOwner(client.owner, () => readIdentityFile(identityFile));
  if (!identity.pinProtected) return true;
  const opens = async (pin: string): Promise<boolean> => {
    try {
      (await identity.open(pin)).ticket.fill(0);
      return true;
    } catch (error) {
      if (error instanceof HsmError && error.code === "ERR_WRONG_PIN") return false;
      throw error;
    }
  };
  if (await opens(text)) return true;
  const why =
    extras !== undefined && (await opens(extras.without))
      ? `${source} has the right PIN, but also ${extras.names.join(" and ")}, which Knot and other GnuTLS applications send as part of the PIN`
      : `${text === "" ? `${source} has no PIN` : `wrong PIN for ${identity.name} in ${source}`}; if the PIN is forgotten, see docs/operate/credentials.md`;
  run.report("PIN_WRONG", why, command, source);
  return false;
}
