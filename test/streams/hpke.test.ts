/** @module Our primitives in HPKE, against the library's own, which the released members use. */
import { spawn } from "node:child_process";
import { createHash, randomBytes } from "node:crypto";
import { once } from "node:events";
import { fileURLToPath } from "node:url";
import { Aes256Gcm, CipherSuite, DhkemX25519HkdfSha256, HkdfSha256 } from "@hpke/core";
import { expect } from "chai";
import {
  createRecipientKey,
  encryptTo,
  type HpkeCiphertext,
} from "../../src/streams/wire/sealing.js";
import { failure } from "../support/errors.js";
import { findInMemory } from "../support/process-memory.js";

const text = (bytes: ArrayBuffer): string => Buffer.from(bytes).toString("base64url");
const bytesOf = (base64: string): Buffer => Buffer.from(base64, "base64url");

/** The library's suite, which notes the shared secret and the keys that it derives from it. */
function library(): { suite: CipherSuite; derived: Uint8Array[] } {
  const [kdf, derived] = [new HkdfSha256(), [] as Uint8Array[]];
  const derive = kdf.extractAndExpand.bind(kdf);
  kdf.extractAndExpand = async (shared, ikm, info, length) => {
    const result = await derive(shared, ikm, info, length);
    if (length === 32)
      derived.push(new Uint8Array(shared as ArrayBuffer).slice(), new Uint8Array(result).slice());
    return result;
  };
  return {
    suite: new CipherSuite({ kem: new DhkemX25519HkdfSha256(), kdf, aead: new Aes256Gcm() }),
    derived,
  };
}

describe("our HPKE implementation, whose secrets can be erased,", () => {
  const seed = createHash("sha256").update("seed").digest();

  it("derives the same keys as the HPKE library, and exchanges messages with that library", async () => {
    const [{ suite }, ours, info] = [library(), await createRecipientKey(seed), randomBytes(40)];
    const pair = await suite.kem.deriveKeyPair(seed);
    expect(ours.publicKey).to.equal(text(await suite.kem.serializePublicKey(pair.publicKey)));
    for (const secret of [0, 1, 66, 2048].map((length) => randomBytes(length))) {
      const { enc, ct } = await suite.seal({ recipientPublicKey: pair.publicKey, info }, secret);
      expect(
        secret.equals(await ours.decrypt({ enc: text(enc), ciphertext: text(ct) }, info)),
      ).to.equal(true);
      const sealed = await encryptTo(ours.publicKey, info, secret);
      const opened = await suite.open(
        { recipientKey: pair, enc: bytesOf(sealed.enc), info },
        bytesOf(sealed.ciphertext),
      );
      expect(secret.equals(new Uint8Array(opened))).to.equal(true);
    }
  });

  it("refuses keys of small order or wrong length, short ciphertexts, and every call after its secrets are erased", async () => {
    const [key, info] = [await createRecipientKey(), new Uint8Array()];
    const sealed = await encryptTo(key.publicKey, info, randomBytes(32));
    for (const bad of [Buffer.alloc(32), Buffer.alloc(31, 9), Buffer.alloc(33, 9)].map((one) =>
      one.toString("base64url"),
    )) {
      await failure(key.decrypt({ ...sealed, enc: bad }, info), "ERR_INVALID_KEY_SHARE");
      expect(await encryptTo(bad, info, randomBytes(32)).catch(() => "refused")).to.equal(
        "refused",
      );
    }
    await failure(key.decrypt({ ...sealed, ciphertext: "AAAA" }, info), "ERR_INVALID_KEY_SHARE");
    expect(await key.decrypt(sealed, info)).to.have.length(32);
    key.erase();
    await failure(key.decrypt(sealed, info), "ERR_INVALID_KEY_SHARE");
  });

  it("leaves neither the private key nor a derived key in the memory of receiver or sender", async () => {
    const { suite, derived } = library();
    const [theirs, ours] = [await suite.kem.deriveKeyPair(seed), await suite.kem.generateKeyPair()];
    const secret = randomBytes(64);
    const { enc, ct } = await suite.seal({ recipientPublicKey: theirs.publicKey }, secret);
    const words = [enc, ct, await suite.kem.serializePublicKey(ours.publicKey)].map(text);
    const program = fileURLToPath(new URL("hpke-process.js", import.meta.url));
    const child = spawn(process.execPath, [program, ...words], {
      stdio: ["pipe", "pipe", "inherit"],
    });
    try {
      const answer = JSON.parse(String((await once(child.stdout, "data"))[0])) as HpkeCiphertext;
      const opened = await suite.open(
        { recipientKey: ours, enc: bytesOf(answer.enc) },
        bytesOf(answer.ciphertext),
      );
      expect(secret.equals(new Uint8Array(opened))).to.equal(true);
      const privateKey = new Uint8Array(await suite.kem.serializePrivateKey(theirs.privateKey));
      expect(findInMemory(child.pid!, { visible: Buffer.from(words[0]!) })).not.to.deep.equal([]);
      // X25519 ignores some bits of a key's first and last byte.
      const secrets = {
        secret,
        privateKey: privateKey.subarray(1, -1),
        ...Object.fromEntries(derived.entries()),
      };
      expect(findInMemory(child.pid!, secrets)).to.deep.equal([]);
    } finally {
      child.kill();
    }
  });
});
