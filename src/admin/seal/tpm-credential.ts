/** @module A random sealing key in a systemd credential that only this machine's TPM decrypts. Root runs this. */
import { randomBytes } from "node:crypto";
import { existsSync } from "node:fs";
import { dirname } from "node:path";
import { HsmError } from "../../base/errors.js";
import { readIfPresent, writeSecretFile } from "../../identity/secret-file.js";
import { credentialName, keyFromProgram } from "../../node/index.js";
import { mkdir } from "../../base/process/files.js";
import { explainExit, runProgram } from "../../base/process/run-program.js";

/** Whether the kernel has a TPM 2.0, or systemd was told of another one. The libraries for it may still be missing. */
export function hasTpm(): boolean {
  return existsSync("/dev/tpmrm0") || process.env["SYSTEMD_TPM2_DEVICE"] !== undefined;
}

/** The caller erases the key. @throws HsmError `ERR_INVALID_CONFIG` */
export function decryptCredential(file: string): Promise<Uint8Array> {
  return keyFromProgram(["systemd-creds", "decrypt", `--name=${credentialName}`, file, "-"]);
}

/**
 * Creates the credential, unless `file` has one that the TPM decrypts. Any other content is kept under a new name, because
 * the TPM's failure may pass.
 * @throws HsmError `ERR_INVALID_CONFIG`
 */
export async function provideCredential(file: string): Promise<void> {
  const present = await readIfPresent(file);
  const key = present && (await decryptCredential(file).catch(() => undefined));
  if (key?.fill(0) !== undefined) return;
  const credential = await encryptNewKey();
  await mkdir(dirname(file), { recursive: true, mode: 0o700 });
  if (present !== undefined) await writeSecretFile(`${file}.${Date.now()}.old`, present);
  await writeSecretFile(file, credential);
}

async function encryptNewKey(): Promise<string> {
  // By default, systemd falls back to a key on the disk, and binds to PCR 7, which a firmware update can change.
  // systemd 252 cannot decrypt a credential without any PCR. No part of a boot changes PCR 16.
  const policy = ["--with-key=tpm2", "--tpm2-pcrs=16"];
  const words = ["encrypt", ...policy, `--name=${credentialName}`, "-", "-"];
  const key = randomBytes(32);
  try {
    const result = await runProgram("systemd-creds", words, { seconds: 60, input: key });
    const reason = explainExit(result);
    if (reason === undefined) return result.out;
    const text = `cannot seal a key with the TPM: ${reason}. systemd-creds has-tpm2 shows what is missing; Debian's package tpm2-tools has the libraries. Without a TPM, run thsm node seal --command`;
    throw new HsmError("ERR_INVALID_CONFIG", text);
  } finally {
    key.fill(0);
  }
}
