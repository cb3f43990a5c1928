/** What becomes of a message by what servers of all versions answer to it. */
import { join } from "node:path";
import { expect } from "chai";
import type { NatsConnection } from "nats";
import type { HsmErrorCode } from "../../src/base/errors.js";
import { silentLogger } from "../../src/base/log.js";
import { connectNats } from "../../src/streams/connection/connection.js";
import {
  Publisher,
  PublishError,
  type PublishLimits,
  type Stored,
} from "../../src/streams/access/publish.js";
import { StreamReader } from "../../src/streams/access/read.js";
import { startCluster, type TestCluster } from "../support/cluster.js";
import { failure } from "../support/errors.js";
import { NatsProxy } from "../support/proxy.js";
import { request } from "./messages.js";
import { settled, VirtualClock } from "../support/virtual-clock.js";

/** An answer without payload is a status line; "silence" is none. */
interface Spoken {
  readonly headers?: string;
  readonly body?: object;
}
type Answer = Spoken | "silence";

const refused = (err_code: number, code: number, description: string): Spoken => ({
  body: { error: { code, err_code, description }, stream: "THSM_REQ", seq: 0 },
});
const noLeader: Answer = { headers: "NATS/1.0 503\r\n\r\n" };

describe("JetStream's reply to a publish", () => {
  const clock = new VirtualClock();
  let cluster: TestCluster;
  let proxy: NatsProxy;
  let connection: NatsConnection;
  let publisher: Publisher;
  /** Given in the stream's place; behind them the stream answers itself. */
  let answers: Answer[];
  let ids: string[];
  let replies: string[];
  let hasReachedStream: boolean;

  before(async () => {
    cluster = await startCluster({ nodes: ["n1", "n2"] });
    proxy = await NatsProxy.start(cluster.server.url);
    connection = await connectNats({
      servers: [`nats://127.0.0.1:${proxy.port}`],
      name: "alice",
      loginFile: join(cluster.dir, "alice.nk"),
      log: silentLogger,
      timeoutMs: 20_000,
    });
    proxy.lie = (packet, link) => {
      if (packet.way === "down" || !packet.subject.startsWith("thsm.v1.req.")) return [packet];
      ids.push(/Nats-Msg-Id: *(\S+)/.exec(packet.headers)?.[1] ?? "");
      replies.push(packet.reply);
      const answer = answers.shift();
      hasReachedStream = answer === undefined;
      if (answer === undefined) return [packet];
      if (answer === "silence") return [];
      const { headers = "", body } = answer;
      const payload = Buffer.from(body === undefined ? "" : JSON.stringify(body));
      link.deliver(packet.reply, payload, headers);
      return [];
    };
  });
  beforeEach(() => {
    [answers, ids, replies, hasReachedStream] = [[], [], [], false];
    clock.install();
    publisher = new Publisher(connection, new StreamReader(connection), "alice");
  });
  afterEach(() => publisher.close());
  after(async () => {
    await connection.close();
    proxy.close();
    await cluster.stop();
  });

  /** Time passes only between tries, so that the publisher has every answer before its next step. */
  async function publish(options: PublishLimits = {}): Promise<Stored> {
    const stored = publisher.publish(request(cluster.key("alice")), options);
    for (const isOver = settled(stored); ; await clock.advance(100)) {
      await connection.flush();
      if (isOver() || hasReachedStream) return await stored;
    }
  }

  async function mayBeStored(code: HsmErrorCode, stored: Promise<Stored>): Promise<boolean> {
    const error = await failure(stored, code);
    if (!(error instanceof PublishError)) throw error;
    return error.mayBeStored;
  }

  const passing: Record<string, Answer> = {
    "a repeat without a number (until 2.10)": {
      body: { stream: "THSM_REQ", seq: 0, duplicate: true },
    },
    "a repeat in process (from 2.11 on)": refused(10158, 409, "duplicate message id is in process"),
    "no leader": refused(10008, 503, "JetStream system temporarily unavailable"),
    "nobody listens": noLeader,
    "too many requests": {
      headers: "NATS/1.0 429 Too Many Requests\r\n\r\n",
      ...refused(10167, 429, "too many requests"),
    },
    "a lead that was lost, without a number": { body: { error: { code: 503, description: "x" } } },
    "a sequence that does not fit": refused(10063, 503, "expected stream sequence does not match"),
    "a stream that is offline": refused(10118, 500, "stream is offline"),
    "a store that was closed": refused(10077, 503, "store is closed"),
    "a full disk, of one server": refused(10077, 503, "write x: no space left on device"),
    "no storage, of one server": refused(10023, 503, "insufficient resources"),
  };
  for (const [name, answer] of Object.entries(passing)) {
    it(`causes a retry if it is a transient error: ${name}`, async () => {
      answers = [answer, answer];
      const { seq } = await publish();
      expect(seq).to.be.above(0);
      expect(ids).to.have.lengthOf(3);
      expect(new Set(ids)).to.have.lengthOf(1);
    });
  }

  it("cannot be forged by a stored message that another member has delivered to the reply subject", async () => {
    const headers = "NATS/1.0\r\nNats-Stream: THSM_KEY\r\nNats-Sequence: 1\r\n\r\n";
    answers = [{ headers, body: { stream: "THSM_REQ", seq: 1e12 } }];
    expect((await publish()).seq).to.be.below(1e12);
  });

  it("goes to a reply subject that cannot be guessed from the previous reply subject", async () => {
    await publish();
    await publish();
    const [one, two] = replies.map((subject) => subject.split(".").at(-1));
    expect(one)
      .to.match(/^[0-9a-f-]{36}$/)
      .and.not.equal(two);
  });

  const final: [string, Answer, HsmErrorCode][] = [
    ["too long", refused(10054, 400, "message size exceeds maximum allowed"), "ERR_BROKER"],
    ["sealed", refused(10109, 400, "invalid operation on sealed stream"), "ERR_BROKER"],
    ["too large", refused(10077, 503, "message to large"), "ERR_BROKER"],
    ["a full stream", refused(10077, 503, "maximum bytes exceeded"), "ERR_STREAM_FULL"],
    ["a full account", refused(10002, 400, "resource limits exceeded"), "ERR_STREAM_FULL"],
  ];
  for (const [name, answer, code] of final) {
    it(`ends the publish as certainly not stored if it is a permanent error: ${name}`, async () => {
      answers = [answer];
      const stored = publisher.publish(request(cluster.key("alice")));
      expect(await mayBeStored(code, stored)).to.equal(false);
      expect(ids).to.have.lengthOf(1);
    });
  }

  it("marks the message as possibly stored if it is a permanent error that follows an unanswered try", async () => {
    answers = ["silence", refused(10054, 400, "message size exceeds maximum allowed")];
    expect(await mayBeStored("ERR_BROKER", publish())).to.equal(true);
  });

  it("that never arrives leaves open whether the message is stored", async () => {
    answers = ["silence"];
    expect(await mayBeStored("ERR_BROKER_UNREACHABLE", publish({ timeoutMs: 300 }))).to.equal(true);
  });

  it("marks the message as certainly not stored at the deadline if every try was turned away", async () => {
    answers = Array.from({ length: 9 }, () => noLeader);
    expect(await mayBeStored("ERR_BROKER_UNREACHABLE", publish({ timeoutMs: 300 }))).to.equal(
      false,
    );
  });

  it("causes a retry under a new message id if it is repeatedly the error 'duplicate message id is in process'", async () => {
    const lost = refused(10158, 409, "duplicate message id is in process");
    answers = Array.from({ length: 9 }, () => lost);
    const { seq } = await publish();
    expect(seq).to.be.above(0);
    expect(ids.at(-1)).to.equal(`${ids[0]}.1`);
  });
});
