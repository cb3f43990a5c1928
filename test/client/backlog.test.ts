/** @module What sessions have under way for one key together. */
import { setImmediate as turn } from "node:timers/promises";
import { expect } from "chai";
import { Backlog } from "../../src/client/signing/backlog.js";
import { Batcher } from "../../src/client/signing/batcher.js";

describe("a client's flow control for several sessions that sign with one key", () => {
  let nowMs: number;
  let failed: number;
  let backlog: Backlog;
  let open: { readonly by: string; readonly end: (isSigned: boolean) => void }[];
  beforeEach(() => {
    nowMs = 0;
    failed = 0;
    open = [];
    backlog = new Backlog(4, () => nowMs);
  });

  /** With many calls, two to a request. */
  function session(by: string, call = { isOver: false }, more = {}): Batcher {
    const batcher = new Batcher({
      window: 2,
      batch: 2,
      batchBytes: 1000,
      backlog,
      ...more,
      gatherMs: () => 1,
      sign: (items) =>
        new Promise((resolve, reject) => {
          const signatures = items.map(({ data }) => data);
          open.push({
            by,
            end: (isSigned) => (isSigned ? resolve(signatures) : reject(new Error("no"))),
          });
        }),
    });
    const data = Uint8Array.of(1);
    const item = { data, encoded: data, salt: undefined, deadlineMs: Infinity, call };
    for (let i = 0; i < 100; i++) batcher.add({ ...item, resolve() {}, reject: () => failed++ });
    return batcher;
  }

  /** Ends so many requests, the oldest first, and says whose they were. */
  async function serve(count: number, eachMs: number, isSigned = true): Promise<string> {
    let served = "";
    await turn();
    for (let i = 0; i < count; i++) {
      nowMs += eachMs;
      const next = open.shift();
      served += next?.by ?? "-";
      next?.end(isSigned);
      await turn();
      await turn();
    }
    return served;
  }

  it("lets the sessions take turns when nodes are slow, and send no more in total than one session would", async () => {
    for (const name of "abc") session(name);
    const served = await serve(32, 2000);
    expect(open).to.have.length(2);
    for (const name of "abc") expect(served.split(name).length - 1, served).to.be.within(9, 12);
  });

  it("keeps as many signatures in flight as were completed in the last second", async () => {
    for (const name of "abcdefghij") session(name);
    await serve(30, 110);
    expect(open).to.have.length(10);
    await serve(10, 2000);
    expect(open).to.have.length(2);
  });

  it("continues after failed signatures, without changing its estimate of the nodes' capacity", async () => {
    for (const name of "abc") session(name);
    expect(await serve(12, 1, false)).not.to.contain("-");
    expect(open).to.have.length(2);
  });

  it("does not wait for a session whose opening event is not yet stored", async () => {
    session("a", undefined, { beforeReturn: () => new Promise(() => undefined) });
    session("b");
    expect(await serve(5, 2000)).to.equal("aabbb");
  });

  it("keeps signing a closing session's queued calls, and fails those that are left when the close times out", async () => {
    session("a");
    await session("b").close(20);
    expect(failed).to.equal(100);
    const closed = session("c").close(600_000);
    await serve(100, 2000);
    await closed;
    expect(failed).to.equal(100);
  });

  it("skips a session whose callers have cancelled", async () => {
    const call = { isOver: false };
    session("a");
    session("b", call);
    session("c");
    await turn();
    call.isOver = true;
    expect(await serve(3, 2000)).to.equal("aac");
  });
});
