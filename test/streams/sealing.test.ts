/** @module Sealing replaces the HKDF of the HPKE library. Earlier releases use the library as it is. */
import { randomBytes } from "node:crypto";
import { Aes256Gcm, CipherSuite, DhkemX25519HkdfSha256, HkdfSha256 } from "@hpke/core";
import { expect } from "chai";
import { createSealingKey, sealTo } from "../../src/streams/sealing.js";
import { fromBase64url, toBase64url } from "../../src/util/encoding.js";

describe("a sealed secret", () => {
  const kem = new DhkemX25519HkdfSha256();
  const library = new CipherSuite({ kem, kdf: new HkdfSha256(), aead: new Aes256Gcm() });
  const [seed, secret] = [randomBytes(32), randomBytes(100)];

  for (const length of [0, 200, 2000]) {
    const info = randomBytes(length);

    it(`opens with the unchanged library, with ${length} bytes of info`, async () => {
      const { enc, ciphertext } = await sealTo(
        (await createSealingKey(seed)).publicKey,
        info,
        secret,
      );
      const recipientKey = await kem.deriveKeyPair(seed);
      const parameters = { recipientKey, enc: fromBase64url(enc, "enc"), info };
      const plain = await library.open(parameters, fromBase64url(ciphertext, "ciphertext"));
      expect(Buffer.from(plain)).to.deep.equal(secret);
    });

    it(`may come from the unchanged library, with ${length} bytes of info`, async () => {
      const recipientPublicKey = (await kem.deriveKeyPair(seed)).publicKey;
      const { enc, ct } = await library.seal({ recipientPublicKey, info }, secret);
      const sealed = {
        enc: toBase64url(Buffer.from(enc)),
        ciphertext: toBase64url(Buffer.from(ct)),
      };
      const plain = await (await createSealingKey(seed)).openSealed(sealed, info);
      expect(Buffer.from(plain)).to.deep.equal(secret);
    });
  }
});
