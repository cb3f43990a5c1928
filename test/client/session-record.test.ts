/** @module The numbers of a session's requests, whatever becomes of their publications. */
import { expect } from "chai";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setImmediate as turn } from "node:timers/promises";
import type { Bus } from "../../src/client/bus.js";
import { ClientOutbox } from "../../src/client/outbox/outbox.js";
import { SessionRecord } from "../../src/client/signing/session-record.js";
import type { PublishedRequest } from "../../src/client/signing/work.js";
import { silentLogger } from "../../src/base/log.js";
import type { SignedMessage } from "../../src/streams/wire/envelope.js";
import { PublishError, type PublishLimits } from "../../src/streams/access/publish.js";
import { audited } from "../audit/audited.js";
import { HistoryBuilder } from "../audit/history.js";

const fates = ["stored", "stored", "stored", "refused", "stored unheard", "lost"] as const;
const requestsPerRound = 12;

function sequence(seed: number): (below: number) => number {
  let state = seed;
  return (below) => {
    state = (state * 48_271) % 2_147_483_647;
    return state % below;
  };
}

describe("a client's recording of a session in the audit log", () => {
  let directory: string;
  before(() => {
    directory = mkdtempSync(join(tmpdir(), "thsm-record-"));
  });
  after(() => rmSync(directory, { recursive: true }));

  for (let round = 0; round < 12; round++) {
    it(`passes the audit although requests are randomly refused, lost or unacknowledged: ${round}`, async () => {
      const history = new HistoryBuilder();
      history.makeKey(history.openSession());
      const [key, otherKey] = [history.key, "f".repeat(32)];
      // Separate sequences, so that the fates do not depend on the order in which timers fire.
      const [nextFate, next] = [sequence(round + 1), sequence(round + 101)];
      /** Each request's first publication ends by chance; all that comes later is stored. */
      const tried = new Set<string>();
      const there = new Set<string>();
      const publish = async (
        message: SignedMessage,
        { signal }: PublishLimits = {},
      ): Promise<{ seq: number }> => {
        const fate =
          message.stream === "THSM_REQ" && !tried.has(message.hash)
            ? fates[nextFate(fates.length)]
            : "stored";
        tried.add(message.hash);
        await new Promise((resolve) => setTimeout(resolve, next(4)));
        if (fate === "refused" || signal?.aborted === true) {
          throw new PublishError("ERR_BROKER", "not now", false);
        }
        const isHeard = fate === "stored";
        // Write-once, as the stream is.
        if (fate !== "lost" && !there.has(message.hash)) {
          there.add(message.hash);
          if (message.stream !== "") history.put(message.stream as "THSM_REQ", message);
        }
        if (!isHeard) throw new PublishError("ERR_BROKER_UNREACHABLE", "no answer", true);
        return { seq: 1 };
      };
      const log = silentLogger;
      const outbox = new ClientOutbox({
        publisher: { publish },
        directory,
        name: "outbox.knot",
        log,
      });
      const identity = { require: () => history.identity("knot") };
      const health = { haveAll: () => round % 2 === 0 };
      const bus = { client: "knot", outbox, identity, log, health } as unknown as Bus;
      const record = new SessionRecord(bus, history.id(), "zones", "test");
      for (let i = 0; i < requestsPerRound; i++) {
        // On slots, every other request has parts.
        const all = [key, otherKey].slice(0, round % 2 === 0 ? 1 + (i % 2) : 1).map((one) => {
          const { body } = history.request({ client: "", id: "", token: "", requests: 0 }, {});
          history.streams.THSM_REQ.pop();
          const { version: _, client: _c, session: _s, seq: _n, ...fields } = body;
          return Object.assign(fields, { key: one });
        });
        for (const asked of record.request([all[0]!, ...all.slice(1)], Date.now() + 60_000)) {
          const { rid, key: failedKey } = asked.fields;
          const failed = {
            type: "failure" as const,
            rid,
            key: failedKey,
            code: "ERR_DEADLINE",
            reason: "late",
          };
          asked.stored.catch(() => undefined);
          void asked.isTaken.then((isTaken) => isTaken && record.appendInBackground(failed));
        }
        await new Promise((resolve) => setTimeout(resolve, next(4)));
      }
      await record.close(30_000);
      await outbox.drain(20_000);
      await outbox.close();
      const streams = history.streams.THSM_REQ;
      for (const [index, stored] of streams.entries()) stored.seq = index + 1;
      const { findings, summary } = await audited(history);
      expect(summary.requests).to.be.above(requestsPerRound / 2);
      const others = findings.filter(
        ({ code, text }) =>
          !["AUDIT_SESSION_OPEN", "AUDIT_CHAIN_ORDER"].includes(code) &&
          !text.endsWith(`${otherKey}, which was never proposed`),
      );
      expect(others.map(({ text }) => text)).to.deep.equal([]);
    });
  }

  it("reuses a request's NATS subject once the request is known not to be stored, or was stored late and answered", async () => {
    const history = new HistoryBuilder();
    let fate: PublishError | undefined = new PublishError("ERR_STREAM_FULL", "full", false);
    let isThere = false;
    const publish = async ({ stream }: SignedMessage): Promise<{ seq: number }> => {
      await Promise.resolve();
      if (stream === "THSM_REQ" && !isThere && fate !== undefined) throw fate;
      return { seq: 1 };
    };
    const log = silentLogger;
    const name = "outbox.seats";
    const outbox = new ClientOutbox({ publisher: { publish }, directory, name, log });
    const identity = { require: () => history.identity("knot") };
    const health = { haveAll: () => true };
    const bus = { client: "knot", outbox, identity, log, health } as unknown as Bus;
    const record = new SessionRecord(bus, history.id(), "zones", "test");
    const ask = (): PublishedRequest => {
      const { body } = history.request({ client: "", id: "", token: "", requests: 0 }, {});
      const { version: _, client: _c, session: _s, seq: _n, ...fields } = body;
      const [asked] = record.request([fields], Date.now() + 60_000);
      asked.stored.catch(() => undefined);
      return asked;
    };
    for (let i = 0; i < 5; i++) {
      const refused = ask();
      expect(refused.slot?.number).to.equal(0);
      void refused.leave(() => new Promise(() => undefined));
      expect(await refused.isTaken).to.equal(false);
      await turn();
    }
    fate = new PublishError("ERR_BROKER_UNREACHABLE", "no answer", true);
    const doubtful = ask();
    let silent = (): void => undefined;
    void doubtful.leave(() => new Promise((resolve) => (silent = resolve)));
    expect(await doubtful.isTaken).to.equal(true);
    await turn();
    expect(ask().slot?.number, "taken").to.equal(1);
    isThere = true;
    await outbox.drain(10_000);
    await turn();
    silent();
    await turn();
    expect(ask().slot?.number, "free").to.equal(0);
    await record.close(30_000);
    await outbox.close();
  });
});
