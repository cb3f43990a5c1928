/** @module `tailHistory` resumes from any position that it has reported, and reports what it cannot read. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { jetstreamManager, type StreamAPI } from "@nats-io/jetstream";
import { expect } from "chai";
import { connect, type NatsConnection } from "nats";
import {
  tailHistory,
  type TailLine,
  type TailOptions,
  type TailPosition,
} from "../../src/audit/index.js";
import { Publisher } from "../../src/streams/access/publish.js";
import { StreamReader } from "../../src/streams/access/read.js";
import { provision } from "../../src/streams/layout/provision.js";
import { assembleMessage } from "../../src/streams/wire/envelope.js";
import { keptStreams } from "../../src/streams/wire/subjects.js";
import { startNatsServer, type NatsServer } from "../support/nats-server.js";
import { memoryHistory } from "./audited.js";
import { honestHistory, type Streams } from "./history.js";

const size = 1 << 20;
const limits = { requests: size, shares: size, audit: size, keys: size, deals: size };

describe("the position of a tail", () => {
  const history = honestHistory();
  const total = keptStreams.reduce((sum, stream) => sum + history.streams[stream].length, 0);
  const shares = history.streams.THSM_SHARE.length;
  let directory: string;
  let server: NatsServer;
  let connection: NatsConnection;
  let streams: StreamAPI;
  let saved: TailPosition | undefined;

  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), "thsm-tail-"));
    server = await startNatsServer({ dir: directory });
    connection = await connect({ servers: server.url });
    ({ streams } = await jetstreamManager(connection));
    await provision(connection, limits, history.nodes, 1);
    saved = undefined;
  });

  afterEach(async () => {
    await connection.close();
    await server.stop();
    await rm(directory, { recursive: true, force: true });
  });

  async function publish(messages: Partial<Streams>): Promise<void> {
    const publisher = new Publisher(connection, new StreamReader(connection), "test");
    for (const stream of keptStreams)
      for (const { subject, payload, signature } of messages[stream] ?? [])
        await publisher.publish(assembleMessage(stream, subject, payload, signature));
    publisher.close();
  }

  /** Resumes, and stops in an orderly way after this many lines. */
  async function take(count: number, options: Partial<TailOptions> = {}): Promise<TailLine[]> {
    const stopping = new AbortController();
    const onPosition = async (position: TailPosition): Promise<void> => {
      saved = await Promise.resolve(position);
      if (count === 0) stopping.abort();
    };
    const all = { last: 0, signal: stopping.signal, from: saved, onPosition, ...options };
    const lines: TailLine[] = [];
    for await (const line of tailHistory(connection, history.cluster, all))
      if (lines.push(line) === count) stopping.abort();
    return lines;
  }

  const idsOf = (lines: readonly TailLine[]): string[] =>
    lines.map(({ stream, seq }) => `${stream} ${seq}`);

  it("yields every entry once across orderly restarts", async () => {
    await take(0);
    await publish(history.streams);
    const lines: TailLine[] = [];
    while (lines.length < total) lines.push(...(await take(Math.min(7, total - lines.length))));
    expect(new Set(idsOf(lines)).size).to.equal(total);
  });

  it("is reported before the first line, and does not include a line that is being written", async () => {
    await publish(history.streams);
    const onPosition = async (one: TailPosition): Promise<void> =>
      void (saved = await Promise.resolve(one));
    const options = { last: 3, signal: new AbortController().signal, onPosition };
    const lines = tailHistory(connection, history.cluster, options);
    const { value: first } = await lines.next();
    await lines.return(undefined);
    expect(await take(1)).to.deep.equal([first]);
  });

  it("reads trimmed entries from the archive, and reports the others despite a filter", async () => {
    await take(0);
    await publish({ THSM_SHARE: history.streams.THSM_SHARE });
    await streams.purge("THSM_SHARE", { keep: 1 });
    const THSM_SHARE = history.streams.THSM_SHARE.slice(0, 2);
    const archive = () => Promise.resolve(memoryHistory({ ...history.streams, THSM_SHARE }));
    const start = saved;
    const lines = await take(4, { archive });
    expect(lines.map(({ seq }) => seq)).to.deep.equal([1, 2, 3, shares]);
    expect(lines[2]?.lost).to.deep.equal({ first: 3, last: shares - 1 });
    const [filtered] = await take(1, { from: start, client: "nobody" });
    expect(filtered?.lost).to.deep.equal({ first: 1, last: shares - 1 });
  });

  for (const [length, count] of [
    ["shorter", 2],
    ["equally long", 3],
    ["longer", 4],
  ] as const) {
    it(`reports a recreated stream that is ${length}, and reads it from its start`, async () => {
      await publish({ THSM_SHARE: history.streams.THSM_SHARE.slice(0, 3) });
      await take(0);
      const { config } = await streams.info("THSM_SHARE");
      await streams.delete("THSM_SHARE");
      await streams.add(config);
      await publish({ THSM_SHARE: history.streams.THSM_SHARE.slice(-count) });
      const [report, ...lines] = await take(1 + count);
      expect(report?.text).to.contain("AUDIT_ROLLED_BACK");
      expect(lines.map(({ seq }) => seq)).to.deep.equal([1, 2, 3, 4].slice(0, count));
    });
  }
});
