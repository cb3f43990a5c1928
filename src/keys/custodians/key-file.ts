/**
 * @module A custodian's two files. NAME.custodian.toml is public. NAME.custodian.key holds the seed, encrypted
 * under a generated code that is kept separately: a chosen password could be guessed by anyone who has the
 * file.
 */
import { randomBytes } from "node:crypto";
import { access, constants, stat } from "node:fs/promises";
import { join } from "node:path";
import { asHsmError, HsmError, reasonOf, wrapError } from "../../base/errors.js";
import { custodianFingerprint, custodianKey, type Custodian } from "../../identity/custodian.js";
import { toBase64url } from "../../base/util/encoding.js";
import { seedLength } from "../../identity/identity-key.js";
import { memberName } from "../../identity/names.js";
import { cost, deriveKey, openSeed, encryptSeed } from "../../identity/pin-encryption.js";
import { newRecoveryCode, normalizedRecoveryCode } from "../../identity/recovery-code.js";
import { writeFileDurably, writeSecretFile } from "../../identity/secret-file.js";
import { readConfig, readText } from "../../identity/settings-file.js";
import { parseJson, validated } from "../../base/validation/validate.js";
import { Equals, IsInt, Matches, Max, Min } from "../../base/validation/validators.js";
import { mkdir } from "../../base/process/files.js";
import { custodianOf, type CustodianKey } from "./custodian-key.js";
import { readSavedFile } from "./saved-file.js";

class PublicFile {
  @Equals(1) readonly version!: number;
  @Matches(memberName) readonly name!: string;
  @Matches(custodianKey) readonly key!: string;
}

class KeyFile {
  @Equals(1) readonly version!: number;
  @Equals("thsm-custodian-key") readonly type!: string;
  @Matches(memberName) readonly name!: string;
  @Matches(custodianKey) readonly key!: string;
  @IsInt() @Min(1024) @Max(1_048_576) readonly scryptN!: number;
  @IsInt() @Min(1) @Max(32) readonly scryptR!: number;
  @IsInt() @Min(1) @Max(16) readonly scryptP!: number;
  /** 16 and 12 bytes, base64url. */
  @Matches(/^[\w-]{21}[AQgw]$/) readonly salt!: string;
  @Matches(/^[\w-]{16}$/) readonly nonce!: string;
  /** The seed, encrypted with AES-256-GCM, followed by the tag. */
  @Matches(/^[\w-]{64}$/) readonly secret!: string;
}

interface CreatedCustodian extends Custodian {
  readonly fingerprint: string;
  readonly keyFile: string;
  readonly publicFile: string;
  /** Opens the key file. Shown once. */
  readonly code: string;
}

/**
 * Creates `dir` if it is missing. `keep` receives the code before the key file is written.
 * @throws HsmError `ERR_CONFLICT` if the key file exists, `ERR_INVALID_ARGUMENT` if `dir` is not a writable
 * directory; and any error from `keep`
 */
export async function createCustodian(
  dir: string,
  name: string,
  keep: (code: string) => Promise<void> = () => Promise.resolve(),
): Promise<CreatedCustodian> {
  const keyFile = custodianKeyFile(dir, name);
  const publicFile = locatePublicFile(dir, name);
  await requireDirectory(dir);
  await requireNothingAt(keyFile);
  const code = newRecoveryCode();
  const seed = randomBytes(seedLength);
  try {
    const { key } = await custodianOf(name, seed);
    const salt = toBase64url(randomBytes(16));
    const wrappingKey = await deriveKey(normalizedRecoveryCode(code), salt, cost);
    const encrypted = encryptSeed(seed, salt, wrappingKey, associatedData({ name, key }));
    wrappingKey.fill(0);
    const content = { version: 1, type: "thsm-custodian-key", name, key, ...cost, ...encrypted };
    const fingerprint = custodianFingerprint({ key });
    await keep(code);
    const text = `# Public. Compare its fingerprint with the custodian: thsm custodian show\nversion = 1\nname = "${name}"\nkey = "${key}"\n`;
    await writeFileDurably(publicFile, text, 0o644);
    // Written last, because this file's existence marks the custodian as created.
    await writeSecretFile(keyFile, `${JSON.stringify(content, undefined, 2)}\n`);
    return { name, key, fingerprint, keyFile, publicFile, code };
  } finally {
    seed.fill(0);
  }
}

