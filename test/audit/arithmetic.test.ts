import { setTimeout as delay } from "node:timers/promises";
import { expect } from "chai";
import { openArithmetic } from "../../src/audit/checks/arithmetic.js";
import { signatureClaim } from "../../src/streams/wire/envelope.js";
import { HistoryBuilder } from "./history.js";

describe("the threads of an audit", () => {
  it("can be stopped while they compute, and their late results cause no error", async () => {
    const history = new HistoryBuilder();
    const { cluster } = history;
    const message = history.sign("ada", "THSM_AUDIT", { kind: "node-audit", node: "ada" }, {});
    const claims = Array.from({ length: 8 }, () => signatureClaim(cluster, message));
    const arithmetic = openArithmetic(cluster, 2);
    expect(await arithmetic.verify(claims)).to.deep.equal(claims.map(() => true));
    const abandoned = Array.from({ length: 12 }, async () => await arithmetic.verify(claims));
    // Answers come in, and nobody has time to read them.
    const end = performance.now() + 50;
    while (performance.now() < end);
    await arithmetic.close();
    // An error of the pool would be nobody's, and end the process: mocha tells it as this test's.
    await delay(20);
    await Promise.allSettled(abandoned);
  });
});
