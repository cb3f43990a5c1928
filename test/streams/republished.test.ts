/** @module A node accepts a republished request only if THSM_REQ has it, whatever a member has NATS send there. */
import { expect } from "chai";
import type { Msg, NatsConnection } from "nats";
import { messageHeaders, type SignedMessage } from "../../src/streams/envelope.js";
import { republishedRequest } from "../../src/streams/republished.js";
import { allRequests, storedSubject } from "../../src/streams/subjects.js";
import { startCluster, type TestCluster } from "../support/cluster.js";
import { eventually } from "../support/eventually.js";
import { natsServers, versionOf } from "../support/nats-servers.js";
import { request } from "./messages.js";
import { rawHeaders } from "./raw-headers.js";

for (const binary of natsServers) {
  describe(`republished requests on nats-server ${versionOf(binary)}`, function () {
    this.timeout(60_000);
    const received: Msg[] = [];
    let cluster: TestCluster;
    let alice: NatsConnection;
    let node: NatsConnection;
    let message: SignedMessage;

    before(async () => {
      cluster = await startCluster({ nodes: ["n1", "n2"], natsServer: () => binary });
      [alice, node] = [await cluster.connect("alice"), await cluster.connect("n1")];
      node.subscribe(storedSubject(allRequests), { callback: (_, one) => void received.push(one) });
      await node.flush();
    });
    after(() => cluster.stop());
    beforeEach(() => void (message = request(cluster.key("alice"))));

    const next = (): Promise<Msg> => eventually("a message", () => received.shift());
    async function store(subject: string, headers = messageHeaders(message)): Promise<number> {
      const reply = await alice.request(subject, message.payload, { headers, timeout: 30_000 });
      return reply.json<{ seq: number }>().seq;
    }
    const start = (): string =>
      `NATS/1.0\r\nThsm-Sig: ${message.signature}\r\nNats-Stream: THSM_REQ\r\n`;
    const forged = (): string =>
      `${start()}Nats-Subject: ${message.subject}\r\nNats-Sequence: 7\r\n\r\n`;

    it("include a stored request, but not one that the stream refused", async () => {
      const refused = messageHeaders(message, 1);
      refused.set("Nats-Expected-Last-Sequence", "999");
      await store(request(cluster.key("alice")).subject, refused);
      const seq = await store(message.subject);
      expect(republishedRequest(await next())).to.include({ seq, hash: message.hash });
    });

    it("exclude one with a forged position", async () => {
      await store(message.subject, rawHeaders(forged()));
      expect(republishedRequest(await next())).to.equal(undefined);
    });

    it("exclude a direct get from another stream", async () => {
      for (const block of [forged(), `${start()}Hidden: \r\n`]) {
        const seq = await store(`thsm.v1.key.${"0".repeat(32)}`, rawHeaders(block));
        for (const query of [{ seq }, { seq, no_hdr: true }]) {
          const reply = storedSubject(message.subject);
          alice.publish("$JS.API.DIRECT.GET.THSM_KEY", JSON.stringify(query), { reply });
          expect(republishedRequest(await next())).to.equal(undefined);
        }
      }
    });

    // A node can pull such a request into another stream, which stores it under its subject and another number.
    it("exclude one that hides the name of its stream, wherever it is read from", async () => {
      await store(message.subject, rawHeaders(`${start()}Hidden: \r\n`));
      expect(republishedRequest(await next())).to.equal(undefined);
      const pull = "$JS.API.CONSUMER.MSG.NEXT.THSM_REQ.node-n1";
      node.publish(pull, '{"batch":10,"no_wait":true}', { reply: "thsm.v1.key.x" });
      const copy = await eventually("the copy in THSM_KEY", async () => {
        const query = JSON.stringify({ last_by_subj: message.subject });
        node.publish("$JS.API.DIRECT.GET.THSM_KEY", query, {
          reply: storedSubject(message.subject),
        });
        const reply = await next();
        return Buffer.compare(reply.data, message.payload) === 0 ? reply : undefined;
      });
      expect(republishedRequest(copy)).to.equal(undefined);
    });

    it("exclude a consumer's delivery, even under the expected subject", async () => {
      const subject = storedSubject(message.subject);
      await store("thsm.v1.deal.n1.x", rawHeaders(forged()));
      node.publish("$JS.API.CONSUMER.MSG.NEXT.THSM_DEAL.node-n1", "1", { reply: subject });
      const moved = Object.create(await next(), { subject: { value: subject } });
      expect(republishedRequest(moved)).to.equal(undefined);
      expect(republishedRequest(Object.create(moved, { reply: { value: "" } }))).to.include({
        seq: 7,
      });
    });
  });
}
