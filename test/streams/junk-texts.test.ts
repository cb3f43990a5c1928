/** @module Bookmarks hash the error message of a junk entry, so these texts must stay as releases 0.1.0 and 0.2.0 have them. */
import { expect } from "chai";
import { headers, type Msg } from "nats";
import { parseEntry } from "../../src/streams/files/entry-line.js";
import { entryOf, type Entry } from "../../src/streams/access/replies.js";

function textOf(entry: Entry | undefined): string | undefined {
  return entry !== undefined && "junk" in entry ? entry.junk.message : undefined;
}

function stored(changes: Readonly<Record<string, string>>): Entry | undefined {
  const block = headers();
  const usual = {
    "Nats-Stream": "THSM_KEY",
    "Nats-Subject": "thsm.v1.key.a",
    "Nats-Sequence": "1",
  };
  for (const [name, value] of Object.entries({ ...usual, ...changes })) block.set(name, value);
  const reply: Pick<Msg, "headers" | "data"> = { headers: block, data: new Uint8Array() };
  return entryOf("THSM_KEY", reply as Msg);
}

describe("the error message for an invalid stream entry", () => {
  it("is the same as in earlier releases, because auditors' bookmarks hash it", () => {
    const entries = [
      stored({ "Nats-Stream": "OTHER" }),
      stored({ "Nats-Subject": "other" }),
      stored({}),
      stored({ "Thsm-Sig": "other" }),
      stored({ "Thsm-Sig": `ed25519 ${"0".repeat(16)} ${"B".repeat(86)}` }),
      parseEntry("THSM_KEY", '{"seq":1}'),
    ];
    expect(entries.map(textOf)).to.deep.equal([
      "expected a message of THSM_KEY, got one of OTHER",
      'no message has the subject "other"',
      "expected one Thsm-Sig header, got 0",
      "malformed Thsm-Sig header",
      "Thsm-Sig is not canonical base64url",
      "no time of storage",
    ]);
  });
});
