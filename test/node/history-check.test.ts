import { expect } from "chai";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setImmediate as turn } from "node:timers/promises";
import { silentLogger } from "../../src/base/log.js";
import { acceptHistory, HistoryCheck } from "../../src/node/storage/history-check.js";
import type { StoredMessage } from "../../src/streams/wire/envelope.js";
import type { Entry, StreamReader, StreamState } from "../../src/streams/access/read.js";
import { failure } from "../support/errors.js";
import { filesSyncedBy } from "../support/synced-files.js";
import { VirtualClock } from "../support/virtual-clock.js";

const hashOf = (text: string): string => Buffer.from(text).toString("hex").padEnd(64, "0");

function message(seq: number, text: string): StoredMessage {
  const time = "2026-11-22T00:00:00.000Z";
  const payload = Buffer.from(text);
  return {
    stream: "THSM_KEY",
    subject: "s",
    payload,
    signature: "",
    hash: hashOf(text),
    seq,
    time,
  };
}

describe("a node's history check", () => {
  const clock = new VirtualClock();
  let dataDir: string;
  let states: Record<string, StreamState | undefined>;
  let keys: Map<number, string>;
  let requests: Map<number, string>;
  let newest: StoredMessage;

  beforeEach(() => {
    dataDir = mkdtempSync(join(tmpdir(), "thsm-guard-"));
    const state = { created: "then", first: 1, last: 7 };
    states = { THSM_REQ: state, THSM_KEY: state };
    keys = new Map([[7, "seven"]]);
    requests = new Map([[5, "a request"]]);
    newest = message(7, "seven");
  });
  afterEach(() => rmSync(dataDir, { recursive: true }));

  // Only what the guard asks.
  const reader: Pick<StreamReader, "state" | "at"> = {
    state: (stream) => Promise.resolve(states[stream]),
    at: (stream, seq): Promise<Entry | undefined> => {
      const text = (stream === "THSM_KEY" ? keys : requests).get(seq);
      return Promise.resolve(text === undefined ? undefined : { seq, message: message(seq, text) });
    },
  };
  const open = (recheckMs = 0): Promise<HistoryCheck> =>
    HistoryCheck.open({ dataDir, log: silentLogger, recheckMs });

  /** What it says after a change, in the same life and in the next. */
  async function breaches(change: () => void): Promise<(string | undefined)[]> {
    const historyCheck = await open();
    historyCheck.noteVerified(message(5, "a request"));
    await historyCheck.compare(reader, newest);
    expect(historyCheck.breach).to.equal(undefined);
    change();
    await historyCheck.compare(reader, newest);
    await historyCheck.settled();
    const next = await open();
    await next.compare(reader, undefined);
    await next.settled();
    return [historyCheck.breach?.message, next.breach?.message];
  }

  it("saves the stream positions that it has seen, so that they survive a power cut", async () => {
    const historyCheck = await open();
    expect(await filesSyncedBy(dataDir, () => historyCheck.compare(reader, newest))).to.include(
      "seen",
    );
  });

  it("detects a recreated stream", async () => {
    const text = "THSM_REQ was replaced: its creation time changed from then to now";
    const change = (): void => {
      states["THSM_REQ"] = { created: "now", first: 1, last: 9 };
      requests.set(5, "other");
    };
    expect(await breaches(change)).to.deep.equal([text, text]);
  });

  /** The guard's breach after one comparison. */
  async function verdict(historyCheck: HistoryCheck, by = reader): Promise<string | undefined> {
    await historyCheck.compare(by, newest);
    await historyCheck.settled();
    return historyCheck.breach?.message;
  }
  const redate = (first = 1): void => {
    states["THSM_REQ"] = { created: "now", first, last: 7 };
    states["THSM_KEY"] = { created: "now", first: 1, last: 7 };
  };
  const seenFile = (): unknown => JSON.parse(readFileSync(join(dataDir, "seen"), "utf8"));

  it("accepts a stream with a new creation time if the messages seen before are at the same positions", async () => {
    expect(await breaches(redate)).to.deep.equal([undefined, undefined]);
    // Released nodes read this file after a downgrade, and refuse other fields.
    expect(seenFile()).to.deep.equal({
      THSM_REQ: { created: "now", last: 5, hash: hashOf("a request") },
      THSM_KEY: { created: "now", last: 7, hash: hashOf("seven") },
    });
  });

  it("accepts a stream with a new creation time after an operator's rotation removed the last request seen", async () => {
    const rotate = (): void => {
      requests.clear();
      redate(6);
    };
    expect(await breaches(rotate)).to.deep.equal([undefined, undefined]);
  });

  it("refuses a key stream with a new creation time and other events", async () => {
    const text = "THSM_KEY was replaced: its creation time changed from then to now";
    const change = (): void => {
      redate();
      keys.set(7, "other");
    };
    expect(await breaches(change)).to.deep.equal([text, text]);
  });

  for (const stream of ["THSM_REQ", "THSM_KEY"]) {
    it(`refuses an empty new ${stream} whose messages were read after the last comparison`, async () => {
      const historyCheck = await open();
      await historyCheck.compare(reader, undefined);
      historyCheck.noteVerified(message(5, "a request"));
      states[stream] = { created: "now", first: 0, last: 0 };
      const text = `${stream} was replaced: its creation time changed from then to now`;
      expect([await verdict(historyCheck), await verdict(historyCheck)]).to.deep.equal([
        text,
        text,
      ]);
    });
  }

  it("keeps failing when other requests refill a stream that was rolled back", async () => {
    await breaches(() => void (states["THSM_REQ"] = { created: "then", first: 1, last: 4 }));
    const historyCheck = await open();
    expect(await verdict(historyCheck)).to.equal(
      "THSM_REQ was truncated: it ends at message 4, but had reached message 5",
    );
    for (const seq of [5, 6]) {
      requests.set(seq, `refused ${seq}`);
      historyCheck.noteVerified(message(seq, `refused ${seq}`));
    }
    states["THSM_REQ"] = { created: "then", first: 1, last: 6 };
    const text = "message 5 of THSM_REQ has changed since this node read it";
    expect([await verdict(historyCheck), await verdict(await open())]).to.deep.equal([text, text]);

    // The right store is back. Requests of the wrong one must not be expected in it.
    requests = new Map([[5, "a request"]]);
    states["THSM_REQ"] = { created: "then", first: 1, last: 5 };
    expect([await verdict(historyCheck), await verdict(historyCheck)]).to.deep.equal([
      undefined,
      undefined,
    ]);
  });

  const evicting = (first: number, last: number): void => {
    const usage = { bytes: 1, maxBytes: 1, since: "then", evicts: true };
    states["THSM_REQ"] = { created: "then", first, last, usage };
  };

  for (const first of [5, 90]) {
    it(`passes if the last request seen is evicted ${first > 5 ? "before" : "during"} a comparison`, async () => {
      const evict = (): void => {
        evicting(first, 99);
        requests.clear();
      };
      expect(await breaches(evict)).to.deep.equal([undefined, undefined]);
    });
  }

  it("keeps failing when eviction removes the evidence of a rollback", async () => {
    await breaches(() => evicting(1, 4));
    const historyCheck = await open();
    evicting(90, 99);
    const text = "message 5 of THSM_REQ has changed since this node read it";
    expect([await verdict(historyCheck), await verdict(await open())]).to.deep.equal([text, text]);

    // The right store is back, and later evicts.
    evicting(1, 7);
    expect(await verdict(historyCheck)).to.equal(undefined);
    evicting(90, 99);
    expect([await verdict(historyCheck), await verdict(await open())]).to.deep.equal([
      undefined,
      undefined,
    ]);
  });

  it("passes again when the original NATS store is back, although that store has long evicted the last request seen", async () => {
    await breaches(() => evicting(90, 99));
    const historyCheck = await open();
    evicting(1, 2);
    expect(await verdict(historyCheck)).to.include("truncated");
    evicting(90, 99);
    expect(await verdict(historyCheck)).to.equal(undefined);
  });

  it("treats an unseen request as new even if a request with a much higher sequence number was read first", async () => {
    const historyCheck = await open();
    const seen = [100_000, 80_000, 80_000].map((seq) =>
      historyCheck.noteVerified(message(seq, `${seq}`)),
    );
    expect(seen).to.deep.equal(["new", "new", "again"]);
  });

  it("passes again once the right NATS store is back, although the node has read a request from a wrong store", async () => {
    await breaches(() => {});
    const historyCheck = await open();
    requests.set(5, "other");
    historyCheck.noteVerified(message(9, "of the wrong store"));
    expect(await verdict(historyCheck)).to.equal(
      "message 5 of THSM_REQ has changed since this node read it",
    );
    requests.set(5, "a request");
    expect([await verdict(historyCheck), await verdict(historyCheck)]).to.deep.equal([
      undefined,
      undefined,
    ]);
  });

  it("remembers a request that arrived between the last comparison and the node's shutdown", async () => {
    const historyCheck = await open();
    await historyCheck.compare(reader, newest);
    historyCheck.noteVerified(message(5, "a request"));
    await historyCheck.save();
    states["THSM_REQ"] = { created: "then", first: 1, last: 4 };
    expect(await verdict(await open())).to.equal(
      "THSM_REQ was truncated: it ends at message 4, but had reached message 5",
    );
  });

  it("adds the last request's hash to a state file that an earlier release wrote without the hash", async () => {
    const mark = { created: "then", last: 5, hash: "" };
    writeFileSync(join(dataDir, "seen"), JSON.stringify({ THSM_REQ: mark }));
    expect(await verdict(await open())).to.equal(undefined);
    expect(seenFile()).to.deep.include({ THSM_REQ: { ...mark, hash: hashOf("a request") } });
  });

  it("detects a stream that became shorter than what was read of it", async () => {
    const text = "THSM_REQ was truncated: it ends at message 4, but had reached message 5";
    const change = (): void => void (states["THSM_REQ"] = { created: "then", first: 1, last: 4 });
    expect(await breaches(change)).to.deep.equal([text, text]);
  });

  for (const [store, created, last] of [
    ["an older", "then", 4],
    ["an older and refilled", "then", 9],
    ["a foreign", "now", 9],
  ] as const) {
    it(`reports a mismatch in THSM_REQ if NATS runs on ${store} store`, async () => {
      const [reason = ""] = await breaches(() => {
        states["THSM_REQ"] = { created, first: 1, last };
        requests.set(5, "other");
      });
      expect(reason).to.include("THSM_REQ");
    });
  }

  it("detects that a stream is gone", async () => {
    const change = (): void => void (states["THSM_KEY"] = undefined);
    expect(await breaches(change)).to.deep.equal([
      "THSM_KEY no longer exists",
      "THSM_KEY no longer exists",
    ]);
  });

  it("detects that the first entries of THSM_KEY are gone", async () => {
    const text = "THSM_KEY begins with message 7: the earlier messages were removed";
    const change = (): void => void (states["THSM_KEY"] = { created: "then", first: 7, last: 7 });
    expect(await breaches(change)).to.deep.equal([text, text]);
  });

  it("detects a different message at a known position", async () => {
    const text = "message 7 of THSM_KEY has changed since this node read it";
    expect(await breaches(() => keys.set(7, "other"))).to.deep.equal([text, text]);
  });

  it("detects that the newest key event was hidden from this process, and recovers after a restart", async () => {
    await (await open()).compare(reader, newest);
    keys.set(6, "six");
    const misled = await open();
    for (let i = 0; i < 2; i++) {
      await misled.compare(reader, message(6, "six"));
      await misled.settled();
      expect(misled.breach?.message).to.equal(
        "message 7 was missing when this node read THSM_KEY: restart the node",
      );
    }
    const next = await open();
    await next.compare(reader, newest);
    await next.settled();
    expect(next.breach).to.equal(undefined);
  });

  it("detects two requests with one sequence number, and refuses until the next start", async () => {
    const change = (): void => {};
    const historyCheck = await open();
    expect(historyCheck.noteVerified(message(5, "one"))).to.equal("new");
    expect(historyCheck.noteVerified(message(5, "one"))).to.equal("again");
    historyCheck.noteVerified(message(6, "two"));
    expect(historyCheck.breach).to.equal(undefined);
    historyCheck.noteVerified(message(5, "three"));
    expect(() => historyCheck.require()).to.throw(
      "THSM_REQ delivered two different requests as message 5",
    );
    await historyCheck.compare(reader, newest);
    expect(historyCheck.breach?.code).to.equal("ERR_AUDIT_MISMATCH");
    expect(await breaches(change)).to.deep.equal([undefined, undefined]);
  });

  it("recognises an old request that is delivered again", async () => {
    const historyCheck = await open();
    for (let seq = 1; seq <= 20_000; seq++) historyCheck.noteVerified(message(seq, `${seq}`));
    for (const seq of [1, 19_999]) {
      expect(historyCheck.noteVerified(message(seq, `${seq}`))).to.equal("again");
    }
    expect(historyCheck.noteVerified(message(20_001, "new"))).to.equal("new");
  });

  it("recognises a request that is replayed under another sequence number", async () => {
    const historyCheck = await open();
    const seen = [5, 6, 5].map((seq) => historyCheck.noteVerified(message(seq, "one")));
    expect(seen).to.deep.equal(["new", "copy", "again"]);
    const next = await open();
    next.recall(5, hashOf("one"));
    expect([6, 5].map((seq) => next.noteVerified(message(seq, "one")))).to.deep.equal([
      "copy",
      "again",
    ]);
    expect(historyCheck.breach).to.equal(undefined);
  });

  it("trusts the streams again once they are restored, or the administrator accepts them", async () => {
    const right = states["THSM_REQ"];
    await breaches(() => void (states["THSM_REQ"] = { created: "then", first: 1, last: 4 }));
    const historyCheck = await open();
    await historyCheck.compare(reader, newest);
    await historyCheck.settled();
    expect(historyCheck.breach).not.to.equal(undefined);
    states["THSM_REQ"] = right;
    await historyCheck.compare(reader, newest);
    expect(historyCheck.breach).to.equal(undefined);
    states["THSM_REQ"] = { created: "now", first: 1, last: 0 };
    await acceptHistory(dataDir);
    const next = await open();
    await next.compare(reader, newest);
    expect(next.breach).to.equal(undefined);
  });

  it("rechecks a mismatch that a server reports, and holds back answers until then", async () => {
    clock.install();
    const historyCheck = await open(5000);
    historyCheck.noteVerified(message(5, "a request"));
    await historyCheck.compare(reader, newest);
    const right = states["THSM_REQ"];
    // A leader of yesterday, which has not heard of the others yet.
    states["THSM_REQ"] = { created: "then", first: 1, last: 4 };
    await historyCheck.compare(reader, newest);
    let isSure = false;
    const sure = historyCheck.settled().then(() => (isSure = true));
    await clock.advance(2000);
    expect([isSure, historyCheck.breach]).to.deep.equal([false, undefined]);
    states["THSM_REQ"] = right;
    await clock.advance(500);
    await sure;
    expect(historyCheck.breach).to.equal(undefined);
  });

  it("runs one comparison at a time", async () => {
    const historyCheck = await open();
    let [most, now] = [0, 0];
    const slow: typeof reader = {
      ...reader,
      state: async (stream) => {
        most = Math.max(most, ++now);
        await turn();
        now -= 1;
        return await reader.state(stream);
      },
    };
    await Promise.all([1, 2, 3].map(() => historyCheck.compare(slow, newest)));
    expect(most).to.equal(1);
  });

  it("treats streams that it has never seen and cannot find as a NATS outage, and reports a damaged state file", async () => {
    states = {};
    await failure((await open()).compare(reader, undefined), "ERR_BROKER_UNREACHABLE");
    for (const text of ["", "[]x", '{"THSM_REQ":{"created":1}}', "null"]) {
      writeFileSync(join(dataDir, "seen"), text);
      expect((await open()).damage).to.include("seen was damaged");
    }
  });
});
