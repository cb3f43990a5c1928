/** @module The format of a request for several keys. */
import { expect } from "chai";
import { signMessage, type SignedMessage } from "../../src/streams/wire/envelope.js";
import { readRequest, readRequests } from "../../src/streams/wire/open.js";
import { joinParts } from "../../src/streams/wire/parts.js";
import type { SignRequest } from "../../src/streams/wire/requests.js";
import { memoryCluster } from "../node/memory-cluster.js";
import { randomId, timeFromNow } from "../support/ids.js";
import { signRequest } from "../support/requests.js";

const { keys } = memoryCluster();
const common = { client: "alice", session: randomId(), expires: timeFromNow(10_000) };

function partNumber(index: number, more: Partial<SignRequest> = {}): SignRequest {
  const key = index.toString(16).padStart(32, "0");
  return signRequest({ ...common, key, inputs: ["00".repeat(32)], ...more });
}

function signed(payload: object, slot = "0"): SignedMessage {
  return signMessage(
    keys.alice,
    "THSM_REQ",
    `thsm.v1.req.alice.${common.session}.${slot}`,
    payload,
  );
}

describe("a signing request for several keys", () => {
  const [one, two] = [partNumber(1), partNumber(2)];
  const whole = joinParts("request", [one, two]) as { parts: object[] };

  it("is parsed into ordinary single-key requests, each with its own hash", () => {
    const message = signed(whole);
    const parts = readRequests(message);
    expect(parts.map(({ body }) => JSON.parse(JSON.stringify(body)))).to.deep.equal([one, two]);
    const hashes = parts.map((part) => part.message.hash);
    const elsewhere = readRequests(signed({ ...whole, seq: 2 })).map((part) => part.message.hash);
    expect(new Set([message.hash, ...hashes, ...elsewhere]).size).to.equal(5);
    expect(parts.map((part) => readRequest(part.message).rid)).to.deep.equal([one.rid, two.rid]);
    expect(() => readRequest(message)).to.throw("expected a request for one key");
  });

  const many = (length: number, more: Partial<SignRequest> = {}): object =>
    joinParts("request", [one, ...Array.from({ length }, (_, i) => partNumber(i + 2, more))]);
  const withPart = (part: unknown): object => ({ ...whole, parts: [whole.parts[0], part] });
  const cases: readonly [string, object, string][] = [
    ["no part", { ...whole, parts: [] }, "1 to 16 parts"],
    ["17 parts", many(16), "1 to 16 parts"],
    ["65 inputs", many(2, { inputs: Array(32).fill("00") }), "at most 64 inputs"],
    ["a key twice", withPart({ ...whole.parts[1], key: one.key }), "same key or id"],
    ["an id twice", withPart({ ...whole.parts[1], rid: one.rid }), "same key or id"],
    ["a part with its own expiry", withPart({ ...whole.parts[1], expires: one.expires }), "beside"],
    ["a key beside the parts", { ...whole, key: one.key }, "beside"],
    ["a part that is no object", withPart(null), "is missing"],
    ["a test signature", { ...whole, kind: "test" }, "only the first attempt"],
    ["a later attempt", { ...whole, attempt: 2 }, "only the first attempt"],
    [
      "the version of an ordinary request",
      Object.assign({ parts: whole.parts }, one),
      "unknown property",
    ],
  ];
  for (const [what, payload, reason] of cases) {
    it(`is invalid with ${what}`, () => {
      expect(() => readRequests(signed(payload)))
        .to.throw(reason)
        .with.property("code", "ERR_INVALID_MESSAGE");
    });
  }

  it("is invalid on a NATS subject that is meant for a single-key request", () => {
    expect(() => readRequests(signed(whole, one.rid))).to.throw("disagree on rid");
  });
});
