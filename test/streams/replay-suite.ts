/** @module A replay asks for many messages at once where the server knows that, and brings the same whatever becomes of it. */
import { join } from "node:path";
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { expect } from "chai";
import { connect, type NatsConnection } from "nats";
import { silentLogger } from "../../src/base/log.js";
import { connectNats } from "../../src/streams/connection/connection.js";
import { Publisher } from "../../src/streams/access/publish.js";
import { StreamReader } from "../../src/streams/access/read.js";
import { allKeys, streamNames } from "../../src/streams/wire/subjects.js";
import { auditorName, startCluster, type TestCluster } from "../support/cluster.js";
import { failure } from "../support/errors.js";
import { startNatsServer } from "../support/nats-server.js";
import { versionOf } from "../support/nats-servers.js";
import { NatsProxy, type Lie, type Packet } from "../support/proxy.js";
import { messageHeaders } from "../../src/streams/connection/headers.js";
import { keyMessage } from "./messages.js";
import { VirtualClock } from "../support/virtual-clock.js";

const count = 400;

const isBatch = ({ way, payload }: Packet) => way === "up" && payload.includes('"batch"');
const isOfBatch = ({ headers }: Packet) => headers.includes("Nats-Num-Pending");
const seqOf = ({ headers }: Packet) => Number(/\nNats-Sequence: (\d+)/.exec(headers)?.[1]);
const questions =
  (change: (query: { seq: number; batch: number }) => object): Lie =>
  (packet) => {
    if (!isBatch(packet)) return [packet];
    const query = change(JSON.parse(packet.payload.toString()));
    return [{ ...packet, payload: Buffer.from(JSON.stringify(query)) }];
  };
const answers =
  (change: (packet: Packet) => Packet[]): Lie =>
  (packet) =>
    isOfBatch(packet) ? change(packet) : [packet];

const troublesOfQuestions: Record<string, Lie> = {
  "is not asked for": (packet) => (isBatch(packet) ? [] : [packet]),
  "begins elsewhere": questions(({ seq, batch }) => ({ seq: seq + 7, batch })),
  "ends early": questions(({ seq }) => ({ seq, batch: 5 })),
  "goes on and on": questions(() => ({ seq: 1, batch: count })),
};
const troublesOfAnswers: Record<string, Lie> = {
  "has holes": answers((packet) => (seqOf(packet) % 10 === 0 ? [] : [packet])),
  "breaks off": answers((packet) => (seqOf(packet) < 50 ? [packet] : [])),
  "comes twice": answers((packet) => [packet, packet]),
  "has no numbers": answers((packet) => [
    { ...packet, headers: packet.headers.replace("\nNats-Sequence: ", "$&x") },
  ]),
};

async function hashesOf(reader: StreamReader, from: number, to: number): Promise<string[]> {
  const found: string[] = [];
  for await (const entry of reader.replay(streamNames.keys, from, to)) {
    found.push("message" in entry ? entry.message.hash : "junk");
  }
  return found;
}

