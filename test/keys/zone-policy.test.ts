/** @module Keys that sign record sets of one zone only: what is one, and what everybody else may have tried to get signed. */
import { expect } from "chai";
import { rrsetFault } from "../../src/dns/signed-data.js";
import { policyFault } from "../../src/keys/policy.js";
import { Chance } from "../support/random.js";
import { replacements } from "../support/replace.js";
import { signedData, type RecordSet } from "./record-sets.js";

const zone = "example.com.";
const www: RecordSet = {
  owner: "www.example.com.",
  signer: zone,
  records: [Buffer.of(192, 0, 2, 1), Buffer.of(192, 0, 2, 2)],
};

/** A name in the zone with so many bytes in wire form. */
const nameOf = (bytes: number): string =>
  `${bytes % 2 === 0 ? "b" : ""}${"a.".repeat(Math.floor((bytes - 13) / 2))}${zone}`;

describe("a key's restriction to a zone", () => {
  const replace = replacements();
  const right: Record<string, RecordSet> = {
    "a record set": www,
    "one at the top": { ...www, owner: zone },
    "a wildcard": { ...www, owner: "*.example.com." },
    "one with its name in capitals": { ...www, owner: "WWW.EXAMPLE.com." },
    "a name of 255 bytes": { ...www, owner: nameOf(255) },
    "a type that IANA may assign next": { ...www, type: 300 },
    "the type DLV": { ...www, type: 32_769 },
    "a type for private use": { ...www, type: 65_534 },
    "an empty record": { ...www, records: [Buffer.of()] },
  };
  for (const [name, set] of Object.entries(right)) {
    it(`allows signing ${name}`, () =>
      expect(rrsetFault(signedData(set), zone)).to.equal(undefined));
  }

  it("allows any zone if the key is restricted to the root zone", () => {
    expect(rrsetFault(signedData({ ...www, signer: "." }), ".")).to.equal(undefined);
  });

  const whole = signedData(www);
  const wrong: [name: string, data: Uint8Array, fault: string][] = [
    ["a text", Buffer.from("I owe you a million, and more than that"), "not an RRset"],
    ["a digest", Buffer.alloc(32, 7), "not an RRset"],
    [
      "another zone's",
      signedData({ ...www, signer: "example.net." }),
      "with the signer name example.net.",
    ],
    [
      "a child zone's",
      signedData({ ...www, signer: "www.example.com." }),
      "with the signer name www.example.com.",
    ],
    [
      "a name elsewhere",
      signedData({ ...www, owner: "www.example.net." }),
      "an RRset outside example.com.",
    ],
    [
      "a name that only ends so",
      signedData({ ...www, owner: "www.badexample.com." }),
      "an RRset outside",
    ],
    ["the parent", signedData({ ...www, owner: "com." }), "an RRset outside"],
    ["no record", signedData({ ...www, records: [] }), "an empty RRset"],
    ["records twice", signedData({ ...www, records: [Buffer.of(1), Buffer.of(1)] }), "canonical"],
    ["another order", signedData({ ...www, records: www.records.toReversed() }), "canonical"],
    ["another algorithm's", signedData({ ...www, algorithm: 13 }), "not an RRset"],
    ["a wrong number of labels", signedData({ ...www, labels: 2 }), "wrong label count"],
    [
      "another text behind it",
      Buffer.concat([whole, Buffer.from("and more")]),
      "a truncated RRset",
    ],
    ["a name of 256 bytes", signedData({ ...www, owner: nameOf(256) }), "longer than 255 bytes"],
    ["a signer of 256 bytes", signedData({ ...www, signer: nameOf(256) }), "not an RRset"],
    ["what begins like a certificate", signedData({ ...www, type: 0x3082 }), "unassigned type"],
    ["what begins like CMS attributes", signedData({ ...www, type: 0x3182 }), "unassigned type"],
    ["a part", whole.subarray(0, -1), "a truncated RRset"],
    [
      "two sets",
      Buffer.concat([whole, signedData({ ...www, type: 28 }).subarray(18 + 13)]),
      "records that do not form one RRset",
    ],
  ];
  for (const [name, data, fault] of wrong) {
    it(`refuses to sign ${name}`, () => expect(rrsetFault(data, zone)).to.contain(fault));
  }

  it("allows unusual record types and overlong names under the rules of release 0.2.0, but no RRset outside the zone", () => {
    const faults = [{ type: 0x3082 }, { owner: nameOf(256) }, { owner: "com." }].map((change) =>
      rrsetFault(signedData({ ...www, ...change }), zone, "0.2.0"),
    );
    expect(faults).to.deep.equal([undefined, undefined, "an RRset outside example.com."]);
  });

  it("is checked without copying a long owner name once for each label", () => {
    const data = signedData({ ...www, owner: nameOf(4001), records: [Buffer.of()] });
    const from = Buffer.from.bind(Buffer) as (...all: unknown[]) => Buffer;
    let copied = 0;
    const counting = (...all: unknown[]): Buffer => {
      const buffer = from(...all);
      copied += buffer.length;
      return buffer;
    };
    replace.value(Buffer, "from", counting as typeof Buffer.from);
    expect(rrsetFault(data, zone)).to.contain("wrong label count");
    expect(copied).to.be.below(2 * data.length);
  });

  it("handles arbitrary bytes without crashing", () => {
    const chance = new Chance("zone policy");
    const answers = Array.from({ length: 3000 }, () => rrsetFault(chance.mutated(whole), zone));
    expect(new Set(answers).size).to.be.above(5);
  });

  it("is available only for keys whose requests contain the whole message", () => {
    expect(policyFault(["eddsa"], zone)).to.equal(undefined);
    expect(policyFault(["ecdsa"], zone)).to.contain("only an ed25519 key");
    for (const odd of ["example.com", "Example.com.", "a b.", ""]) {
      expect(policyFault(["eddsa"], odd), odd).to.contain("expected a zone");
    }
  });
});
