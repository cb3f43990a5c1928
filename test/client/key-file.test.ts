/** @module Private keys as programs write them, and as people save them. */
import { expect } from "chai";
import { createPrivateKey, generateKeyPairSync, type KeyObject } from "node:crypto";
import { parseKeyFile } from "../../src/client/import/key-file.js";
import { expectCode } from "../scheme/support.js";
import { rejection } from "../support/errors.js";
import { Needles, printed } from "../support/needles.js";

const { privateKey } = generateKeyPairSync("rsa", { modulusLength: 1024 });
const { n = "", e = "", d = "", p = "", q = "" } = privateKey.export({ format: "jwk" });
const needles = new Needles(
  Object.entries({ d, p, q }).map(([name, text]) => ({
    name,
    bytes: Buffer.from(text, "base64url"),
  })),
);
const passphrase = Buffer.from("correct horse");

const fields: readonly (readonly [string, string])[] = [
  ["Algorithm", "8 (RSASHA256)"],
  ["Modulus", base64(n)],
  ["PublicExponent", base64(e)],
  ["PrivateExponent", base64(d)],
  ["Prime1", base64(p)],
  ["Prime2", base64(q)],
  ["Created", "20260301120000"],
];
const lines = ["Private-key-format: v1.3", ...fields.map(([name, value]) => `${name}: ${value}`)];
const bind = `${lines.join("\n")}\n`;
const pem = textOf(privateKey, "pkcs8");

function base64(text: string): string {
  return Buffer.from(text, "base64url").toString("base64");
}

function number(text: string): bigint {
  return BigInt(`0x${Buffer.from(text, "base64url").toString("hex")}`);
}

function textOf(key: KeyObject, type: "pkcs1" | "pkcs8"): string {
  return key.export({ type, format: "pem" });
}

function utf16(text: string, isBig = false): Buffer {
  const bytes = Buffer.from(`\uFEFF${text}`, "utf16le");
  return isBig ? bytes.swap16() : bytes;
}

function numbersIn(bytes: Uint8Array | string, secret?: Uint8Array): bigint[] {
  const found = parseKeyFile(Buffer.from(bytes), secret);
  return found?.kind === "rsa" ? [found.p, found.q, found.publicExponent] : [];
}

