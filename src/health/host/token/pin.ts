/** @module Reads a PIN as an application sends it, and tests it against the client's identity, so that a wrong one counts as no attempt. */
import { codeOf } from "../../../base/errors.js";
import { readIdentityFile } from "../../../identity/identity-file.js";
import { parseSecret } from "../../../identity/secret-text.js";
import type { DoctorRun } from "../doctor-run.js";
import { readSharedSecret } from "../files/secrets.js";
import { edit } from "../fix-commands.js";

export interface Pin {
  readonly text: string;
  /** The file that has it. */
  readonly source: string;
  /** Describes any extra characters in that file, and gives the text without them. */
  readonly extras?: { readonly names: readonly string[]; readonly without: string };
}

/** Whether a PIN unlocks the client's identity. Undefined if it needs none. Only the client's user can find that out. */
export type PinTest = (text: string) => Promise<boolean | undefined>;

/** The limit of p11-kit, which reads the file for GnuTLS. */
const maxPinFileBytes = 4096;

/** `thsm` ignores blanks and further lines. GnuTLS sends them, and the token ignores only one line break. */
export async function readPin(
  run: DoctorRun,
  source: string,
  reader: "thsm" | "gnutls",
): Promise<Pin | undefined> {
  const bytes = await readSharedSecret(run, source, maxPinFileBytes);
  if (bytes === undefined) return undefined;
  const secret = await run.load(source, () => Promise.try(() => parseSecret(bytes, source)));
  const sent = bytes.toString("utf8").replace(/\r?\n$/, "");
  bytes.fill(0);
  if (secret === undefined) return undefined;
  const { line, extras } = secret;
  if (reader === "thsm" || extras.length === 0) return { text: line, source };
  return { text: sent, source, extras: { names: extras, without: line } };
}

export async function testPin({
  identityFile,
  text,
}: {
  readonly identityFile: string;
  readonly text: string;
}): ReturnType<PinTest> {
  const identity = await readIdentityFile(identityFile);
  if (!identity.pinProtected) return undefined;
  try {
    (await identity.open(text)).ticket.fill(0);
    return true;
  } catch (error) {
    if (codeOf(error) === "ERR_WRONG_PIN") return false;
    throw error;
  }
}

/** Returns whether it is the right one. */
export async function checkPin(run: DoctorRun, pin: Pin, unlocks: PinTest): Promise<boolean> {
  const { text, source, extras } = pin;
  run.recordCheck(`whether the PIN in ${source} unlocks the client's identity`);
  if ((await unlocks(text)) !== false) return true;
  reportWrongPin(run, pin, extras !== undefined && (await unlocks(extras.without)));
  return false;
}

export function reportWrongPin(
  run: DoctorRun,
  { source, extras }: Pin,
  hasRightLine = false,
): void {
  const text = hasRightLine
    ? `${source} has the right PIN, but also ${extras?.names.join(" and ")}, which Knot and other GnuTLS applications send as part of the PIN`
    : `the PIN in ${source} is wrong: enter the current one there. If it is forgotten, see docs/operate/credentials.md`;
  run.report("PIN_WRONG", text, edit(source), source);
}
