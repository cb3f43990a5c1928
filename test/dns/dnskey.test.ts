/** @module DS records as the RFCs that made the algorithms have them. */
import { expect } from "chai";
import { possibleDnskeys, dsOf } from "../../src/dns/dnskey.js";
import { wireOf } from "../../src/dns/names.js";

/** RFC 8080 and RFC 6605, section 6.1: zone, algorithm, DNSKEY, tag, DS. */
const published = [
  [
    "example.com.",
    15,
    "l02Woi0iS8Aa25FQkUd9RMzZHJpBoRQwAQEX1SxZJA4=",
    3613,
    "3aa5ab37efce57f737fc1627013fee07bdf241bd10f3b1964ab55c78e79a304b",
  ],
  [
    "example.net.",
    13,
    "GojIhhXUN/u4v54ZQqGSnyhWJwaubCvTmeexv7bR6edbkrSqQpF64cYbcB7wNcP+e+MAnLr+Wi9xMWyQLc8NAA==",
    55648,
    "b4c8c1fe2e7477127b27115656ad6256f424625bf5c1e2770ce6d6e37df61d17",
  ],
] as const;

describe("a DNSKEY's DS record", () => {
  it("matches the examples in the RFCs", () => {
    for (const [zone, algorithm, text, tag, digest] of published) {
      const dnskey = { flags: 257, algorithm, key: Buffer.from(text, "base64") };
      const expected = `${zone} DS ${tag} ${algorithm} 2 ${digest.toUpperCase()}`;
      expect(dsOf(zone.toUpperCase().slice(0, -1), dnskey)).to.equal(expected);
    }
  });

  it("is computed from the owner name's wire format, however the name is written", () => {
    expect(wireOf("De").toString("hex")).to.equal("02646500");
    expect(wireOf(".").toString("hex")).to.equal("00");
    expect(wireOf("a\\.b.\\200c.")).to.deep.equal(
      Buffer.from("\u0003a.b\u0002\u00c8c\0", "latin1"),
    );
  });
});

describe("the list of DNSKEY records that a key could appear as", () => {
  it("includes each RSA algorithm that the key's policy can sign with", () => {
    const algorithmsOf = (algorithm: number, encoding: string, ...hashes: string[]): number[] =>
      possibleDnskeys(
        { flags: 257, algorithm, key: Uint8Array.of(1) },
        { encodings: [encoding], hashes },
      ).map((one) => one.algorithm);
    expect(algorithmsOf(8, "pkcs1v15", "sha256", "sha384")).to.deep.equal([8]);
    expect(algorithmsOf(8, "pkcs1v15", "sha1")).to.deep.equal([7, 5]);
    expect(algorithmsOf(8, "raw", "sha256")).to.deep.equal([8, 10, 7, 5]);
    expect(algorithmsOf(8, "pss", "sha256")).to.deep.equal([]);
    expect(algorithmsOf(13, "ecdsa", "sha256")).to.deep.equal([13]);
  });
});
