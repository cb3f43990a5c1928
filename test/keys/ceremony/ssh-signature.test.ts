import { expect } from "chai";
import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { sshKeyMaterial, sshSigner } from "../../../src/keys/ceremony/ssh-signature.js";
import { HsmError } from "../../../src/base/errors.js";
import { armoured, sshKeyTypes, sshSignerOf, sshStrings } from "../../support/ssh-signer.js";
import { needs, installed } from "../../support/needs.js";

const [text, space] = ["thsm statement 1\n", "thsm-approve"];

describe("SSH signatures", () => {
  for (const type of sshKeyTypes) {
    const { key, sign } = sshSignerOf("a", type);

    it(`of type ${type} are valid only for the signed text and namespace`, () => {
      expect(sshSigner(text, sign(text), space)).to.equal(key);
      expect(() => sshSigner(`${text} `, sign(text), space)).to.throw("does not match");
      expect(() => sshSigner(text, sign(text), "thsm-veto")).to.throw("namespace");
    });

    it(`of ${type} are refused with any byte changed, missing or added`, () => {
      const bytes = Buffer.from(sign(text).replace(/-----.*/g, ""), "base64");
      const damaged = [...bytes.keys()].flatMap((at) => [
        bytes.subarray(0, at),
        Buffer.from(bytes.with(at, bytes[at]! ^ 4)),
      ]);
      for (const one of [...damaged, Buffer.concat([bytes, Buffer.of(0)])]) {
        expect(() => sshSigner(text, armoured(one), space)).to.throw(HsmError);
      }
    });
  }

  it("of a FIDO2 token are accepted only if the token was touched", () => {
    for (const type of sshKeyTypes.slice(2)) {
      expect(() => sshSigner(text, sshSignerOf("a", type).sign(text, space, 4), space)).to.throw(
        "not touched",
      );
    }
  });

  it("from a browser are named as unsupported", () => {
    const blob = Buffer.from(sshSignerOf("a", sshKeyTypes[3]).key.split(" ")[1]!, "base64");
    const signature = sshStrings(`webauthn-${sshKeyTypes[3]}`);
    const fields = sshStrings(blob, space, "", "sha512", signature);
    const bytes = Buffer.concat([Buffer.from("SSHSIG"), Buffer.of(0, 0, 0, 1), fields]);
    expect(() => sshSigner(text, armoured(bytes), space)).to.throw(/webauthn.* not supported/);
  });

  it("recognise one key in its plain and FIDO2 forms", () => {
    const { key } = sshSignerOf("a");
    const point = Buffer.from(key.split(" ")[1]!, "base64").subarray(-32);
    const asToken = sshStrings(sshKeyTypes[2], point, "ssh:").toString("base64");
    expect(sshKeyMaterial(`${sshKeyTypes[2]} ${asToken}`))
      .to.be.a("string")
      .that.equals(sshKeyMaterial(key));
    expect(sshKeyMaterial(`ssh-ed25519 ${asToken}`)).to.equal(undefined);
  });

  needs(installed("ssh-keygen")).describe("and ssh-keygen", () => {
    let cwd: string;
    const keygen = (...words: string[]): string =>
      execFileSync("ssh-keygen", ["-q", ...words], { cwd, input: text, encoding: "utf8" });
    before(() => {
      cwd = mkdtempSync(join(tmpdir(), "thsm-ssh-"));
    });
    after(() => rmSync(cwd, { recursive: true }));

    it("agree: our verifier accepts the signatures of ssh-keygen", () => {
      for (const type of ["ed25519", "ecdsa"]) {
        execFileSync("ssh-keygen", ["-t", type, "-N", "", "-C", "", "-f", type], { cwd });
        const signature = keygen("-Y", "sign", "-n", space, "-f", type);
        expect(sshSigner(text, signature, space)).to.equal(
          readFileSync(join(cwd, `${type}.pub`), "utf8").trim(),
        );
      }
    });

    it("agree: ssh-keygen accepts the signatures that these tests make, including those of FIDO2 tokens", () => {
      for (const type of sshKeyTypes) {
        const { key, sign } = sshSignerOf("a", type);
        writeFileSync(join(cwd, "allowed"), `a ${key}\n`);
        writeFileSync(join(cwd, "sig"), sign(text));
        expect(() =>
          keygen("-Y", "verify", "-n", space, "-f", "allowed", "-I", "a", "-s", "sig"),
        ).not.to.throw();
      }
    });
  });
});
