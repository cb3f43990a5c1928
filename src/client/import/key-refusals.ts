/** @module Why a key file is refused. No message quotes key material, and no error has a cause, which might quote it. */
import { HsmError } from "../../base/errors.js";

export function refusal(text: string): HsmError {
  return new HsmError("ERR_INVALID_ARGUMENT", text);
}

export function damaged(how: string): HsmError {
  return refusal(`the file is not a valid private key: ${how}`);
}

export function unsupported(what: string): HsmError {
  return new HsmError(
    "ERR_UNSUPPORTED_MECHANISM",
    `keys ${what} are not supported: the token supports RSA, P-256, P-384 and Ed25519`,
  );
}

export function wrongPassphrase(): HsmError {
  return new HsmError("ERR_WRONG_PIN", "wrong passphrase for the key file");
}

export function severalKeys(count: number): HsmError {
  return refusal(`the file contains ${count} private keys: put each in a file of its own`);
}

export function onlyPublic(what: string): HsmError {
  return refusal(
    `the file contains no private key, only public data (${what}): specify the private key's file`,
  );
}

/** `command` prints the key of FILE in a supported format. A pipe keeps the unencrypted key off the disk. */
export function needsConversion(what: string, command: string): HsmError {
  return refusal(`the file is ${what}. Convert it: ${command} | thsm key import --label LABEL -`);
}

const legacyOpenssl = "-provider legacy -provider default";

export function legacyCipher(format: "PEM" | "DER" | "PKCS #12"): HsmError {
  return needsConversion(
    `${format}, encrypted with a cipher that Node.js does not support, such as RC2, RC4 or DES`,
    format === "PKCS #12"
      ? pkcs12Command
      : `openssl pkey ${legacyOpenssl} -inform ${format} -in FILE`,
  );
}

export const pkcs12Command = "openssl pkcs12 -legacy -nocerts -noenc -in FILE";

/** The refusal for a binary format that is recognised by its first bytes. */
export function otherBinaryFormat(bytes: Buffer): HsmError | undefined {
  const magic = bytes.toString("hex", 0, 4);
  if (magic === "feedfeed" || magic === "cececece") {
    return refusal(
      `the file is a Java keystore (${magic === "feedfeed" ? "JKS" : "JCEKS"}). Convert it, and import key.p12: ` +
        "keytool -importkeystore -srckeystore FILE -srcalias ALIAS -destkeystore key.p12 -deststoretype PKCS12",
    );
  }
  if (magic === "1ef1b5b0") {
    const command = `openssl rsa ${legacyOpenssl} -inform PVK -in FILE`;
    return needsConversion("a Microsoft PVK key", command);
  }
  if (magic === "07020000") {
    return needsConversion("a Microsoft key blob", "openssl rsa -inform MSBLOB -in FILE");
  }
  if (magic.startsWith("1f8b")) return needsConversion("compressed with gzip", "zcat <FILE");
  return undefined;
}

/** The refusal for a text in which no supported private key was found. */
export function otherTextFormat(text: string): HsmError {
  const has = (mark: string): boolean => text.includes(mark);
  if (has("PuTTY-User-Key-File-")) {
    return refusal(
      "the file is a PuTTY key. Convert it, and import key.ssh: puttygen FILE -P -O private-openssh -o key.ssh (enter an empty new passphrase)",
    );
  }
  if (has("BEGIN PGP MESSAGE") || has("age-encryption.org/") || has("BEGIN AGE ENCRYPTED")) {
    return refusal(
      "the file is encrypted with OpenPGP or age: decrypt it, and pipe the result to thsm key import --label LABEL -",
    );
  }
  if (has("BEGIN PGP PRIVATE KEY")) return unsupported("in OpenPGP format");
  if (has("BEGIN SSH2 ENCRYPTED PRIVATE KEY")) return unsupported("in the format of ssh.com");
  if (has("BEGIN PKCS#11 PROVIDER URI")) return tokenReference();
  if (/\sDNSKEY\s/.test(text)) {
    return refusal("the file contains only the public key: specify the matching .private file");
  }
  if (/(?:ssh-(?:rsa|ed25519|dss)|ecdsa-sha2-nistp\d{3}) AAAA|BEGIN SSH2 PUBLIC/.test(text)) {
    return onlyPublic("an SSH public key");
  }
  if (has("-----BEGIN ")) return onlyPublic("PEM");
  return refusal(
    "the file contains no private key: expected a BIND K*.private file or PEM, DER, PKCS #12, OpenSSH or JWK",
  );
}

export function tokenReference(): HsmError {
  return refusal(
    "the file contains only a reference to a key in a PKCS#11 token: export the key from that token first",
  );
}
