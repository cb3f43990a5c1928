/** @module Private keys in OpenSSH's own format (PROTOCOL.key in its source). Runs only in the dealer process. */
import { namedCurves } from "../../dns/ecdsa-curves.js";
import { ellipticKeyFrom, type EllipticKey } from "./elliptic-key.js";
import { damaged, refusal, severalKeys, unsupported } from "./key-refusals.js";
import { numberOfBytes, requireKey, rsaKeyOf, type KeyInFile } from "./private-key.js";
import { SshReader } from "../../keys/ceremony/ssh-reader.js";

const magic = "openssh-key-v1\0";

/** `bytes`: the decoded body of the PEM block, which the caller erases. @throws HsmError */
export function opensshKey(bytes: Buffer): KeyInFile {
  if (bytes.toString("latin1", 0, magic.length) !== magic) {
    throw damaged("its content is not in OpenSSH format");
  }
  const file = fieldsOf(bytes.subarray(magic.length));
  const cipher = file.text();
  // The key derivation function and its options.
  file.string();
  file.string();
  const count = file.uint32();
  if (count > 1) throw severalKeys(count);
  const type = fieldsOf(file.string()).text();
  const read = readers.get(type);
  if (read === undefined) {
    throw unsupported(`of OpenSSH type ${/^[\w@.-]{1,40}$/.test(type) ? type : "unknown"}`);
  }
  if (cipher !== "none") {
    // Node.js has no bcrypt_pbkdf.
    throw refusal(
      "the file is an encrypted OpenSSH key. Remove the passphrase from a copy in memory, then import and delete the copy: " +
        "install -m 600 FILE /dev/shm/key && ssh-keygen -p -N '' -f /dev/shm/key",
    );
  }
  const key = fieldsOf(file.string());
  if (key.uint32() !== key.uint32() || key.text() !== type) {
    throw damaged("its private part does not match its header");
  }
  return read(key);
}

type KeyReader = (key: SshReader) => KeyInFile;

const readers: ReadonlyMap<string, KeyReader> = new Map([
  ["ssh-ed25519", (key) => matching("ed25519", key.string(), key.string().subarray(0, 32))],
  ...namedCurves.map(({ openssh, algorithm }): [string, KeyReader] => [
    openssh,
    (key) => {
      // The curve's name.
      key.string();
      return matching(algorithm, key.string().subarray(1), key.string());
    },
  ]),
  [
    "ssh-rsa",
    (key) => {
      const mpint = (): bigint => numberOfBytes(key.string());
      const [modulus, publicExponent, privateExponent] = [mpint(), mpint(), mpint()];
      // The CRT coefficient.
      key.string();
      return rsaKeyOf({ modulus, publicExponent, privateExponent, p: mpint(), q: mpint() });
    },
  ],
]);

function matching(kind: EllipticKey["kind"], publicKey: Buffer, secret: Buffer): KeyInFile {
  const key = ellipticKeyFrom(kind, secret);
  return requireKey(key !== undefined && publicKey.equals(key.publicKey) ? key : undefined);
}

function fieldsOf(bytes: Buffer): SshReader {
  return new SshReader(bytes, () => damaged("the OpenSSH key is truncated"));
}
