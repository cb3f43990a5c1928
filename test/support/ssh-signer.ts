/** @module An approver's OpenSSH key in memory. It can also act as a FIDO2 token. */
import { createPrivateKey, createPublicKey, generateKeyPairSync, hash, sign } from "node:crypto";

export const sshKeyTypes = [
  "ssh-ed25519",
  "ecdsa-sha2-nistp256",
  "sk-ssh-ed25519@openssh.com",
  "sk-ecdsa-sha2-nistp256@openssh.com",
] as const;

export interface SshSigner {
  readonly name: string;
  readonly key: string;
  /** `flags` are a FIDO2 token's: 1 means that it was touched. */
  readonly sign: (text: string, namespace?: string, flags?: number) => string;
}

export function sshStrings(...values: (string | Buffer)[]): Buffer {
  return Buffer.concat(
    values.flatMap((value) => {
      const length = Buffer.alloc(4);
      length.writeUInt32BE(value.length);
      return [length, Buffer.from(value)];
    }),
  );
}

export function armoured(bytes: Buffer): string {
  return `-----BEGIN SSH SIGNATURE-----\n${bytes.toString("base64").replace(/.{1,70}/g, "$&\n")}-----END SSH SIGNATURE-----\n`;
}

export function sshSignerOf(name: string, type: string = sshKeyTypes[0]): SshSigner {
  const [isEcdsa, isToken] = [type.includes("ecdsa"), type.startsWith("sk-")];
  // The simulator's runs must be repeatable, so an Ed25519 key follows from its name.
  const pkcs8 = Buffer.from(`302e020100300506032b657004220420${hash("sha256", name)}`, "hex");
  const privateKey = isEcdsa
    ? generateKeyPairSync("ec", { namedCurve: "P-256" }).privateKey
    : createPrivateKey({ key: pkcs8, format: "der", type: "pkcs8" });
  const der = createPublicKey(privateKey).export({ type: "spki", format: "der" });
  const point = isEcdsa ? ["nistp256", der.subarray(-65)] : [der.subarray(-32)];
  const blob = sshStrings(type, ...point, ...(isToken ? ["ssh:"] : []));
  const mpint = (bytes: Buffer): Buffer => {
    const digits = bytes.subarray(bytes.findIndex((byte) => byte > 0));
    return digits[0]! < 0x80 ? digits : Buffer.concat([Buffer.of(0), digits]);
  };
  const signBytes = (bytes: Buffer): Buffer => {
    if (!isEcdsa) return sign(null, bytes, privateKey);
    const both = sign("sha256", bytes, { key: privateKey, dsaEncoding: "ieee-p1363" });
    return sshStrings(mpint(both.subarray(0, 32)), mpint(both.subarray(32)));
  };
  return {
    name,
    key: `${type} ${blob.toString("base64")}`,
    sign(text, namespace = "thsm-approve", flags = 1) {
      const magic = Buffer.from("SSHSIG");
      const message = Buffer.concat([
        magic,
        sshStrings(namespace, "", "sha512", hash("sha512", text, "buffer")),
      ]);
      const tail = isToken ? Buffer.of(flags, 0, 0, 0, 7) : Buffer.alloc(0);
      const signed = isToken
        ? Buffer.concat([hash("sha256", "ssh:", "buffer"), tail, hash("sha256", message, "buffer")])
        : message;
      const signature = Buffer.concat([sshStrings(type, signBytes(signed)), tail]);
      return armoured(
        Buffer.concat([
          magic,
          Buffer.of(0, 0, 0, 1),
          sshStrings(blob, namespace, "", "sha512", signature),
        ]),
      );
    },
  };
}
