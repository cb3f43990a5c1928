/** @module Who tries in an outage, and who is told at once. */
import { expect } from "chai";
import { Outage } from "../../src/client/signing/outage.js";
import { HsmError } from "../../src/base/errors.js";
import { failure } from "../support/errors.js";

describe("the client during an outage", () => {
  const gone = new HsmError("ERR_QUORUM_NOT_REACHED", "nobody is there");
  let nowMs = 0;
  let tries = 0;
  let outage: Outage;
  const attempt = (error?: Error) => async (): Promise<string> => {
    tries++;
    if (error !== undefined) throw error;
    return "signature";
  };

  beforeEach(() => {
    [nowMs, tries] = [1000, 0];
    outage = new Outage(() => nowMs);
  });

  /** As a session does. */
  async function during(work: () => Promise<string>): Promise<string> {
    const startMs = nowMs;
    outage.begin();
    try {
      const result = await work();
      outage.over();
      return result;
    } catch (error) {
      outage.failed(startMs, error);
      throw error;
    }
  }

  const fail = (): Promise<HsmError> => failure(during(attempt(gone)), gone.code);

  it("lets all calls try for the first two minutes, each until its own deadline", async () => {
    for (let i = 0; i < 5; i++) {
      await Promise.all([fail(), fail()]);
      nowMs += 24_000;
    }
    expect(tries).to.equal(10);
    expect(await during(attempt())).to.equal("signature");
  });

  it("lets only an occasional call try once the outage is long, and fails the other calls with that call's error", async () => {
    for (let i = 0; i <= 4; i++, nowMs += 30_000) await fail();
    tries = 0;
    for (let i = 0; i < 5; i++) expect(await fail()).to.equal(gone);
    expect(tries).to.equal(1);
    nowMs += 10_000;
    await Promise.all([fail(), fail(), fail()]);
    expect(tries).to.equal(2);
  });

  it("resumes normal calls after a success, an explicit reset or an idle period", async () => {
    const ends = [
      async () => {
        nowMs += 10_000;
        await during(attempt());
      },
      async () => outage.over(),
      async () => void (nowMs += 61_000),
    ];
    for (const end of ends) {
      for (let i = 0; i <= 4; i++, nowMs += 30_000) await fail();
      await end();
      tries = 0;
      await Promise.all([fail(), fail()]);
      expect(tries).to.equal(2);
      outage.over();
    }
  });

  it("does not count a caller's own error as an outage", async () => {
    const wrong = new HsmError("ERR_INVALID_ARGUMENT", "no such hash");
    expect(await failure(during(attempt(wrong)), wrong.code)).to.equal(wrong);
    expect(await during(attempt())).to.equal("signature");
  });
});