describe("the import of RSA key files", () => {
  const wanted = [p, q, e].map(number);
  const encrypted = (type: "pkcs1" | "pkcs8"): string =>
    privateKey.export({ type, format: "pem", cipher: "aes-256-cbc", passphrase });
  const der = (type: "pkcs1" | "pkcs8"): Buffer => privateKey.export({ type, format: "der" });
  const indented = pem.replaceAll(/^/gm, "    ");

  const spellings: Record<string, Uint8Array | string> = {
    "BIND's, v1.3": bind,
    "BIND's, v1.2, without times": bind.replace("v1.3", "v1.2").replace(/Created.*\n/, ""),
    "BIND's, its fields in another order": `${lines.toReversed().join("\n")}\n`,
    "BIND's, names in lower case": bind.replaceAll(/^[^:]*/gm, (name) => name.toLowerCase()),
    "BIND's, with CR LF, blanks and no end": `\r\n${lines.map((one) => ` ${one} \t`).join("\r\n\r\n")}`,
    "BIND's, numbers over several lines": bind.replaceAll(/(.{70})(?=\S)/g, "$1\n "),
    "BIND's, after a byte order mark": `\uFEFF${bind}`,
    "BIND's, in UTF-16, as Windows saves it": utf16(bind),
    "BIND's, in the other UTF-16": utf16(bind, true),
    "PEM, PKCS #8": pem,
    "PEM, PKCS #1": textOf(privateKey, "pkcs1"),
    "PEM after other text": `Bag Attributes\n    friendlyName: ksk\nKey Attributes: <No Attributes>\n${pem}`,
    "PEM, indented, as in YAML": `key: |\n${indented}`,
    "PEM in JSON": JSON.stringify({ key: pem }),
    "PEM with CR LF after a byte order mark": `\uFEFF${pem.replaceAll("\n", "\r\n")}`,
    "PEM in UTF-16": utf16(pem),
    "PEM in one line": pem.replaceAll(/(?<![-])\n(?!-)/g, ""),
    "DER, PKCS #8, as tokens wrap keys": der("pkcs8"),
    "DER, PKCS #1": der("pkcs1"),
  };
  for (const [name, bytes] of Object.entries(spellings)) {
    it(`reads ${name}`, () => expect(numbersIn(bytes)).to.deep.equal(wanted));
  }

  it("returns the DNSSEC algorithm if the file names one", () => {
    expect(parseKeyFile(Buffer.from(bind))?.algorithm).to.equal(8);
    const named = bind.replace("8 (RSASHA256)", "NSEC3RSASHA1");
    expect(parseKeyFile(Buffer.from(named))?.algorithm).to.equal(7);
    expect(parseKeyFile(Buffer.from(pem))?.algorithm).to.equal(undefined);
  });

  for (const type of ["pkcs1", "pkcs8"] as const) {
    it(`opens encrypted PEM, ${type}, with its passphrase alone`, () => {
      const text = encrypted(type);
      expect(numbersIn(text, passphrase)).to.deep.equal(wanted);
      expect(numbersIn(text.replaceAll("\n", "\r\n"), passphrase)).to.deep.equal(wanted);
      expect(numbersIn(text)).to.deep.equal([]);
      expectCode(() => numbersIn(text, Buffer.from("wrong")), "ERR_WRONG_PIN");
    });
  }

  it("opens encrypted DER", () => {
    const options = { type: "pkcs8", format: "der", cipher: "aes-256-cbc", passphrase } as const;
    const bytes = privateKey.export(options);
    expect(numbersIn(bytes, passphrase)).to.deep.equal(wanted);
    expect(numbersIn(bytes)).to.deep.equal([]);
    expectCode(() => numbersIn(bytes, Buffer.from("wrong")), "ERR_WRONG_PIN");
  });

  const { privateKey: other } = generateKeyPairSync("ec", { namedCurve: "P-521" });
  const publicPem = createPrivateKey(pem).export({ type: "pkcs1", format: "pem" });
  const wrong: [name: string, bytes: Uint8Array | string, text: string][] = [
    ["an empty file", "", "the file is empty"],
    ["something else", "-- no key --", "expected a BIND K*.private file or PEM"],
    ["random bytes", Buffer.from("3082010a", "hex"), "neither a DER private key nor a text file"],
    [
      "the public half",
      "example.com. IN DNSKEY 257 3 8 AwEAAa==",
      "specify the matching .private file",
    ],
    ["a certificate", publicPem.replaceAll("RSA PRIVATE KEY", "CERTIFICATE"), "only public data"],
    ["two keys", `${pem}${pem}`, "2 private keys"],
    [
      "a key on another curve",
      textOf(other, "pkcs8"),
      "keys of type ec secp521r1 are not supported",
    ],
    [
      "a key of BIND's on another curve",
      bind.replace("8 (RSASHA256)", "16 (ED448)"),
      "of algorithm ED448 are not supported: the token supports RSA, P-256, P-384 and Ed25519",
    ],
    [
      "a label in a token",
      `${bind}Label: pkcs11:object=ksk\n`,
      "a reference to a key in a PKCS#11 token",
    ],
    [
      "OpenSSH's format",
      pem.replaceAll("PRIVATE KEY", "OPENSSH PRIVATE KEY"),
      "its content is not in OpenSSH format",
    ],
    ["a missing number", bind.replace(/Prime2.*\n/, ""), "the field Prime2 is missing"],
    [
      "a number that is none",
      bind.replace("Prime1: ", "Prime1: ?"),
      "the field Prime1 is not valid base64",
    ],
    ["a number of another key", bind.replace(base64(p), base64(q)), "parameters are inconsistent"],
    ["a field twice", `${bind}Prime1: AQ==\n`, "the field Prime1 appears twice"],
    ["a later format", bind.replace("v1.3", "v2.0"), "its format is v2.0"],
    ["damaged PEM", pem.replace("MII", "MIJ"), "not a valid private key"],
  ];
  for (const [name, bytes, text] of wrong) {
    it(`explains why ${name} is refused, without revealing key material`, async () => {
      expect(() => numbersIn(bytes))
        .to.throw(text)
        .with.property("message")
        .that.does.not.match(/[A-Za-z0-9+/=]{30}/);
      const error = await rejection(Promise.resolve(bytes).then(numbersIn), Error);
      expect(needles.find(printed(error))).to.deep.equal([]);
      expect(needles.find(printed(Object.assign(error, { cause: pem })))).to.deep.equal([
        "d",
        "p",
        "q",
      ]);
    });
  }
});