/** The custodian that `createCustodian` has created in `dir`, if both files exist and belong together. */
export async function existingCustodian(
  dir: string,
  name: string,
): Promise<Omit<CreatedCustodian, "code"> | undefined> {
  const keyFile = custodianKeyFile(dir, name);
  const publicFile = locatePublicFile(dir, name);
  const files = await Promise.all([readKeyFile(keyFile), readText(publicFile)]).catch(() => []);
  const [held, text = ""] = files;
  if (held?.name !== name || !text.includes(`"${held.key}"`)) return undefined;
  return { name, key: held.key, fingerprint: custodianFingerprint(held), keyFile, publicFile };
}

function locatePublicFile(dir: string, name: string): string {
  return join(dir, `${name}.custodian.toml`);
}

export function custodianKeyFile(dir: string, name: string): string {
  return join(dir, `${name}.custodian.key`);
}

async function requireDirectory(dir: string): Promise<void> {
  try {
    await mkdir(dir, { recursive: true, mode: 0o700 });
    await access(dir, constants.W_OK);
  } catch (cause) {
    const text = `cannot write to the directory ${dir} (${reasonOf(cause)}): choose another one`;
    throw new HsmError("ERR_INVALID_ARGUMENT", text, { cause });
  }
}

async function requireNothingAt(path: string): Promise<void> {
  const exists = await stat(path).then(
    () => true,
    () => false,
  );
  if (exists)
    throw new HsmError(
      "ERR_CONFLICT",
      `${path} already exists and was not overwritten, because backups may depend on it`,
    );
}

/** @throws HsmError `ERR_INVALID_CONFIG`, or `ERR_UNTRUSTED_FILE` if another user could have replaced the key */
export async function readCustodian(publicFile: string): Promise<Custodian> {
  const { name, key } = await readConfig(PublicFile, publicFile);
  return { name, key };
}

/**
 * `askCode` prompts for the code that decrypts the file.
 * @throws HsmError `ERR_INVALID_CONFIG`, or `ERR_WRONG_PIN` for a wrong code
 */
export async function openCustodian(
  keyFile: string,
  askCode: (name: string) => Promise<string>,
): Promise<CustodianKey> {
  const file = await readKeyFile(keyFile);
  const code = normalizedRecoveryCode(await askCode(file.name), "a custodian's passphrase");
  let wrappingKey;
  try {
    wrappingKey = await deriveKey(code, file.salt, file);
  } catch (cause) {
    throw asHsmError(cause, "ERR_INVALID_CONFIG", `${keyFile}: invalid scrypt parameters`);
  }
  const seed = openSeed(file, wrappingKey, associatedData(file));
  wrappingKey.fill(0);
  if (seed === undefined) {
    throw new HsmError("ERR_WRONG_PIN", `wrong passphrase for the key of custodian ${file.name}`);
  }
  try {
    const custodian = await custodianOf(file.name, seed);
    if (custodian.key === file.key) return custodian;
    throw new HsmError(
      "ERR_INVALID_CONFIG",
      `${keyFile}: the private key and the public key do not match`,
    );
  } finally {
    seed.fill(0);
  }
}

/** Checks no permissions, because files on removable media have no reliable owner. The code protects the seed. */
async function readKeyFile(path: string): Promise<KeyFile> {
  const bytes = await readSavedFile(path, "key file").catch((cause: unknown) => {
    throw wrapError("ERR_INVALID_CONFIG", `cannot read ${path}`, cause);
  });
  try {
    return validated(KeyFile, parseJson(bytes), "ERR_INVALID_CONFIG");
  } catch (cause) {
    throw new HsmError("ERR_INVALID_CONFIG", `${path} is not a custodian key file`, { cause });
  }
}

function associatedData({ name, key }: Custodian): Buffer {
  return Buffer.from(`thsm custodian v1\0${name}\0${key}`, "utf8");
}
