import { expect } from "chai";
import { SignRequest } from "../../src/streams/wire/requests.js";
import { validated } from "../../src/base/validation/validate.js";
import { failure } from "../support/errors.js";
import { examples } from "./examples.js";

describe("a message's list field whose items must be unique", () => {
  const check = (parties: unknown): SignRequest =>
    validated(SignRequest, { ...examples["request"]?.body, parties }, "ERR_INVALID_MESSAGE");

  it("is refused with a duplicate", async () => {
    expect(check([1, 2]).parties).to.deep.equal([1, 2]);
    const error = await failure(() => check([1, 2, 1]), "ERR_INVALID_MESSAGE");
    expect(error.message).to.include("All parties's elements must be unique");
  });

  it("is checked in linear time, also when it is far too long", async () => {
    const length = 1000;
    let reads = 0;
    const parties = new Proxy(
      Array.from({ length }, (_, i) => i),
      { get: (list, name): unknown => (reads++, Reflect.get(list, name)) },
    );
    await failure(() => check(parties), "ERR_INVALID_MESSAGE");
    expect(reads).to.be.within(length, 20 * length);
  });
});
