import { expect } from "chai";
import {
  cdsDataOf,
  findCoveringBundle,
  deletionData,
  signedDataOf,
} from "../../../src/keys/ceremony/bundle.js";
import { formatStatement, parseStatement } from "../../../src/keys/ceremony/statement-text.js";
import {
  statementKeyOf,
  type Bundle,
  type SignStatement,
} from "../../../src/keys/ceremony/statement.js";
import { rrsetFault } from "../../../src/dns/signed-data.js";
import { HsmError, unlessRefused } from "../../../src/base/errors.js";
import { sshSignerOf } from "../../support/ssh-signer.js";

const zone = "example.com.";
const rdata = (flags: number, fill: string): Buffer =>
  Buffer.concat([Buffer.of(1, flags & 1, 3, 15), Buffer.alloc(32, fill)]);
const lineOf = (data: Buffer) =>
  statementKeyOf(zone, { flags: data.readUInt16BE(), algorithm: 15, key: data.subarray(4) });
const [ksk, zsk] = [rdata(257, "k"), rdata(256, "abcd")];
const bundle: Bundle = {
  inception: 1_800_000_000,
  expiration: 1_801_000_000,
  ttl: 3600,
  keys: [lineOf(ksk).tag, lineOf(zsk).tag],
  cds: [lineOf(ksk).tag],
};
const statement: SignStatement = {
  action: "sign",
  cluster: "c",
  zone,
  keyId: "a".repeat(32),
  key: lineOf(ksk),
  guard: "b".repeat(64),
  nonce: "c".repeat(32),
  dnskeys: [ksk, zsk].map(lineOf),
  bundles: [bundle],
};
const signText = formatStatement(statement);
const [a, b] = [sshSignerOf("a"), sshSignerOf("b")];
const guardText = `${signText.slice(0, signText.indexOf("dnskey")).replace("action sign", "action guard")}authority approvers
born open dealers c1,c2
max-validity 100 look-ahead 200 delay 50
quorum 2
approver a ${a.key}
approver b ${b.key}
threshold 2 tolerates 1
node n1 ${"1".repeat(32)}
node n2 ${"2".repeat(32)}
backup 2 ${"3".repeat(32)},${"4".repeat(32)}
move lost n3
`;

describe("a statement for approvers", () => {
  it("has one canonical text, so any changed character is refused or changes the meaning", () => {
    for (const text of [signText, guardText]) {
      const parsed = parseStatement(text);
      expect(formatStatement(parsed)).to.equal(text);
      for (let at = 0; at <= text.length; at++) {
        const [head, tail] = [text.slice(0, at), text.slice(at)];
        for (const control of ["\r", "\u001b", "\n", " "])
          expect(() => parseStatement(head + control + tail)).to.throw(HsmError);
        for (const changed of [`${head}0${tail}`, head + tail.slice(1)].filter(
          (one) => one !== text,
        )) {
          expect(unlessRefused(() => parseStatement(changed))).not.to.deep.equal(parsed);
        }
      }
    }
  }).timeout(60_000);

  for (const [text, from, to, reason] of [
    [signText, "example.com.", "Example.com.", "expected a zone"],
    [signText, "example.com.", "example..com.", "expected a zone"],
    [signText, "example.com.", `${"a".repeat(64)}.`, "expected a zone"],
    [signText, "flags 256", "flags 384", "flags 384"],
    [signText, "256 algorithm 15", "256 algorithm 3", "algorithm 3"],
    [signText, /algorithm 15/g, "algorithm 7", "algorithm 7"],
    [signText, / 2027-01-26/, " 2106-01-26", "2106"],
    [signText, / 2027-01-26/, " 2027-02-30", "canonical"],
    [signText, / 2027-01-26/, " 2027-13-01", "must expire"],
    [signText, /keys \S+/, `keys ${lineOf(zsk).tag}`, "lacks the signing key"],
    [signText, "keys ", "keys 1,", "no dnskey line"],
    [signText, /cds \d+/, `cds ${lineOf(zsk).tag}`, "not a listed KSK"],
    [signText, /dnskey .*\n/, "$&$&", "same tag"],
    [signText, /bundle .*\n/, "$&$&", "same inception"],
    [guardText, "quorum 2", "quorum 0", "quorum"],
    [guardText, "quorum 2", "quorum 3", "quorum"],
    [guardText, b.key, a.key, "same key"],
    [guardText, "approver b", "approver a", "same name"],
    [guardText, "approver a", "approver c", "out of order"],
    [guardText, "ssh-ed25519", "ssh-rsa", "the key of a"],
    [guardText, "delay 50", "delay 1209601", "14 days"],
    [guardText, "look-ahead 200", "look-ahead 99", "look-ahead"],
    [guardText, "lost n3", "lost n2", "twice"],
  ] as const) {
    it(`is refused if its text is edited to contain ${to.slice(0, 11).trim()}: ${reason}`, () => {
      expect(() => parseStatement(text.replace(from, to))).to.throw(HsmError, reason);
    });
  }

  const covers = (type: number, records: Buffer[], cds = bundle.cds): boolean =>
    findCoveringBundle(
      { ...statement, bundles: [{ ...bundle, cds }] },
      signedDataOf(statement, bundle, type, records),
    ) !== undefined;

  it("covers its RRsets, and no data with a bit changed, or with a byte missing or added", () => {
    for (const [type, ...records] of [
      [48, ksk, zsk],
      [59, cdsDataOf(statement.key)],
      [60, ksk],
    ] as const) {
      const data = signedDataOf(statement, bundle, type, records);
      expect(rrsetFault(data, zone)).to.equal(undefined);
      expect(findCoveringBundle(statement, data)).to.equal(bundle);
      const flipped = (at: number): Buffer[] =>
        [1, 2, 4, 8, 16, 32, 64, 128].map((bit) => Buffer.from(data.with(at, data[at]! ^ bit)));
      const others = [...data.keys()].flatMap((at) => flipped(at).concat(data.subarray(0, at)));
      others.push(Buffer.concat([data, Buffer.of(0)]));
      expect(others.filter((one) => findCoveringBundle(statement, one))).to.deep.equal([]);
    }
  });

  it("does not allow signing an RRset with an added, missing or repeated key, or with another key of the same tag", () => {
    const twin = rdata(256, "cdab");
    expect(lineOf(twin).tag).to.equal(lineOf(zsk).tag);
    for (const records of [
      [],
      [ksk],
      [ksk, twin],
      [ksk, zsk, twin],
      [ksk, zsk, zsk],
      [ksk, zsk, rdata(257, "z")],
    ]) {
      expect(covers(48, records)).to.equal(false);
    }
    expect([
      covers(60, [ksk, zsk]),
      covers(43, [cdsDataOf(statement.key)]),
      covers(60, [], []),
    ]).not.to.include(true);
  });

  it("allows signing the CDS and CDNSKEY records that delete the DS only if it states that deletion", () => {
    for (const [type, data] of deletionData) {
      expect([
        covers(type, [data]),
        covers(type, [data], []),
        covers(type, [data], "delete"),
      ]).to.deep.equal([false, false, true]);
    }
    expect(covers(60, [ksk], "delete")).to.equal(false);
  });
});
