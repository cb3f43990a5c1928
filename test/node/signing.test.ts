import { createHash, createPublicKey, randomBytes, verify } from "node:crypto";
import { expect } from "chai";
import { jetstream } from "@nats-io/jetstream";
import { headers as newHeaders, type NatsConnection } from "nats";
import { fromBase64url, fromHex, toHex } from "../../src/base/util/encoding.js";
import {
  combine,
  encodeMessage,
  parseSignatureShare,
  verifyShareProof,
} from "../../src/scheme/index.js";
import {
  assembleMessage,
  signMessage,
  type SignedMessage,
  type StoredMessage,
} from "../../src/streams/wire/envelope.js";
import { unlessRefused } from "../../src/base/errors.js";
import { Heartbeat } from "../../src/streams/wire/beats.js";
import {
  readAuditEvent,
  readHeartbeat,
  readShare,
  verifySender,
} from "../../src/streams/wire/open.js";
import { StreamReader } from "../../src/streams/access/read.js";
import type { SignRequest } from "../../src/streams/wire/requests.js";
import { listenForHeartbeats } from "../../src/streams/channels/heartbeats.js";
import {
  answerSubject,
  formatSubject,
  statusProbeSubject,
  streamNames,
} from "../../src/streams/wire/subjects.js";
import { testKey, privateKeyOf } from "../support/keys.js";
import { messageHeaders, signatureOf } from "../../src/streams/connection/headers.js";
import { digest, type FakeClient, type ProposedKey } from "./fake-client.js";
import { randomId, timeFromNow } from "../support/ids.js";
import { eventually } from "../support/eventually.js";
import { startHarness, startServing, type Harness, type NodeProcess } from "./harness.js";
import { auditorName } from "../support/cluster.js";

const dealt = testKey(1024);

