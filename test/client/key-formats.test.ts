/** @module Key files that other programs wrote: each gives its key, or an error that names its format. */
import { createPrivateKey } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { readPassphrases } from "../../src/cli/login.js";
import { parseElement, type Element } from "../../src/client/import/der.js";
import { parseKeyFile } from "../../src/client/import/key-file.js";
import { HsmError, unlessRefused } from "../../src/base/errors.js";
import { mutations, savedVariants, withExtraLine } from "../support/saved-variants.js";
import { isSlow, runsAll } from "../support/slow.js";
import { expectCode } from "../scheme/support.js";

const vectors = new URL("../../../test/vectors/key-files.json", import.meta.url);
const { files } = JSON.parse(readFileSync(vectors, "utf8")) as { files: Record<string, string> };
const passphrase = "correct horse";

function file(name: string): Buffer {
  return Buffer.from(files[name] ?? expect.fail(`no vector ${name}`), "base64");
}

/** The public key in hex. */
function read(bytes: Buffer | string, secret?: string): string | undefined {
  const key = parseKeyFile(Buffer.from(bytes), secret === undefined ? secret : Buffer.from(secret));
  if (key === undefined) return undefined;
  return key.kind === "rsa"
    ? (key.p * key.q).toString(16)
    : Buffer.from(key.publicKey).toString("hex");
}

function jwkOf(kind: string): Record<string, string | undefined> {
  return createPrivateKey(file(`${kind}.pem`)).export({ format: "jwk" }) as Record<string, string>;
}

/** The public key of the vector with this name, according to OpenSSL. */
function expected(name: string): string {
  const { n, x, y } = jwkOf(name.split(".")[0] ?? "");
  return [n, x, y].map((part = "") => Buffer.from(part, "base64url").toString("hex")).join("");
}

function bind(kind: "p256" | "p384" | "ed25519", prefix = Buffer.alloc(0)): string {
  const secret = Buffer.concat([prefix, Buffer.from(jwkOf(kind)["d"] ?? "", "base64url")]);
  return `Private-key-format: v1.3\nAlgorithm: ${{ p256: 13, p384: 14, ed25519: 15 }[kind]}\nPrivateKey: ${secret.toString("base64")}\n`;
}

/** As in RFC 8410, section 10.3. */
function version2(publicKey: string): Buffer {
  const version1 = createPrivateKey(file("ed25519.pem")).export({ type: "pkcs8", format: "der" });
  return Buffer.from(`3051020101${version1.toString("hex", 5)}812100${publicKey}`, "hex");
}

/** The outer levels with indefinite lengths, as NSS and Bouncy Castle write them. */
function asBer({ tag, children, encoded, content }: Element): Buffer {
  const end = Buffer.alloc(2);
  if (tag === 4 && content.length > 200) {
    const pieces = [...content].map((byte) => Buffer.of(4, 1, byte));
    return Buffer.concat([Buffer.of(0x24, 0x80), ...pieces, end]);
  }
  if (children.length === 0) return encoded;
  return Buffer.concat([Buffer.of(tag, 0x80), ...children.map(asBer), end]);
}