export function describeReplay(binary: string): void {
  describe(`a replay from ${binary}`, () => {
    const clock = new VirtualClock();
    const knowsBatches = !/^2\.(9|10)\./.test(versionOf(binary));
    let cluster: TestCluster;
    let proxy: NatsProxy;
    let connection: NatsConnection;
    let hashes: string[];

    before(async () => {
      cluster = await startCluster({ natsServer: () => binary, nodes: ["n1", "n2"] });
      proxy = await NatsProxy.start(cluster.server.url);
      connection = await logIn("alice");
      const publisher = new Publisher(connection, new StreamReader(connection), "alice");
      hashes = [];
      for (let i = 0; i < count; i++) {
        const message = keyMessage(cluster.key("alice"), { i });
        await publisher.publish(message);
        hashes.push(message.hash);
      }
      publisher.close();
    });
    afterEach(() => (proxy.lie = proxy.tap = undefined));
    after(async () => {
      await connection.close();
      proxy.close();
      await cluster.stop();
    });

    function logIn(name: string): Promise<NatsConnection> {
      const servers = [`nats://127.0.0.1:${proxy.port}`];
      const loginFile = join(cluster.dir, `${name}.nk`);
      return connectNats({ servers, name, loginFile, log: silentLogger, timeoutMs: 20_000 });
    }

    function replay(from: number, to: number, by = connection): Promise<string[]> {
      return hashesOf(new StreamReader(by), from, to);
    }

    it("begins and ends where it is told to", async () => {
      for (const to of [1, 2, 3, 129, 130, 131, 257, count]) {
        expect(await replay(2, to)).to.deep.equal(hashes.slice(1, to));
      }
    });

    it("needs one request per message only before nats-server 2.11", async () => {
      // A timeout would make it ask for each, too.
      clock.install();
      let asked = 0;
      proxy.tap = ({ subject }) => (asked += subject.includes("DIRECT.GET") ? 1 : 0);
      expect(await replay(1, count)).to.deep.equal(hashes);
      if (knowsBatches) expect(asked).to.equal(4);
      else expect(asked).to.be.at.least(count);
    });

    it("does not keep waiting for batches that an auditor cannot receive", async () => {
      const auditor = await logIn(auditorName);
      let [batches, found] = [0, 0];
      proxy.tap = (packet) => {
        if (isBatch(packet)) batches += 1;
        if (seqOf(packet) > 0) found += 1;
      };
      clock.install();
      const replayed = replay(1, count, auditor);
      await clock.until("the first message of two batches", () => found >= 2);
      await auditor.flush();
      // Long enough to give up these two. The wait for a further batch would not end.
      await clock.advance(200);
      expect(await replayed).to.deep.equal(hashes);
      clock.uninstall();
      await auditor.close();
      // Those that are asked for before the first one has ended.
      expect(batches).to.equal(2);
    });

    const troubles = { ...troublesOfQuestions, ...(knowsBatches ? troublesOfAnswers : {}) };
    for (const [what, lie] of Object.entries(troubles)) {
      it(`is complete when a batch ${what}`, async () => {
        let lies = 0;
        proxy.lie = (packet, link) => {
          const told = lie(packet, link);
          if (told.length !== 1 || told[0] !== packet) lies += 1;
          return told;
        };
        expect(await replay(1, count)).to.deep.equal(hashes);
        expect(lies).to.be.above(0);
      });
    }

    if (knowsBatches) {
      it("keeps using batches after a server has returned a batch of one message", async () => {
        clock.install();
        const reader = new StreamReader(connection);
        await hashesOf(reader, 1, count);
        proxy.lie = questions(({ seq }) => ({ seq, batch: 1 }));
        await hashesOf(reader, 1, 10);
        let asked = 0;
        proxy.lie = undefined;
        proxy.tap = ({ subject }) => (asked += subject.includes("DIRECT.GET") ? 1 : 0);
        expect(await hashesOf(reader, 1, count)).to.deep.equal(hashes);
        expect(asked).to.equal(4);
      });
    }

    it("leaves out what was erased, in the middle of a batch and at its ends", async () => {
      // Ours let nobody erase.
      const server = await startNatsServer({ dir: join(cluster.dir, "bare"), binary });
      const bare = await connect({ servers: server.url });
      try {
        const { streams } = await jetstreamManager(bare);
        await streams.add({ name: streamNames.keys, subjects: [allKeys], allow_direct: true });
        const stored = Array.from({ length: 200 }, (_, i) =>
          keyMessage(cluster.key("alice"), { i }),
        );
        for (const one of stored) {
          await jetstream(bare).publish(one.subject, one.payload, { headers: messageHeaders(one) });
        }
        const erased = [1, 50, 51, 128, 129, 199];
        for (const seq of erased) await streams.deleteMessage(streamNames.keys, seq);
        const left = stored.filter((_, i) => !erased.includes(i + 1)).map(({ hash }) => hash);
        expect(await replay(1, stored.length, bare)).to.deep.equal(left);
      } finally {
        await bare.close();
        await server.stop();
      }
    });

    it("fails where the stream ends before it should", async () => {
      await failure(replay(count - 5, count + 5), "ERR_BROKER_UNREACHABLE");
    });
  });
}
