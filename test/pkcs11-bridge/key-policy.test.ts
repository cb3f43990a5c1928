import { expect } from "chai";
import type { KeyAlgorithm } from "../../src/client/index.js";
import { ckm } from "../../src/pkcs11-bridge/ckr.js";
import { CkrError } from "../../src/pkcs11-bridge/ckr-error.js";
import { policyFor } from "../../src/pkcs11-bridge/key-policy.js";

describe("CKA_ALLOWED_MECHANISMS in a key template", () => {
  const policy = (algorithm: KeyAlgorithm | "decrypting", ...mechanisms: number[]): object => {
    const decrypts = algorithm === "decrypting";
    return policyFor({ algorithm: decrypts ? "rsa" : algorithm, decrypts, mechanisms }, false);
  };
  const sha2 = ["sha224", "sha256", "sha384", "sha512"];

  it("narrows the set of mechanisms that the nodes allow for the key", () => {
    expect(policy("rsa", ckm.SHA256_RSA_PKCS)).to.deep.equal({
      encodings: ["pkcs1v15"],
      hashes: ["sha256"],
    });
    expect(policy("rsa", ckm.RSA_PKCS_PSS)).to.deep.equal({ encodings: ["pss"], hashes: sha2 });
    expect(policy("rsa", ckm.RSA_PKCS, ckm.SHA384_RSA_PKCS_PSS)).to.deep.equal({
      encodings: ["pkcs1v15", "pss"],
      hashes: ["sha384"],
    });
  });

  it("never allows a mechanism that the key's policy would otherwise forbid", () => {
    const listed = [ckm.RSA_X_509, ckm.SHA1_RSA_PKCS, ckm.RSA_PKCS_OAEP, ckm.SHA512_RSA_PKCS];
    expect(policy("rsa", ...listed)).to.deep.equal({ encodings: ["pkcs1v15"], hashes: ["sha512"] });
  });

  for (const [what, request, reason] of [
    ["nothing that the key can do", () => policy("ed25519", ckm.ECDSA), "can use only CKM_EDDSA"],
    ["one padding for decryption", () => policy("decrypting", ckm.RSA_PKCS_OAEP), "cannot tell"],
    [
      "a hash for each padding",
      () => policy("rsa", ckm.SHA256_RSA_PKCS, ckm.SHA512_RSA_PKCS_PSS),
      "one list of hashes",
    ],
  ] as const) {
    it(`is refused if it lists ${what}`, () => {
      expect(request).to.throw(CkrError, reason);
    });
  }
});
