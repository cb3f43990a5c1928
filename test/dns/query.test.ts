/** @module The DNS client against servers that close, stall, reorder and garble. */
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { createServer, type AddressInfo, type Server, type Socket } from "node:net";
import { expect } from "chai";
import { assert, nat, property } from "fast-check";
import { wireOf } from "../../src/dns/names.js";
import { Observer, readApex } from "../../src/dns/observer.js";
import { answersUdp, askServer, isServerAddress, replyIn } from "../../src/dns/query.js";
import { Versions } from "../../src/knot/versions.js";
import { reservePort } from "../support/ports.js";
import { VirtualClock } from "../support/virtual-clock.js";

const questions = (count: number) =>
  Array.from({ length: count }, (_, i) => ({ name: `z${i}.test.`, type: 6 }));

/** An authoritative answer whose SOA record points at the question, in its owner and in both of its names. */
function answerTo(query: Buffer): Buffer {
  const question = query.subarray(12, -11);
  const head = Buffer.concat([query.subarray(0, 2), Buffer.from("84000001000100000000", "hex")]);
  const soa = Buffer.from(`c00c0006000100000001001b024e53c00cc00c${"00".repeat(20)}`, "hex");
  return Buffer.concat([head, question, soa]);
}

function framed(message: Buffer): Buffer {
  return Buffer.concat([Buffer.of(message.length >> 8, message.length & 0xff), message]);
}