describe("the import of key files that other programs wrote", () => {
  const texts: Record<string, string> = {
    "rsa.pem": file("rsa.pem").toString(),
    "ed25519.openssh": file("ed25519.openssh").toString(),
    "ed25519.bind": bind("ed25519"),
    "p256.bind with a leading zero byte": bind("p256", Buffer.of(0)),
    "p384.bind": bind("p384"),
    "p256.jwk": `${JSON.stringify(jwkOf("p256"), undefined, 2)}\n`,
  };
  const others: Record<string, Buffer | string> = {
    "ed25519.pkcs8 version 2": version2(expected("ed25519")),
    "ed25519.bind in JSON": JSON.stringify([{ keytype: "csk", privatekey: bind("ed25519") }]),
    "ed25519.bind with comments": `; ksk\n${bind("ed25519").trimEnd()} ; old\n# moved\n`,
    "p256.bind with a wrapped key": bind("p256").replace(/(PrivateKey: .{20})/, "$1\n  "),
    "p384.bind wrapped at the length of a P-256 key": bind("p384").replace(
      /(PrivateKey: .{44})(.{8})/,
      "$1\n  $2 ",
    ),
    "p384.bind before a remark of one word": `${bind("p384")}retired\n`,
    "p384.jwk": JSON.stringify(jwkOf("p384")),
    "rsa.jwk in a set": JSON.stringify({ keys: [jwkOf("rsa")] }),
    "ed25519.jwk": JSON.stringify(jwkOf("ed25519")),
    "rsa.pem after a line that begins with 0": `0 keys before\n${texts["rsa.pem"]}`,
  };
  const clear = [
    "rsa.openssh",
    "p256.openssh",
    "ed25519.decrypted-openssh",
    "ed25519.putty-openssh",
    "ed25519.gnutls",
    "p256.open-p12",
    "p256.clear-p12",
    "p256.explicit",
    "p256.compressed",
    "p256.no-public",
    "p384.openssh",
    "p384.open-p12",
    "p384.explicit",
    "p384.compressed",
  ];
  for (const name of clear) others[name] = file(name);

  for (const [name, bytes] of Object.entries(others)) {
    it(`reads ${name}`, () => expect(read(bytes)).to.equal(expected(name)));
  }

  for (const [name, text] of Object.entries(texts)) {
    it(`reads ${name}, however it was saved`, () => {
      for (const [how, bytes] of Object.entries(savedVariants(text))) {
        expect(read(bytes), how).to.equal(expected(name));
      }
      const extended = (): unknown => read(withExtraLine(text));
      if (name.endsWith("jwk")) expect(extended).to.throw("has text after its end");
      else expect(extended()).to.equal(expected(name));
    });
  }

  const encrypted = {
    "ed25519.p12": passphrase,
    "rsa.legacy-p12": passphrase,
    "rsa.keytool-p12": passphrase,
    "p256.umlaut-p12": "grüße",
    "p256.legacy-umlaut-p12": "grüße",
    // 600,000 iterations.
    ...(runsAll ? { "p256.gnutls-p12": passphrase } : {}),
  };
  for (const [name, secret] of Object.entries(encrypted)) {
    it(`opens ${name} only with its passphrase`, function () {
      expect(read(file(name), secret)).to.equal(expected(name));
      expect(read(file(name))).to.equal(undefined);
      expectCode(() => read(file(name), "wrong"), "ERR_WRONG_PIN");
    });
  }

  it("opens PKCS #12 in BER", () => {
    const ber = asBer(parseElement(file("ed25519.p12")) ?? expect.fail("not DER"));
    expect(read(ber, passphrase)).to.equal(expected("ed25519"));
  });

  it("reads the passphrase from a passphrase file, however that file was saved", async () => {
    const directory = mkdtempSync(join(tmpdir(), "thsm-passphrase-"));
    const text = `${passphrase}\n`;
    try {
      for (const [how, bytes] of Object.entries({
        ...savedVariants(text),
        "a line": withExtraLine(text),
      })) {
        writeFileSync(join(directory, "secret"), bytes, { mode: 0o600 });
        expect(await readPassphrases(join(directory, "secret"), "", ""), how).to.include(
          passphrase,
        );
      }
    } finally {
      rmSync(directory, { recursive: true });
    }
  });

  const refused = {
    "rsa.jks": /Java keystore \(JKS\).* keytool -importkeystore/,
    "rsa.pvk": /PVK.* openssl rsa .* -inform PVK/,
    "rsa.msblob": /-inform MSBLOB/,
    "ed25519.ppk": /PuTTY.* puttygen/,
    "ed25519.encrypted-openssh": /encrypted OpenSSH key.* ssh-keygen -p -N ''/,
    "rsa.rc2-p12": /PKCS #12, encrypted with a cipher.* openssl pkcs12 -legacy/,
    "rsa.des-pkcs8": /encrypted with a cipher.* openssl pkey -provider legacy/,
    "rsa.des-pem": /encrypted with a cipher.* openssl pkey -provider legacy/,
    "rsa.certificate-p12": /PKCS #12 with only certificates/,
    "three-primes.pem": /more than two primes/,
    "p521.openssh": /ecdsa-sha2-nistp521 are not supported/,
    "ed448.pem": /type ed448 are not supported/,
    "pss.pem": /type rsa-pss are not supported/,
    "p256.certificate": /only public data \(a certificate\)/,
    "rsa.public": /only public data \(a public key\)/,
    "ed25519.openssh.pub": /only public data \(an SSH public key\)/,
  };
  for (const [name, message] of Object.entries(refused)) {
    it(`names the unsupported format when it is given ${name}`, () => {
      expect(() => read(file(name), passphrase))
        .to.throw(HsmError, message)
        .with.property("message")
        .that.does.not.match(/damaged|not a valid/);
    });
  }

  it("refuses an Ed25519 private key whose file has a public key that does not match", () => {
    const jwk = { ...jwkOf("ed25519"), x: Buffer.alloc(32, 1).toString("base64url") };
    expect(() => read(version2("01".repeat(32)))).to.throw("inconsistent");
    expect(() => read(JSON.stringify(jwk))).to.throw(HsmError);
  });

  it("refuses a P-256 private key that is out of range, and reads a private key with a leading zero", () => {
    const sec1 = (number: string): Buffer => {
      const fields = Buffer.from(`0201010400${number}a00a06082a8648ce3d030107`, "hex");
      fields.writeUInt8(number.length / 2, 4);
      return Buffer.concat([Buffer.of(0x30, fields.length), fields]);
    };
    for (const number of ["", "00".repeat(32), "ff".repeat(32), "01".repeat(40)]) {
      const jwk = { ...jwkOf("p256"), d: Buffer.from(number, "hex").toString("base64url") };
      expect(() => read(sec1(number)), number).to.throw(HsmError);
      expect(() => read(JSON.stringify(jwk)), number).to.throw(HsmError);
    }
    const number = Buffer.from(jwkOf("p256")["d"] ?? "", "base64url").toString("hex");
    expect(read(sec1(`00${number}`))).to.equal(expected("p256"));
  });

  it("refuses 1 MiB of anything in linear time", () => {
    const start = "Private-key-format: v1.3\nPrivateKey: ";
    const units = [
      "\n",
      "-",
      " ",
      "-----BEGIN PRIVATE KEY-----\n",
      "-----BEGIN A",
      "[",
      "0\u0080",
      "AAAA\n",
    ];
    for (const unit of units) {
      const filler = Buffer.alloc(1 << 20, unit, "latin1");
      expect(() => read(filler), unit).to.throw(HsmError);
      expect(() => read(Buffer.concat([Buffer.from(start), filler])), unit).to.throw(HsmError);
    }
  });

  it("either refuses a damaged file with an error code, or still reads the original key", () => {
    const samples: Record<string, Buffer> = {
      "ed25519.version 2": version2(expected("ed25519")),
      "p256.jwk": Buffer.from(JSON.stringify(jwkOf("p256"))),
      "p256.clear-p12": file("p256.clear-p12"),
      "ed25519.openssh": file("ed25519.openssh"),
      "rsa.openssh": file("rsa.openssh"),
      "rsa.pem": file("rsa.pem"),
      ...(runsAll ? { "ed25519.p12": file("ed25519.p12") } : {}),
    };
    for (const [name, sample] of Object.entries(samples)) {
      const right = [expected(name), undefined];
      for (const bytes of mutations(sample, isSlow ? 2000 : 60)) {
        expect(
          unlessRefused(() => read(bytes, passphrase)),
          bytes.toString("base64"),
        ).to.be.oneOf(right);
      }
    }
    // This format has no checksum, so damage can give another key.
    for (const bytes of mutations(Buffer.from(bind("p256")), isSlow ? 2000 : 60)) {
      unlessRefused(() => read(bytes));
    }
  }).timeout(600_000);
});
