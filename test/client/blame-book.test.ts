import { expect } from "chai";
import type { Msg, NatsConnection } from "nats";
import { BlameBook } from "../../src/client/blame/blame-book.js";
import { ledgerSubjects } from "../../src/keys/evidence/ledger.js";
import type { Cluster } from "../../src/identity/cluster.js";
import { silentLogger } from "../../src/base/log.js";
import type { StreamReader } from "../../src/streams/access/read.js";
import { VirtualClock } from "../support/virtual-clock.js";

describe("one of a hundred clients that share misbehaviour reports", () => {
  const clock = new VirtualClock();
  const named = (role: string, count: number): object[] =>
    Array.from({ length: count }, (_, i) => ({ role, name: `${role}${i}` }));
  const nodes = named("node", 5);
  const cluster = { nodes, members: [...nodes, ...named("client", 100)] } as unknown as Cluster;
  let read: string[];
  let ring: (error: null, bell: Partial<Msg>) => void;
  let book: BlameBook;
  const open = (pollMs: number): void => {
    read = [];
    clock.install();
    const connection = {
      subscribe(_: string, { callback }: { callback: typeof ring }) {
        ring = callback;
        return { unsubscribe() {} };
      },
    };
    const reader = { lastEntry: async (_: string, subject: string) => void read.push(subject) };
    book = new BlameBook({
      cluster,
      client: "client0",
      connection: connection as unknown as NatsConnection,
      reader: reader as unknown as StreamReader,
      publisher: { publish: () => expect.fail() },
      identity: { require: () => expect.fail() },
      log: silentLogger,
      onChange: () => undefined,
      pollMs,
    });
  };
  afterEach(() => book.close());

  it("fetches only the report that NATS has announced as new", async () => {
    open(60_000);
    for (const client of ["client7", "nobody", "client7"]) {
      ring(null, { subject: `thsm.v1.stored.audit.blame.${client}.node2` });
    }
    await clock.advance(1000);
    expect(read).to.deep.equal(["thsm.v1.audit.blame.client7.node2"]);
  });

  it("reads only some of the other clients' reports in each poll, and all of them over several polls", async () => {
    open(1000);
    const all = ledgerSubjects(cluster);
    await clock.advance(1500);
    expect(read.length).to.be.within(1, all.length - 1);
    await clock.advance(1000 * Math.ceil(all.length / read.length));
    expect(read).to.include.members(all);
  });
});