describe("the DNS query client", () => {
  const clock = new VirtualClock();
  let server: Server | undefined;
  afterEach(() => void server?.close());

  async function serve(handle: (queries: Buffer[], socket: Socket) => void): Promise<string> {
    server = createServer((socket) => {
      socket.on("error", () => undefined);
      socket.on("data", (data: Buffer) => {
        const queries = [];
        for (let at = 0; at < data.length; at += 2 + data.readUInt16BE(at))
          queries.push(data.subarray(at + 2, at + 2 + data.readUInt16BE(at)));
        handle(queries, socket);
      });
    });
    await once(server.listen(0, "127.0.0.1"), "listening");
    return `127.0.0.1@${(server.address() as AddressInfo).port}`;
  }

  const owners = (replies: Awaited<ReturnType<typeof askServer>>): unknown[] =>
    replies.map((one) => (one instanceof Object ? one.records[0]?.owner : one));

  it("gets every answer from a server that reorders answers and closes the connection after a few", async () => {
    const address = await serve((queries, socket) =>
      socket.end(Buffer.concat(queries.slice(0, 7).toReversed().map(answerTo).map(framed))),
    );
    const asked = questions(100);
    expect(owners(await askServer({ address }, asked))).to.deep.equal(asked.map((one) => one.name));
  });

  it("reports a timeout only for the one query that the server never answers", async () => {
    const held: (() => void)[] = [];
    const address = await serve((queries, socket) => {
      const answered = queries.filter((query) => !query.includes(wireOf("z1.test.")));
      held.push(() => void socket.write(Buffer.concat(answered.map(answerTo).map(framed))));
    });
    // Shorter than any other timeout in this process.
    const silenceMs = 2;
    clock.install();
    const replies = askServer({ address }, questions(3), { silenceMs });
    await clock.until("the questions", () => held.length > 0);
    await clock.advance(1);
    for (const answer of held) answer();
    // The answers restart the timeout.
    await clock.until("the answers", () => clock.nextTimeoutMs === silenceMs);
    await clock.advance(silenceMs);
    expect(owners(await replies)).to.deep.equal(["z0.test.", "silent", "z2.test."]);
  });

  it("does not wait longer because of answers that arrive after the deadline", async () => {
    const address = await serve((queries, socket) => {
      for (const [i, query] of queries.entries())
        setTimeout(() => socket.write(framed(answerTo(query))), 300 * i).unref();
    });
    expect(
      await askServer({ address }, questions(20), { silenceMs: 400, totalMs: 200 }),
    ).to.not.satisfy((all: unknown[]) => all.every((one) => one instanceof Object));
  });

  it("does not take a server for silent if the time runs out while it connects, or while it answers", async () => {
    let isAsked = false;
    const address = await serve(([query], socket) => {
      isAsked = true;
      socket.write(framed(answerTo(query!)));
    });
    clock.install();
    const unasked = askServer({ address }, questions(2), { totalMs: 1 });
    clock.elapsedMs += 1;
    expect([await unasked, isAsked]).to.deep.equal([[undefined, undefined], false]);

    // Shorter than any other timeout in this process.
    const slow = askServer({ address }, questions(2), { silenceMs: 3, totalMs: 2 });
    clock.elapsedMs += 1;
    await clock.until("the first answer", () => clock.nextTimeoutMs === 3);
    await clock.advance(3);
    expect(owners(await slow)).to.deep.equal(["z0.test.", undefined]);
  });

  it("gives up if the server sends only garbage, and distinguishes that from running out of time", async () => {
    const address = await serve((_, socket) => socket.write(framed(Buffer.alloc(12, 0xff))));
    expect(new Set(await askServer({ address }, questions(50), { silenceMs: 100 }))).to.have.keys(
      "silent",
    );
    expect(await askServer({ address }, questions(1), { totalMs: 0 })).to.deep.equal([undefined]);
  });

  it("retries a UDP query, and gives up if the server is silent or its port is closed", async () => {
    const [socket, question] = [createSocket("udp4").unref(), questions(1)[0]!];
    // Once it is closed, an ephemeral port could go to the client, which would then hear its own query.
    await once(socket.bind(await reservePort(), "127.0.0.1"), "listening");
    const address = `127.0.0.1@${socket.address().port}`;
    socket.once("message", () =>
      socket.once("message", (query, { port }) => socket.send(answerTo(query), port, "127.0.0.1")),
    );
    expect(await answersUdp(address, question)).to.equal(true);
    expect(await answersUdp(address, question, 50)).to.equal(false);
    await once(socket.close(), "close");
    expect(await answersUdp(address, question, 3_600_000)).to.equal(false);
  });

  it("expands an SOA record to its canonical form", () => {
    const query = Buffer.concat([Buffer.alloc(12), wireOf("a."), Buffer.alloc(15)]);
    expect(replyIn(answerTo(query))?.records[0]?.data).to.deep.equal(
      Buffer.concat([wireOf("ns.a."), wireOf("a."), Buffer.alloc(20)]),
    );
  });

  it("survives any damage to a message, such as a loop of pointers", async () => {
    const good = answerTo(Buffer.concat([Buffer.alloc(12), wireOf("a."), Buffer.alloc(15)]));
    expect(replyIn(Buffer.from(good).fill(Buffer.of(0xc0, 12), 12, 14))).to.equal(undefined);
    await assert(
      property(nat(good.length - 1), nat(255), nat(good.length), (at, byte, end) => {
        const reply = replyIn(
          Buffer.from(good)
            .fill(byte, at, at + 1)
            .subarray(0, end),
        );
        return reply === undefined || reply.records.length <= 1;
      }),
      { seed: 1 },
    );
  });

  it("accepts only numeric IP addresses for servers", () => {
    const texts = ["::1", "192.0.2.1@5353", "localhost", "192.0.2.1:53", "::1@0", "/run/socket"];
    expect(texts.filter(isServerAddress)).to.deep.equal(["::1", "192.0.2.1@5353"]);
  });

  describe("behind the observer of zones", () => {
    it("uses the first address that replies", async () => {
      const address = await serve((queries, socket) => {
        for (const query of queries) socket.write(framed(answerTo(query)));
      });
      const observer = new Observer([`127.0.0.1@${await reservePort()}`, address], 60_000);
      const answers = await observer.askApexes(["a.test.", "b.test."], [6]);
      expect(readApex("b.test.", answers[1]?.[0])).to.have.lengthOf(1);
      expect(readApex("other.test.", answers[1]?.[0])).to.equal("refused");
    });

    it("keeps a zone's records beside another zone's SOA record", () => {
      const key = { owner: "a.test.", type: "DNSKEY", data: Buffer.alloc(8) };
      const records = [key, { ...key, owner: "test.", type: "SOA" }];
      const reply = { rcode: 0, isAuthoritative: true, records };
      expect(readApex("a.test.", reply)).to.deep.equal([key]);
    });

    for (const referred of ["SOA", "DNSKEY"]) {
      it(`takes a secondary for silent if it has the zone, but refers the question for ${referred}`, async () => {
        const address = await serve((queries, socket) => {
          for (const query of queries) {
            const answer = answerTo(query);
            const isSoa = query.readUInt16BE(query.length - 15) === 6;
            if (isSoa === (referred === "SOA")) answer.writeUInt16BE(0x80_00, 2);
            socket.write(framed(answer));
          }
        });
        const all = await new Versions().published([{ id: "s", addresses: [address] }], ["a."]);
        expect(all.get("a.")).to.deep.equal({ versions: [], silent: ["s"], isAnswered: false });
      });
    }
  });
});