describe("a running node", function () {
  this.timeout(120_000);
  let harness: Harness;
  let alice: FakeClient;
  let bob: FakeClient;
  let eve: FakeClient;
  let first: NodeProcess;
  let key: ProposedKey;

  before(async () => {
    harness = await startHarness();
    [alice, bob, eve] = await Promise.all([
      harness.client("alice"),
      harness.client("bob"),
      harness.client("eve"),
    ]);
    [first] = await Promise.all([
      harness.configure("n1").then(startServing),
      harness.configure("n2", "workers = 2").then(startServing),
    ]);
    key = await alice.establish(dealt, ["n1", "n2"]);
  });
  after(() => harness.stop());

  it("makes shares that combine to a signature", async () => {
    const data = Buffer.from("a record set");
    const inputs = [toHex(createHash("sha256").update(data).digest())];
    const one = await alice.ask(key.id, { inputs }, "n1");
    const reqSeq = alice.reader.reached(streamNames.requests);
    const two = await eventually("n2", () => alice.answerOf("n2", one.request));
    const shares = [one, two].map(({ share }) =>
      parseSignatureShare(
        dealt.group,
        share.party,
        fromBase64url(share.shares?.[0] ?? "", "share"),
      ),
    );
    const signature = combine(dealt.group, encoded("sha256", inputs[0] ?? ""), shares);
    const publicKey = createPublicKey(privateKeyOf(dealt));
    expect(verify("sha256", data, publicKey, signature)).to.equal(true);
    expect(one.share).to.include({ kind: "shares", party: 1, reqSeq });
    expect(one.share.proofs).to.equal(undefined);
  });

  it("answers each of 64 inputs in order, on any thread", async () => {
    const inputs = Array.from({ length: 64 }, (_, i) => digest(`batch ${i}`));
    const batch = await alice.ask(key.id, { inputs }, "n2");
    expect(batch.share.shares).to.have.length(64);
    for (const at of [0, 1, 31, 62, 63]) {
      const alone = await alice.ask(key.id, { inputs: [inputs[at] ?? ""] }, "n2");
      expect(alone.share.shares?.[0]).to.equal(batch.share.shares?.[at]);
    }
  });

  it("sends valid share proofs on request", async () => {
    const inputs = [digest("one"), digest("two")];
    const { share } = await alice.ask(key.id, { kind: "explain", inputs });
    expect(share.kind).to.equal("explanation");
    for (const [i, input] of inputs.entries()) {
      const value = fromBase64url(share.shares?.[i] ?? "", "share");
      const proof = fromBase64url(share.proofs?.[i] ?? "", "proof");
      const isProven = verifyShareProof(
        dealt.group,
        encoded("sha256", input),
        parseSignatureShare(dealt.group, 1, value),
        proof,
        { keyId: key.id, epoch: 0 },
      );
      expect(isProven).to.equal(true);
    }
  });

  it("answers on the reusable NATS subject that the request names, and repeats the same bytes for a duplicate request", async () => {
    const [request, next] = [alice.request(key.id), alice.request(key.id)];
    const message = alice.signed(request, { seat: 7 });
    const last = async (): Promise<StoredMessage | undefined> =>
      await alice.reader.last(streamNames.shares, answerSubject(message.subject, "n1"));
    await alice.publisher.publish(message);
    const given = await eventually("the answer", last);
    expect(readShare(given)).to.include({ rid: request.rid, kind: "shares" });
    await alice.publisher.publish(alice.signed(next, { seat: 7 }));
    const second = await eventually("the next answer", async () => {
      const there = await last();
      return there?.hash === given.hash ? undefined : there;
    });
    expect(readShare(second).rid).to.equal(next.rid);
    const heard: string[] = [];
    const connection = await harness.connect("alice");
    connection.subscribe(given.subject, {
      callback: (_, { data }) => void heard.push(Buffer.from(data).toString()),
    });
    await connection.flush();
    // What a server takes for another message: the same bytes by another id.
    const headers = messageHeaders(message, 1);
    await jetstream(connection).publish(message.subject, message.payload, { headers });
    await eventually("the answer again", () => heard[0]);
    expect(heard).to.deep.equal([Buffer.from(given.payload).toString()]);
  });

  it("signs for a client of the token other than the key's creator", async () => {
    const { share } = await bob.ask(key.id);
    expect(share).to.include({ kind: "shares", client: "bob" });
  });

  it("does not answer a request that asks only other nodes", async () => {
    const request = alice.request(key.id, { parties: [2] });
    await alice.send(request);
    await eventually("n2", () => alice.answerOf("n2", request));
    // n1 has read it by the time it has answered the next.
    await alice.ask(key.id);
    expect(await alice.answerOf("n1", request)).to.equal(undefined);
  });

  describe("refuses to sign for", () => {
    const table: [string, string, () => Partial<SignRequest>][] = [
      ["an epoch that the key does not have", "ERR_UNKNOWN_KEY", () => ({ epoch: 1 })],
      ["an expired request", "ERR_EXPIRED", () => ({ expires: timeFromNow(-1) })],
      [
        "a request that expires too far in the future",
        "ERR_EXPIRED",
        () => ({ expires: timeFromNow(130_000) }),
      ],
      ["an encoding outside the policy", "ERR_REFUSED_BY_POLICY", () => ({ encoding: "raw" })],
      ["a hash outside the policy", "ERR_REFUSED_BY_POLICY", () => ({ hash: "sha1" })],
      ["a later version's encoding", "ERR_REFUSED_BY_POLICY", () => ({ encoding: "pss-2" })],
      ["a later version's hash", "ERR_REFUSED_BY_POLICY", () => ({ hash: "sha3-256" })],
      ["another key's scheme", "ERR_REFUSED_BY_POLICY", () => ({ scheme: "shoup-2" })],
      ["a digest of a wrong length", "ERR_INVALID_ARGUMENT", () => ({ inputs: ["00"] })],
      [
        "a salt that does not fit",
        "ERR_INVALID_ARGUMENT",
        () => ({
          encoding: "pss",
          hash: "sha512",
          inputs: ["00".repeat(64)],
          salts: ["00".repeat(63)],
        }),
      ],
      [
        "a test signature request with the wrong digest",
        "ERR_REFUSED_BY_POLICY",
        () => ({ kind: "test" }),
      ],
    ];
    for (const [what, code, changes] of table) {
      it(what, async () => {
        const { share, request, message } = await alice.ask(key.id, changes());
        expect(share).to.include({ kind: "refusal", code, rid: request.rid });
        expect(share.shares).to.equal(undefined);
        expect(share.reason).to.be.a("string").that.is.not.equal("");
        expect(message.seq).to.be.greaterThan(0);
      });
    }

    it("a request without a hash algorithm", async () => {
      const request = alice.request(key.id);
      delete (request as { hash?: string }).hash;
      await alice.send(request);
      const { share } = await eventually("an answer", () => alice.answerOf("n1", request));
      expect(share.code).to.equal("ERR_UNSUPPORTED_MECHANISM");
    });

    it("an unknown encoding or hash, even if a later version's policy allows it, and names the unknown value", async () => {
      const policy = { encodings: ["pss-2", "pkcs1v15"], hashes: ["sha256", "sha3-256"] };
      const { id } = await alice.establish(dealt, ["n1"], policy);
      for (const [changes, name] of [
        [{ encoding: "pss-2" }, "pss-2"],
        [{ hash: "sha3-256" }, "sha3-256"],
      ] as const) {
        const { share } = await alice.ask(id, changes);
        expect(share.code).to.equal("ERR_UNSUPPORTED_MECHANISM");
        expect(share.reason).to.contain(name);
      }
    });

    it("a client that may not use the key's token", async () => {
      const { share } = await eve.ask(key.id);
      expect(share.code).to.equal("ERR_UNKNOWN_KEY");
    });

    it("more inputs than the key's policy allows", async () => {
      const proposed = await alice.establish(dealt, ["n1"], { maxInputs: 1 });
      const inputs = [digest("one"), digest("two")];
      const { share } = await alice.ask(proposed.id, { inputs });
      expect(share.code).to.equal("ERR_REFUSED_BY_POLICY");
    });
  });

  describe("gives only one answer to a request", () => {
    it("when it is published again", async () => {
      const { request, message } = await alice.ask(key.id);
      await alice.publisher.publish(alice.signed(request));
      await alice.ask(key.id);
      const again = await alice.answerOf("n1", request);
      expect(again?.message.seq).to.equal(message.seq);
    });
  });

  describe("with a key that is not active", () => {
    let proposed: ProposedKey;
    const testDigest = (): string =>
      toHex(createHash("sha256").update(`thsm/v1 test\0${proposed.proposal}`).digest());

    beforeEach(async () => {
      proposed = await alice.propose(dealt, { minimum: 2 });
      await alice.deal(proposed, await alice.event(proposed.id, "n1", "ready"));
      await alice.event(proposed.id, "n1", "accepted");
    });

    it("signs no ordinary request", async () => {
      const { share } = await alice.ask(proposed.id);
      expect(share.code).to.equal("ERR_KEY_NOT_ACTIVE");
    });

    it("signs the dealer's request for a test signature", async () => {
      const { share } = await alice.ask(proposed.id, { kind: "test", inputs: [testDigest()] });
      expect(share.kind).to.equal("shares");
    });

    it("signs no test request with another client, digest, hash or number of inputs", async () => {
      const other = await bob.ask(proposed.id, { kind: "test", inputs: [testDigest()] });
      expect(other.share.code).to.equal("ERR_REFUSED_BY_POLICY");
      for (const changes of [
        { inputs: [digest("x")] },
        { inputs: [testDigest(), testDigest()] },
        { inputs: [testDigest()], encoding: "pss", salts: [""] },
      ]) {
        const { share } = await alice.ask(proposed.id, { kind: "test", ...changes });
        expect(share.code).to.equal("ERR_REFUSED_BY_POLICY");
      }
    });

    it("starts signing when the key is activated, and stops when the key is destroyed", async () => {
      // Not by the dealer's word alone.
      await alice.decide("activated", proposed, [1, 3]);
      expect((await alice.ask(proposed.id)).share.code).to.equal("ERR_KEY_NOT_ACTIVE");
      await alice.letN3Accept(proposed);
      await alice.decide("activated", proposed, [1, 3]);
      expect((await alice.ask(proposed.id)).share.kind).to.equal("shares");
      // Any client of the token may end it.
      await bob.decide("destroyed", proposed);
      // The event and a request come to the node on two streams, in either order.
      await alice.event(proposed.id, "n1", "erased");
      expect((await alice.ask(proposed.id)).share.code).to.equal("ERR_KEY_NOT_ACTIVE");
    });
  });

  describe("is not disrupted", () => {
    let connection: NatsConnection;
    before(async () => {
      connection = await harness.connect("eve");
    });

    /** Stores bytes on a request subject of eve's, as a bad client can. */
    const store = async (
      payload: Uint8Array | string,
      headers: Readonly<Record<string, string>>,
      subject: string = `thsm.v1.req.eve.${randomId()}.${randomId()}`,
    ): Promise<void> => {
      const h = newHeaders();
      for (const [name, value] of Object.entries(headers)) h.set(name, value);
      await connection.request(subject, payload, { headers: h, timeout: 20_000 });
    };

    it("by junk, forged messages and unknown senders, and counts those messages", async () => {
      const earlier = (await ignoredCounts(harness)).length;
      const well = eve.request(key.id);
      const stolen = alice.signed(alice.request(key.id));
      await store("", {});
      await store("{}", { "Thsm-Sig": "ed25519 nonsense" });
      await store(randomBytes(2000), signatureHeader(stolen));
      await store("[".repeat(30_000), signatureHeader(stolen));
      await store('{"__proto__":{"kind":"sign"}}', signatureHeader(stolen));
      await store(stolen.payload, signatureHeader(stolen));
      await store(JSON.stringify(well), signatureHeader(eve.signed(well)));
      // Well formed, on its own subject, and signed by somebody else.
      const request = eve.request(key.id);
      const subject = formatSubject({
        kind: "request",
        client: "eve",
        session: request.session,
        rid: request.rid,
      });
      const signer = harness.key("bob");
      await eve.publisher.publish(signMessage(signer, streamNames.requests, subject, request));
      await eve.send(eve.request("f".repeat(32)));

      const { share } = await alice.ask(key.id);
      expect(share.kind).to.equal("shares");
      expect(first.child.exitCode).to.equal(null);
      await first.stop();
      const counts = (await ignoredCounts(harness)).slice(earlier).join(" ");
      for (const code of [
        "ERR_INVALID_MESSAGE",
        "ERR_INVALID_SIGNATURE",
        "ERR_UNKNOWN_SENDER",
        "ERR_UNKNOWN_KEY",
      ]) {
        expect(counts).to.contain(code);
      }
      first = await startServing(await harness.configure("n1"));
    });

    it("by junk messages in THSM_KEY and THSM_DEAL", async () => {
      const stolen = alice.signed(alice.request(key.id));
      for (const subject of [
        `thsm.v1.key.${key.id}`,
        "thsm.v1.key.x",
        "thsm.v1.key.*",
        `thsm.v1.deal.n1.${key.id}`,
        "thsm.v1.deal.n1.*",
      ]) {
        await store("junk", {}, subject);
        await store("{}", signatureHeader(stolen), subject);
        await store(stolen.payload, signatureHeader(stolen), subject);
      }
      // It still enrols, so it has read past all of that.
      const proposed = await alice.establish(dealt, ["n1"]);
      expect((await alice.ask(proposed.id)).share.kind).to.equal("shares");
      expect(first.child.exitCode).to.equal(null);
    });

    it("by a backlog that has expired while it was down", async () => {
      await first.stop();
      const request = alice.request(key.id, { expires: timeFromNow(200) });
      await alice.send(request);
      const alive = alice.request(key.id);
      await alice.send(alive);
      await eventually("its expiry", () => Date.now() > Date.parse(request.expires));
      first = await startServing(await harness.configure("n1"));
      await eventually("the answer", () => alice.answerOf("n1", alive));
      expect(await alice.answerOf("n1", request)).to.equal(undefined);
    });
  });

  it("sends a signed heartbeat with an increasing counter every second", async () => {
    const connection = await harness.connect("alice");
    const beats: Heartbeat[] = [];
    connection.subscribe("thsm.v1.beat.n2", {
      callback: (_, { subject, data, headers }) => {
        const message = assembleMessage("", subject, data, signatureOf(headers));
        // The messages for release 0.6.0 share the subject.
        const body = unlessRefused(() => readHeartbeat(message));
        if (body === undefined) return;
        verifySender(harness.cluster, message, body, "node");
        if (body instanceof Heartbeat) beats.push(body);
      },
    });
    const [one, two] = await eventually("two beats", () => (beats.length >= 2 ? beats : undefined));
    expect(two).to.include({ boot: one?.boot, beat: (one?.beat ?? 0) + 1, queued: 0 });
    expect(two?.activeKeys).to.be.greaterThan(0);
  });

  it("answers at most four status probes per heartbeat interval, each with a repeated older heartbeat and a fresh one", async () => {
    const connection = await harness.connect("alice");
    const beats: Heartbeat[] = [];
    listenForHeartbeats(harness.cluster, connection, (beat) => {
      if (beat.node === "n2") beats.push(beat);
    });
    await eventually("two beats", () => beats.length >= 2);
    for (let i = 0; i < 100; i++) connection.publish(statusProbeSubject, "whatever");
    const isRepeated = ({ beat }: Heartbeat, i: number): boolean =>
      beat < (beats[i - 1]?.beat ?? 0);
    await eventually("an answer", () => beats.some(isRepeated));
    const at = beats.findIndex(isRepeated);
    const number = beats[at - 1]?.beat ?? 0;
    await eventually("two beats more", () => beats.some(({ beat }) => beat === number + 2));
    expect(beats[at]).to.deep.equal(beats[at - 2]);
    expect(beats[at + 1]?.beat).to.equal(number);
    // A beat may have come between the calls.
    expect(beats.filter(isRepeated).length).to.be.within(4, 8);
  });

  it("needs less than 150 MB after a thousand signatures", async () => {
    const inputs = Array.from({ length: 50 }, (_, i) => digest(`rss ${i}`));
    for (let i = 0; i < 20; i++) await alice.ask(key.id, { inputs, parties: [1] });
    const rss = await first.residentBytes();
    expect(rss / 1e6).to.be.lessThan(150);
  });
});

function encoded(hash: "sha256", input: string): Uint8Array {
  return encodeMessage(dealt.group, { encoding: "pkcs1v15", hash, data: fromHex(input, "input") });
}

function signatureHeader({ signature }: SignedMessage): { "Thsm-Sig": string } {
  return { "Thsm-Sig": signature };
}

/** All that n1 has reported as ignored. It reports once a minute and when it stops, with checkpoints in between. */
async function ignoredCounts(harness: Harness): Promise<string[]> {
  const reader = new StreamReader(await harness.connect(auditorName));
  const subject = formatSubject({ kind: "node-audit", node: "n1" });
  const last = await reader.lastSeq(streamNames.audit, subject);
  const counts: string[] = [];
  for await (const entry of reader.replay(streamNames.audit, 1, last)) {
    if (!("message" in entry) || entry.message.subject !== subject) continue;
    const event = readAuditEvent(entry.message);
    if (event?.type === "ignored") counts.push(...event.counts);
  }
  return counts;
}
