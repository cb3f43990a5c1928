/** @module The output of `thsm key list`, on a terminal and for scripts. */
import { expect } from "chai";
import { keyLines, keyTable } from "../../src/admin/key/views/list.js";
import { defaultPolicyOf, type KeyInfo, type KeyPolicy } from "../../src/client/index.js";

/** The first key of RFC 8080, section 6.1. Its tag as a KSK is 3613. */
const ed25519: KeyInfo = {
  keyId: "a".repeat(32),
  token: "dns",
  label: "csk",
  id: Uint8Array.of(1),
  algorithm: "ed25519",
  modulusBits: 0,
  modulus: new Uint8Array(),
  publicExponent: new Uint8Array(),
  point: Buffer.from("l02Woi0iS8Aa25FQkUd9RMzZHJpBoRQwAQEX1SxZJA4=", "base64"),
  threshold: 2,
  mayBeStolen: 1,
  parties: ["n1", "n2", "n3"],
  lacking: [],
  epoch: 0,
  dealtAt: "2026-03-01T12:00:00.000Z",
  older: [],
  exposures: [],
  policy: defaultPolicyOf("ed25519"),
  state: "active",
  createdAt: "2026-03-01T12:00:00.000Z",
};

/** The key of RFC 5702, section 6.1. Its tag as a ZSK with algorithm 8 is 9033. */
function rsa(policy: Partial<KeyPolicy> = {}): KeyInfo {
  const { point: _, ...rest } = ed25519;
  const data = Buffer.from(
    "AwEAAcFcGsaxxdgiuuGmCkVImy4h99CqT7jwY3pexPGcnUFtR2Fh36BponcwtkZ4cAgtvd4Qs8PkxUdp6p/DlUmObdk=",
    "base64",
  );
  return {
    ...rest,
    keyId: "b".repeat(32),
    label: "zsk",
    exposures: [
      { kind: "dealt", client: "c1", time: rest.createdAt, isCertain: true },
      { kind: "redealt", client: "c1", time: rest.createdAt, isCertain: false },
      { kind: "restored", client: "c2", time: rest.createdAt, isCertain: false },
    ],
    algorithm: "rsa",
    modulusBits: 512,
    publicExponent: data.subarray(1, 4),
    modulus: data.subarray(4),
    policy: { ...defaultPolicyOf("rsa"), ...policy },
  };
}

describe("thsm key list", () => {
  const dnssecCells = (key: KeyInfo): string[] => keyTable([key])[1]?.split(/ +/).slice(4, 7) ?? [];

  it("has a header, aligned columns and both key tags on a terminal", () => {
    expect(keyTable([ed25519, { ...rsa(), lacking: ["n3"] }]).slice(0, 3)).to.deep.equal([
      "ID                                TOKEN  TYPE     NODES   DNSSEC  KSK TAG  ZSK TAG  CREATED     EXPOSED TO  LABEL",
      "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa  dns    ed25519  2-of-3  15      3613     3612     2026-03-01  -           csk",
      "bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb  dns    rsa512   2-of-3  8       9034     9033     2026-03-01  c1,c2?      zsk (without a share: n3)",
    ]);
  });

  it("states the algorithm that it assumes for an RSA key", () => {
    expect(dnssecCells(rsa({ hashes: ["sha512"] }))).to.deep.equal(["10", "9036", "9035"]);
    expect(keyTable([rsa()]).at(-1)).to.include("assume the algorithm in the DNSSEC column");
    expect(keyTable([ed25519])).to.have.lengthOf(2);
  });

  it("shows no tag for a key that cannot sign a zone with that algorithm", () => {
    for (const policy of [{ encodings: ["decrypt"] }, { hashes: ["sha1"] }] as const) {
      expect(dnssecCells(rsa(policy))).to.deep.equal(["-", "-", "-"]);
      expect(keyTable([rsa(policy)])).to.have.lengthOf(2);
    }
  });

  it("prints the same columns as earlier releases, without a header, for scripts", () => {
    expect(keyLines([ed25519, rsa()])).to.deep.equal([
      `${"a".repeat(32)}  dns  ed25519  2-of-3  2026-03-01T12:00:00.000Z  csk`,
      `${"b".repeat(32)}  dns  rsa512  2-of-3  2026-03-01T12:00:00.000Z  zsk`,
    ]);
  });

  it("escapes control characters in a label", () => {
    const keys = [{ ...ed25519, label: "a\n\u001B[2J" }];
    for (const lines of [keyTable(keys), keyLines(keys)]) {
      expect(lines.at(-1)).to.include(String.raw`a\u{a}\u{1b}[2J`);
    }
  });
});
