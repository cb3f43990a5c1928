/** A replay asks for many messages at once where the server knows that, and brings the same whatever becomes of it. */
import { join } from "node:path";
import { expect } from "chai";
import type { NatsConnection } from "nats";
import { silentLogger } from "../../src/log.js";
import { connectBus } from "../../src/streams/connection.js";
import { Publisher } from "../../src/streams/publish.js";
import { StreamReader } from "../../src/streams/read.js";
import { streamNames } from "../../src/streams/subjects.js";
import { auditorName, startCluster, type TestCluster } from "../support/cluster.js";
import { failure } from "../support/errors.js";
import { natsServers } from "../support/nats-servers.js";
import { NatsProxy, type Lie, type Packet } from "../support/proxy.js";
import { keyMessage } from "./messages.js";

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

const troubles: Record<string, Lie> = {
  "is not asked for": (packet) => (isBatch(packet) ? [] : [packet]),
  "begins elsewhere": questions(({ seq, batch }) => ({ seq: seq + 7, batch })),
  "ends early": questions(({ seq }) => ({ seq, batch: 5 })),
  "goes on and on": questions(() => ({ seq: 1, batch: count })),
  "has holes": answers((packet) => (seqOf(packet) % 10 === 0 ? [] : [packet])),
  "breaks off": answers((packet) => (seqOf(packet) < 50 ? [packet] : [])),
  "comes twice": answers((packet) => [packet, packet]),
  "has no numbers": answers((packet) => [
    { ...packet, headers: packet.headers.replace("\nNats-Sequence: ", "$&x") },
  ]),
};

for (const binary of natsServers) {
  describe(`a replay from ${binary}`, () => {
    let cluster: TestCluster;
    let proxy: NatsProxy;
    let connection: NatsConnection;
    let hashes: string[];

    before(async () => {
      cluster = await startCluster({ natsServer: () => binary });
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
      return connectBus({ servers, name, loginFile, log: silentLogger, timeoutMs: 20_000 });
    }

    async function replay(from: number, to: number, by = connection): Promise<string[]> {
      const found: string[] = [];
      for await (const entry of new StreamReader(by).replay(streamNames.keys, from, to)) {
        found.push("message" in entry ? entry.message.hash : "junk");
      }
      return found;
    }

    it("begins and ends where it is told to", async () => {
      for (const to of [1, 2, 3, 129, 130, 131, 257, count]) {
        expect(await replay(2, to)).to.deep.equal(hashes.slice(1, to));
      }
    });

    it("takes a question for each message only before 2.11", async () => {
      const isOld = /^2\.(9|10)\./.test(connection.info?.version ?? "");
      // A machine that stands still for a moment makes it ask for each, too.
      let fewest = Infinity;
      for (let turn = 0; turn < 10; turn++) {
        let asked = 0;
        proxy.tap = ({ subject }) => (asked += subject.includes("DIRECT.GET") ? 1 : 0);
        expect(await replay(1, count)).to.deep.equal(hashes);
        fewest = Math.min(fewest, asked);
      }
      if (isOld) expect(fewest).to.be.at.least(count);
      else expect(fewest).to.equal(4);
    });

    it("does not wait for batch after batch that an auditor never gets", async () => {
      const auditor = await logIn(auditorName);
      let fewest = Infinity;
      for (let turn = 0; turn < 3; turn++) {
        let batches = 0;
        proxy.tap = (packet) => (batches += isBatch(packet) ? 1 : 0);
        expect(await replay(1, count, auditor)).to.deep.equal(hashes);
        fewest = Math.min(fewest, batches);
      }
      await auditor.close();
      // Those that are asked for before the first one has ended.
      expect(fewest).to.equal(2);
    });

    for (const [what, lie] of Object.entries(troubles)) {
      it(`is whole when a batch ${what}`, async () => {
        proxy.lie = lie;
        expect(await replay(1, count)).to.deep.equal(hashes);
      });
    }

    it("fails where the stream ends before it should", async () => {
      await failure(replay(count - 5, count + 5), "ERR_BROKER_UNREACHABLE");
    });
  });
}
