/** @module What a client's process leaves behind: on disk, however it ends, and on the streams by the next one. */
import { expect } from "chai";
import { appendFileSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { OrphanedFiles } from "../../src/client/outbox/orphaned-files.js";
import { ClientOutbox } from "../../src/client/outbox/outbox.js";
import { SessionChain } from "../../src/client/signing/session-chain.js";
import type { HsmError } from "../../src/base/errors.js";
import { silentLogger } from "../../src/base/log.js";
import type { SignedMessage } from "../../src/streams/wire/envelope.js";
import { readAuditEvent } from "../../src/streams/wire/open.js";
import { PublishError } from "../../src/streams/access/publish.js";
import { eventually } from "../support/eventually.js";
import { failure } from "../support/errors.js";
import { replacements } from "../support/replace.js";
import { HistoryBuilder } from "../audit/history.js";

const name = "outbox.knot";
const history = new HistoryBuilder();
const { cluster } = history;
const key = history.identity("knot");

describe("a client's outbox", () => {
  let directory: string;
  /** What the streams have, in order. */
  let stored: SignedMessage[];
  /** Why they take nothing. */
  let refusal: HsmError | undefined;
  let isSilent: boolean;
  const open: ClientOutbox[] = [];

  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), "thsm-outbox-"));
    [stored, refusal, isSilent] = [[], undefined, false];
  });
  afterEach(async () => {
    for (const one of open.splice(0)) await one.close();
    rmSync(directory, { recursive: true, force: true });
  });

  function outbox(options: { directory?: string; mostBytes?: number } = {}): ClientOutbox {
    const publish = async (message: SignedMessage): Promise<{ seq: number }> => {
      if (isSilent) return await new Promise(() => undefined);
      if (refusal !== undefined) throw refusal;
      stored.push(message);
      return await Promise.resolve({ seq: stored.length });
    };
    const one = new ClientOutbox({
      publisher: { publish },
      directory,
      name,
      log: silentLogger,
      ...options,
    });
    open.push(one);
    return one;
  }

  /** A process that takes over what others left; their files are free once they are closed. */
  async function next(): Promise<OrphanedFiles> {
    const reader = {
      isClosed: false,
      lastEntry: async (_: string, subject: string) => {
        const message = stored.findLast(
          (one) => one.subject === subject || `${subject.replace(/\*$/, "")}0` === one.subject,
        );
        return await Promise.resolve(
          message && { seq: 1, message: { ...message, seq: 1, time: "" } },
        );
      },
    };
    const identity = { isOpen: true, require: () => key };
    const options = { directory, name, client: "knot", cluster, reader, identity };
    const left = new OrphanedFiles({ ...options, outbox: outbox(), log: silentLogger });
    left.takeOver();
    await left.idle();
    return left;
  }
  const types = (): (string | undefined)[] => stored.map((one) => readAuditEvent(one)?.type);
  const opened = { type: "session-opened" as const, token: "zones", application: "test" };
  const failed = {
    type: "failure" as const,
    key: history.key,
    code: "ERR_DEADLINE",
    reason: "late",
  };

  it("leaves unstored events to the next process, which publishes them and closes the session", async () => {
    isSilent = true;
    const first = outbox();
    const session = history.id();
    const chain = new SessionChain("knot", session);
    const event = chain.sign(key, opened);
    const result = { type: "result", rid: history.id(), key: history.key, epoch: 0 } as const;
    const whole = { ...result, quorum: [1, 2], signatures: ["AA"], elapsedMs: 1 };
    await first.note(session, { event, requests: 2, unsaid: [whole] });
    await first.enqueue(event);
    await first.enqueue(chain.sign(key, { ...failed, rid: history.id() }));
    await first.close();
    const [file = ""] = readdirSync(directory);
    // The machine stopped in the middle of a line.
    appendFileSync(join(directory, file), '{"stream":"THSM_AUDIT","subj');
    isSilent = false;
    await next();
    await eventually("the end", () => stored.length === 4 || undefined);
    expect(types()).to.deep.equal(["session-opened", "failure", "result", "session-closed"]);
    expect(readAuditEvent(stored[3] as SignedMessage)).to.include({ requests: 2, n: 4 });
    for (const one of open.splice(0)) await one.close();
    expect(readdirSync(directory)).to.deep.equal([]);
    await next();
    expect(stored).to.have.lengthOf(4);
  });

  describe("under steady load", () => {
    const replace = replacements();

    /** Enqueues within one tick and at one time, so that no timer runs in between, and a stall is no pause in the load. */
    function load(one: ClientOutbox, chain: SessionChain, count: number): SignedMessage[] {
      const events = Array.from({ length: count }, () =>
        chain.sign(key, { ...failed, rid: history.id() }),
      );
      const nowMs = performance.now();
      replace.value(performance, "now", () => nowMs);
      for (const event of events) void one.enqueue(event);
      replace.restore();
      return events;
    }

    it("publishes the first events at once, and the others together and in order", async () => {
      const events = load(outbox(), new SessionChain("knot", history.id()), 50);
      expect(stored.length).to.be.within(32, 49);
      await eventually("the burst", () => stored.length === 50 || undefined);
      expect(stored).to.deep.equal(events);
    });

    it("publishes a queued event even if no further acknowledgement arrives from NATS", async () => {
      isSilent = true;
      const events = load(outbox(), new SessionChain("knot", history.id()), 33);
      isSilent = false;
      await eventually("the burst", () => stored.length > 0 || undefined);
      expect(stored).to.deep.equal(events.slice(32));
    });

    it("publishes a session's closing event without delay, but after the session's results", () => {
      const [one, chain] = [outbox(), new SessionChain("knot", history.id())];
      const events = load(one, chain, 50);
      const end = chain.sign(key, { type: "session-closed", requests: 50 });
      void one.publish(end);
      expect(stored).to.deep.equal([...events, end]);
    });
  });

  it("closes a crashed process's session with the request count from the stream if the outbox file is outdated", async () => {
    isSilent = true;
    const asked = history.openSession();
    const { client, id: session } = asked;
    const sign = (seq: number): SignedMessage => {
      const { body } = history.request({ ...asked, requests: seq - 1 });
      const subject = { kind: "request", client, session, seat: 0 } as const;
      return history.sign("knot", "THSM_REQ", subject, body);
    };
    const event = new SessionChain("knot", session).sign(key, opened);
    const first = outbox();
    await first.note(session, { event, requests: 1, unsaid: [] });
    await first.enqueue(sign(1));
    await first.close();
    // The file of a machine that lost its power lacks the end.
    stored.push(event, sign(7));
    isSilent = false;
    await next();
    const end = await eventually("the end", () =>
      stored
        .filter(({ stream }) => stream === "THSM_AUDIT")
        .map((one) => readAuditEvent(one))
        .find((one) => one?.type === "session-closed"),
    );
    expect(end).to.include({ requests: 7 });
  });

  it("does not take over the file of a running process", async () => {
    isSilent = true;
    const session = history.id();
    const event = new SessionChain("knot", session).sign(key, opened);
    const first = outbox();
    first.hold(session, { event, requests: 0, unsaid: [] });
    await first.enqueue(event);
    isSilent = false;
    await next();
    expect(stored).to.deep.equal([]);
  });

  it("drops a request that NATS has certainly not stored, and republishes a request that NATS may have stored", async () => {
    const session = history.id();
    const requests = [1, 2].map((seq) => {
      const { body } = history.request({
        client: "knot",
        id: session,
        token: "zones",
        requests: 0,
      });
      const subject = { kind: "request", client: "knot", session, rid: body.rid } as const;
      return history.sign("knot", "THSM_REQ", subject, Object.assign({}, body, { seq }));
    });
    const first = outbox();
    const taken: number[] = [];
    for (const [index, request] of requests.entries()) {
      refusal = new PublishError("ERR_BROKER_UNREACHABLE", "no answer", index === 1);
      await failure(
        first.ask(request, { timeoutMs: 1 }, () => taken.push(index)),
        "ERR_BROKER_UNREACHABLE",
      );
    }
    expect(taken).to.deep.equal([1]);
    await first.close();
    refusal = undefined;
    await next();
    await eventually("the request", () => stored.length > 0 || undefined);
    expect(stored.map(({ hash }) => hash)).to.deep.equal([requests[1]?.hash]);
  });

  it("keeps events in order while the stream is full, and fails callers that cannot wait", async () => {
    refusal = new PublishError("ERR_STREAM_FULL", "no room", false);
    const one = outbox({ mostBytes: 500 });
    const chain = new SessionChain("knot", history.id());
    const events = Array.from({ length: 5 }, () =>
      chain.sign(key, { ...failed, rid: history.id() }),
    );
    const refused = failure(one.refusal("THSM_AUDIT"), "ERR_STREAM_FULL");
    for (const event of events) await one.enqueue(event);
    await refused;
    expect(one.isFull).to.equal(true);
    refusal = undefined;
    await one.drain(10_000);
    expect(stored.map(({ hash }) => hash)).to.deep.equal(events.map(({ hash }) => hash));
    expect(one.isFull).to.equal(false);
  });

  it("continues in memory if it cannot write its file", async () => {
    const one = outbox({ directory: join(directory, "none") });
    await one.enqueue(new SessionChain("knot", history.id()).sign(key, opened));
    await one.drain(10_000);
    expect(types()).to.deep.equal(["session-opened"]);
  });
});
