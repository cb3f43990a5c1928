import { expect } from "chai";
import * as fc from "fast-check";
import { rrsigOf, zoneKeyOf, zoneRecords, type ZoneRecord } from "../../src/dns/master-file.js";
import { parseQuestion, parseQuestions } from "../../src/audit/questions/question.js";
import { HsmError } from "../../src/base/errors.js";

async function parsed(text: string): Promise<ZoneRecord[]> {
  const records: ZoneRecord[] = [];
  for await (const record of zoneRecords(text.split("\n"))) records.push(record);
  return records;
}

const signature = Buffer.alloc(128, 0xa5).toString("base64");

describe("a DNS zone file", () => {
  it("is read as BIND writes it: names left out, entries over several lines", async () => {
    const records = await parsed(`; File written on Sun Nov 22
$ORIGIN example.org.
$TTL 300
@\t3600 IN SOA ns host (
\t\t\t\t2026 ; serial
\t\t\t\t7200 ) ; the rest is left out
\t\t\t3600\tRRSIG\tSOA 8 2 3600 (
\t\t\t\t\t20260401000000 20260301000000 12345 example.org.
\t\t\t\t\t${signature.slice(0, 60)}
\t\t\t\t\t${signature.slice(60)} )
www\t\t\tIN 300 A\t192.0.2.1
`);
    expect(records.map(({ owner, type, line }) => [owner, type, line])).to.deep.equal([
      ["example.org.", "SOA", 4],
      ["example.org.", "RRSIG", 7],
      ["www.example.org.", "A", 11],
    ]);
    const [, record] = records;
    if (record === undefined) throw new RangeError("no RRSIG");
    expect(rrsigOf(record)).to.deep.include({
      covered: "SOA",
      algorithm: 8,
      keyTag: 12345,
      signer: "example.org.",
      signature: Buffer.from(signature, "base64").toString("base64url"),
    });
  });

  it("is read as ldns and Knot write it: absolute names, comments behind", async () => {
    const records = await parsed(
      `EXAMPLE.org.\t300\tIN\tTXT\t"a ; b" "c \\" (d"\nexample.org. 300 RRSIG TXT 8 2 300 20260401000000 20260301000000 1 example.org. ${signature} ;{id = 1}\n\\@.x\\.y.org. NS a.`,
    );
    expect(records.map(({ owner }) => owner)).to.deep.equal([
      "example.org.",
      "example.org.",
      "\\@.x\\.y.org.",
    ]);
    expect(records[0]?.data).to.deep.equal(["a ; b", 'c \\" (d']);
  });

  it("gives the same RRSIG in every notation that DNS tools use", async () => {
    const time = "1790000000 1760000000";
    const wire = Buffer.concat([
      Buffer.from("000108030000012c6ab13b8068e7780004d2", "hex"),
      Buffer.from("\u0001z\u0007eXample\u0000"),
      Buffer.from(signature, "base64"),
    ]);
    const bytes = wire.toString("hex").replaceAll(/(.{50})/g, "$1 ");
    const written = [
      `a.z.example. 300 IN RRSIG A 8 3 300 ${time} 1234 z.example. ${signature}`,
      `A.Z.Example. IN 300 rrsig a RSASHA256 3 300 20260921141320 20251009085320 1234 Z.example. ${signature}`,
      `\\097.z.example. TYPE46 TYPE1 8 3 300 ${time} 1234 \\122.example. ${signature}`,
      `(a.z.example. RRSIG (A 8 3 300 ${time} 1234 z.example. ${signature}))`,
      `"a" RRSIG A 8 3 300 ${time} 1234 @ ${signature}`,
      `a.z.example. CLASS1 TYPE46 \\# ${wire.length} ( ${bytes} )`,
    ];
    for (const text of written) {
      const [record] = await parsed(`$ORIGIN z.example.\n$DATE 20260301000000\n${text}\r`);
      if (record === undefined) throw new RangeError(text);
      expect(rrsigOf(record), text).to.deep.equal({
        line: 3,
        owner: "a.z.example.",
        covered: "A",
        algorithm: 8,
        keyTag: 1234,
        signer: "z.example.",
        inception: "20251009085320",
        expiration: "20260921141320",
        signature: Buffer.from(signature, "base64").toString("base64url"),
      });
    }
  });

  it("gives the same DNSKEY in every notation", async () => {
    const key = `AwEAAcFcGsaxxdgiuuGmCkVImy4h99CqT7jwY3pexPGcnUFtR2Fh36BponcwtkZ4cAgtvd4Qs8PkxUdp6p/DlUmObdk=`;
    const wire = Buffer.concat([Buffer.of(1, 0, 3, 8), Buffer.from(key, "base64")]);
    for (const data of [
      `256 3 8 ${key}`,
      `256 3 rsasha256 ${key}`,
      `ZONE DNSSEC RSASHA256 ${key}`,
      `\\# ${wire.length} ${wire.toString("hex").toUpperCase()}`,
    ]) {
      const [record] = await parsed(`example.net. DNSKEY ${data}`);
      if (record === undefined) throw new RangeError(data);
      expect(zoneKeyOf(record), data).to.include({ keyTag: 9033, flags: 256, algorithm: 8 });
    }
  });

  it("has keys of ECDSAP256SHA256 and ED25519, as in RFC 6605 and RFC 8080", async () => {
    const p256 =
      "GojIhhXUN/u4v54ZQqGSnyhWJwaubCvTmeexv7bR6edbkrSqQpF64cYbcB7wNcP+e+MAnLr+Wi9xMWyQLc8NAA==";
    const ed25519 = "l02Woi0iS8Aa25FQkUd9RMzZHJpBoRQwAQEX1SxZJA4=";
    for (const [algorithm, keyTag, key] of [
      [13, 55_648, p256],
      [15, 3613, ed25519],
    ] as const) {
      const [record, cut] = await parsed(
        `a. DNSKEY 257 3 ${algorithm} ${key}\na. DNSKEY 257 3 ${algorithm} ${key.slice(4)}`,
      );
      if (record === undefined || cut === undefined) throw new RangeError("no DNSKEY");
      const publicKey = Buffer.from(key, "base64").toString("base64url");
      expect(zoneKeyOf(record)).to.include({ algorithm, keyTag, publicKey });
      expect(() => zoneKeyOf(cut)).to.throw(HsmError, /line 2 .* is not \d\d bytes long/);
    }
  });

  it("is parsed correctly with an escaped line feed in quotes, and with escaped characters in owner names", async () => {
    const records = await parsed(
      'a TXT "one\\\ntwo" ; end\na\\.b A 1\na.b A 1\n\\A. A 1\n\\200 A 1',
    );
    expect(records.map(({ owner, line }) => [owner, line])).to.deep.equal([
      ["a.", 1],
      ["a\\.b.", 3],
      ["a.b.", 4],
      ["a.", 5],
      ["\\200.", 6],
    ]);
  });

  it("gives a DNSKEY the key tag of the RFC's example", async () => {
    // RFC 5702, section 6.1.
    const [record] = await parsed(`example.net. 3600 IN DNSKEY (256 3 8 AwEAAcFcGsaxxdgiuuGmCkVI
      my4h99CqT7jwY3pexPGcnUFtR2Fh36BponcwtkZ4cAgtvd4Qs8P
      kxUdp6p/DlUmObdk= );{id = 9033 (zsk), size = 512b}`);
    if (record === undefined) throw new RangeError("no DNSKEY");
    expect(zoneKeyOf(record)).to.include({ keyTag: 9033, flags: 256, owner: "example.net." });
  });

  it("is refused with the line number if it is malformed", async () => {
    const wrong: [text: string, line: string][] = [
      ["a. IN A (\n1", "line 1"],
      ["a. IN A 1 )", "line 1"],
      ["\n\n a 1", "line 3"],
      ['a. TXT "never closed', "line 1"],
      ["$INCLUDE /etc/passwd", "line 1"],
      ["a. 300 IN", "line 1"],
      [`a. TXT (\n${"x".repeat(1 << 20)}\n`, "line 1"],
    ];
    for (const [text, line] of wrong) {
      const error: unknown = await parsed(text).catch((cause: unknown) => cause);
      expect(error, text.slice(0, 40)).to.be.instanceOf(HsmError);
      expect(String(error)).to.contain(line);
    }
  });

  it("means the same however it is laid out", async () => {
    const token = fc.stringMatching(/^[a-zA-Z0-9+/=.-]{1,20}$/);
    const space = fc.constantFrom(" ", "\t", " \t ", " (\n ", ' ; comment ) ( "\n\t');
    const record = fc.record({
      owner: fc.stringMatching(/^[a-z0-9_-]{1,12}(\.[a-z0-9-]{1,8})?$/),
      type: fc.constantFrom("A", "RRSIG", "TYPE65534", "DNSKEY"),
      data: fc.array(token, { minLength: 1, maxLength: 6 }),
      spaces: fc.array(space, { minLength: 6, maxLength: 6 }),
      ttl: fc.constantFrom("", " 300", " IN", " 1h IN", " CLASS1 60"),
    });
    await fc.assert(
      fc.property(fc.array(record, { maxLength: 5 }), async (all) => {
        const text = all.map(({ owner, type, ttl, data, spaces }) => {
          // A comment can only end a line inside of parentheses.
          const tokens = data.map((one, index) => `${one}${spaces[index]?.replace("(", "")}`);
          return `${owner}${ttl} ${type} (${tokens.join("")})\n`;
        });
        const records = await parsed(`$ORIGIN z.\n${text.join("")}`);
        expect(records.map(({ owner, type, data }) => ({ owner, type, data }))).to.deep.equal(
          all.map(({ owner, type, data }) => ({ owner: `${owner}.z.`, type, data })),
        );
      }),
    );
  });

  it("fails with only one kind of error on arbitrary bytes", async () => {
    const piece = fc.constantFrom(
      "(",
      ")",
      '"',
      "\\",
      ";",
      "\n",
      " ",
      "$ORIGIN",
      "@",
      "RRSIG",
      "DNSKEY",
      "8",
      "a.",
      "\u0000",
      "é",
    );
    await fc.assert(
      fc.property(fc.array(fc.oneof(piece, fc.string()), { maxLength: 40 }), async (parts) => {
        try {
          for (const record of await parsed(parts.join(""))) {
            if (record.type === "RRSIG") rrsigOf(record);
            if (record.type === "DNSKEY") zoneKeyOf(record);
          }
        } catch (error) {
          expect(error).to.be.instanceOf(HsmError);
        }
      }),
      { numRuns: 2000 },
    );
  });
});

