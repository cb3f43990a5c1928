/** @module Private keys in OpenSSH's own format (PROTOCOL.key in its source). Runs only in the dealer process. */
import { namedCurves } from "../../dns/ecdsa-curves.js";
import { ellipticKeyFrom, type EllipticKey } from "./elliptic-key.js";
import { damaged, refusal, severalKeys, unsupported } from "./key-refusals.js";
import { numberOfBytes, requireKey, rsaKeyOf, type KeyInFile } from "./private-key.js";

const magic = "openssh-key-v1\0";

/** `bytes`: the decoded body of the PEM block, which the caller erases. @throws HsmError */
export function opensshKey(bytes: Buffer): KeyInFile {
  if (bytes.toString("latin1", 0, magic.length) !== magic) {
    throw damaged("its content is not in OpenSSH format");
  }
  const file = new Fields(bytes.subarray(magic.length));
  const cipher = file.string().toString("latin1");
  // The key derivation function and its options.
  file.string();
  file.string();
  const count = file.uint32();
  if (count > 1) throw severalKeys(count);
  const type = new Fields(file.string()).string().toString("latin1");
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
  const key = new Fields(file.string());
  if (key.uint32() !== key.uint32() || key.string().toString("latin1") !== type) {
    throw damaged("its private part does not match its header");
  }
  return read(key);
}

type KeyReader = (key: Fields) => KeyInFile;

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
      const [modulus, publicExponent, privateExponent] = [key.mpint(), key.mpint(), key.mpint()];
      // The CRT coefficient.
      key.string();
      return rsaKeyOf({ modulus, publicExponent, privateExponent, p: key.mpint(), q: key.mpint() });
    },
  ],
]);

function matching(kind: EllipticKey["kind"], publicKey: Buffer, secret: Buffer): KeyInFile {
  const key = ellipticKeyFrom(kind, secret);
  return requireKey(key !== undefined && publicKey.equals(key.publicKey) ? key : undefined);
}

/** The data types of RFC 4251, section 5, as views of the input. */
class Fields {
  #rest: Buffer;

  constructor(bytes: Buffer) {
    this.#rest = bytes;
  }

  uint32(): number {
    return this.#take(4).readUInt32BE();
  }

  string(): Buffer {
    return this.#take(this.uint32());
  }

  mpint(): bigint {
    return numberOfBytes(this.string());
  }

  #take(length: number): Buffer {
    if (length > this.#rest.length) throw damaged("the OpenSSH key is truncated");
    const taken = this.#rest.subarray(0, length);
    this.#rest = this.#rest.subarray(length);
    return taken;
  }
}
