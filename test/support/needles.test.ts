import { hash } from "node:crypto";
import { inspect } from "node:util";
import { expect } from "chai";
import { leaksIn } from "./needles.js";

const hexOf = (bytes: Buffer): string => bytes.toString("hex");
const after = (count: number, bytes: Buffer): Buffer =>
  Buffer.concat([Buffer.alloc(count, 7), bytes]);

/** Written as careless code would write them, and independently of the search. */
const leaks: Record<string, (bytes: Buffer) => Uint8Array | string> = {
  bytes: (bytes) => after(5, bytes),
  "little-endian bytes": (bytes) => bytes.toReversed(),
  "only its start": (bytes) => bytes.subarray(0, 16),
  "only its end": (bytes) => bytes.subarray(-16),
  "Latin-1 text": (bytes) => bytes.toString("latin1"),
  "Latin-1 text in JSON": (bytes) => JSON.stringify(bytes.toString("latin1")),
  hex: hexOf,
  "upper-case hex": (bytes) => hexOf(bytes).toUpperCase(),
  "OpenSSL's text": (bytes) =>
    hexOf(bytes).replaceAll(/../g, "$&:").replaceAll(/.{45}/g, "$&\n    "),
  base64: (bytes) => bytes.toString("base64"),
  "base64 after one byte": (bytes) => after(1, bytes).toString("base64"),
  "base64url after two bytes": (bytes) => after(2, bytes).toString("base64url"),
  "a BigInt": (bytes) => inspect(BigInt(`0x${hexOf(bytes)}`)),
  "an inspected Buffer": (bytes) => inspect({ bytes }),
  "an inspected Uint8Array": (bytes) => inspect({ bytes: Uint8Array.from(bytes) }),
  "an inspected Uint8Array in a log line": (bytes) =>
    JSON.stringify(inspect(Uint8Array.from(bytes))),
  "a Buffer in JSON": (bytes) => JSON.stringify(bytes),
  "a Uint8Array in JSON": (bytes) => JSON.stringify(Uint8Array.from(bytes), undefined, 2),
};

describe("the search for leaked secrets", () => {
  const secret = hash("sha512", "secret", "buffer").subarray(0, 40);
  const other = hash("sha512", "other", "buffer");

  for (const [form, leak] of Object.entries(leaks)) {
    it(`finds a secret as ${form}`, () => {
      expect(leaksIn(leak(secret), { secret, other })).to.deep.equal(["secret"]);
    });
  }

  it("finds a PIN, but not within a longer number", () => {
    const pin = "48291673";
    for (const text of [`pin=${pin}`, inspect(Buffer.from(pin)), JSON.stringify(Buffer.from(pin))])
      expect(leaksIn(text, { pin }), text).to.deep.equal(["pin"]);
    expect(leaksIn(`1${pin}`, { pin })).to.deep.equal([]);
  });

  it("refuses a secret that it could never find", () => {
    for (const short of ["1234", new Uint8Array()])
      expect(() => leaksIn("1234", { short })).to.throw("too short");
  });
});