describe("the argument that tells the audit which signature to look up", () => {
  const inBase64url = Buffer.from(signature, "base64").toString("base64url");
  const rdata = `RRSIG A 8 2 300 20260401000000 20260301000000 1 z. ${signature}`;

  it("may be a request id, a signature, or an RRSIG record in any layout", async () => {
    const rid = "vD1mR1mPZ7Yt8Jq0K3xw5A";
    expect(await parseQuestion(` ${rid}\n`)).to.deep.equal({ rid });
    for (const text of [signature, inBase64url, signature.replaceAll(/(.{64})/g, "$1\n")]) {
      expect(await parseQuestion(text)).to.deep.equal({ signature: inBase64url });
    }
    for (const text of [
      rdata,
      `www.z. 300 IN ${rdata}`,
      `www.z. ${rdata.replace("z. ", "z. (\n ")})`,
    ]) {
      expect(await parseQuestion(text)).to.deep.include({ signature: inBase64url });
    }
  });

  it("may contain several RRSIG records, and each is looked up", async () => {
    const other = Buffer.alloc(128, 0x11).toString("base64");
    const records = (one: string, two: string): string[] => [
      `www.z. 300 IN A 192.0.2.1\nwww.z. 300 IN ${one}\nwww.z. 300 IN ${two}`,
      `${one}\n${two}`,
      // As dig +short has them.
      `192.0.2.1\n${one.slice(6)}\n${two.slice(6)}`.replace("192.0.2.1\n", ""),
    ];
    for (const text of records(rdata, rdata.replace(signature, other))) {
      const questions = await parseQuestions(text);
      const signatures = questions.map((one) => ("signature" in one ? one.signature : one.rid));
      expect(signatures, text).to.deep.equal([
        inBase64url,
        Buffer.from(other, "base64").toString("base64url"),
      ]);
    }
  });

  it("is refused if it is not a request id, a signature or an RRSIG record", async () => {
    for (const text of [
      "",
      "short",
      "www.example.org",
      "RRSIG",
      "; RRSIG A",
      "RRSIG A 8 2 x",
      "()",
    ]) {
      const error: unknown = await parseQuestion(text).catch((cause: unknown) => cause);
      expect(error, text).to.include({ code: "ERR_INVALID_ARGUMENT" });
    }
  });
});
