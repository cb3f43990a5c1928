/** @module Ed25519 keys through real nodes: dealt, signed with, audited, while nodes die, start anew and lie. */
import { createPublicKey, randomBytes, verify } from "node:crypto";
import { expect } from "chai";
import { liveHistory } from "../../../src/audit/history/sources.js";
import { maxCarriedBytes } from "../../../src/client/blame/blame-book.js";
import { carry } from "../../../src/streams/wire/carried.js";
import { readRequest, readShare } from "../../../src/streams/wire/open.js";
import { StreamReader } from "../../../src/streams/access/read.js";
import { allRequests, answerSubject, streamNames } from "../../../src/streams/wire/subjects.js";
import { toHex } from "../../../src/base/util/encoding.js";
import type { KeyRecord } from "../../../src/keys/key-record.js";
import { frost } from "../../../src/scheme/frost/frost.js";
import type { SignRequest } from "../../../src/streams/wire/requests.js";
import { auditedSource } from "../../audit/audited.js";
import {
  nodeNames,
  startManagedHarness,
  startServing,
  type Harness,
  type NodeProcess,
} from "../../node/harness.js";
import { eventually } from "../../support/eventually.js";
import { until } from "../../support/until.js";
import { FrostLiar, type Lies } from "../../keys/frost-liar.js";
import { signedData } from "../../keys/record-sets.js";
import { SchemeClient } from "../../keys/scheme-client.js";
import { fixture, procedure } from "../../support/steps.js";

const how = { encoding: "eddsa" } as const;

/** Whether OpenSSL takes them for ordinary signatures. */
function areRight(
  client: SchemeClient,
  record: KeyRecord,
  messages: readonly Uint8Array[],
  signatures: readonly Uint8Array[],
): boolean {
  const { point = new Uint8Array() } = client.bus.keys.key(record);
  const x = Buffer.from(point).toString("base64url");
  const publicKey = createPublicKey({ key: { kty: "OKP", crv: "Ed25519", x }, format: "jwk" });
  return messages.every((message, i) =>
    verify(null, message, publicKey, signatures[i] ?? new Uint8Array()),
  );
}

describe("an Ed25519 key on real nodes", function () {
  this.timeout(180_000);
  const step = procedure();
  let harness: Harness;
  let client: SchemeClient;
  let record: KeyRecord;
  const nodes = new Map<string, NodeProcess>();

  before(async () => {
    harness = await startManagedHarness();
    const started = nodeNames.map(async (name) =>
      nodes.set(name, await startServing(await harness.configure(name))),
    );
    await Promise.all(started);
    client = await SchemeClient.open(harness, frost);
  });
  after(async () => {
    await client.close();
    await harness.stop();
  });

  step(
    "is dealt to the nodes, and makes the test signature that precedes its activation",
    async () => {
      record = await client.makeKey(["eddsa"], ["sha512"]);
      expect(record.dealing.holders).to.deep.equal([1, 2, 3]);
    },
  );

  step("signs whole messages, short and long", async () => {
    const messages = [1, 20, 300, 5000, 65_536].flatMap((length) => [
      randomBytes(length),
      randomBytes(length),
    ]);
    const signatures = await client.sign(record, how, messages);
    expect(areRight(client, record, messages, signatures)).to.equal(true);
  });

  step("keeps signing while a node dies and restarts, and nobody is blamed", async () => {
    const messages = Array.from({ length: 60 }, () => randomBytes(100));
    const signing = client.sign(record, how, messages);
    await nodes.get("n1")?.kill();
    const signatures = await signing;
    const restarted = startServing(await harness.configure("n1"));
    const more = await client.sign(record, how, messages);
    nodes.set("n1", await restarted);
    const last = await client.sign(record, how, messages);
    for (const all of [signatures, more, last]) {
      expect(areRight(client, record, messages, all)).to.equal(true);
    }
    expect(nodeNames.filter((name) => client.bus.book.isAvoided(name))).to.deep.equal([]);
  });

  step("is audited: all signatures are recombined from their shares", async () => {
    const history = liveHistory(await harness.connect("aud"));
    const { codes, summary } = await auditedSource(history, harness.cluster);
    expect(codes).to.deep.equal([]);
    expect(summary).to.include({ keys: 1, signaturesValid: 191, signaturesRecombined: 191 });
  });

  /** A client that asks what it likes, and two of the nodes. */
  async function openAsker(keyId: string): Promise<{
    readonly ask: (more?: object) => Promise<SignRequest>;
    readonly answerOf: (node: string, request: SignRequest) => Promise<object>;
  }> {
    const asker = await harness.client("alice");
    const changes = { algorithm: "ed25519", scheme: "frost", encoding: "eddsa", parties: [1, 3] };
    return {
      async ask(more = {}) {
        const request = asker.request(keyId, { ...changes, hash: undefined, ...more } as object);
        await asker.send(request);
        return request;
      },
      answerOf: async (node, request) =>
        await eventually("an answer", async () => (await asker.answerOf(node, request))?.share),
    };
  }

  step(
    "is restricted to its zone: each node refuses anything but an RRset of that zone",
    async () => {
      const zone = "example.com.";
      const kept = await client.makeKey(["eddsa"], ["sha512"], undefined, undefined, { zone });
      expect([...kept.dealing.knowZone]).to.have.members([1, 2, 3]);
      const set = { owner: `www.${zone}`, signer: zone, records: [Buffer.of(192, 0, 2, 1)] };
      const right = [signedData(set)];
      expect(areRight(client, kept, right, await client.sign(kept, how, right))).to.equal(true);
      const { ask, answerOf } = await openAsker(kept.keyId);
      const foreign = signedData({ ...set, signer: "example.net." });
      const request = await ask({ inputs: [...right, foreign].map(toHex) });
      const reason =
        "the key signs only RRsets of example.com., and this is an RRset with the signer name example.net.";
      for (const node of ["n1", "n3"]) {
        const refusal = { kind: "refusal", code: "ERR_REFUSED_BY_POLICY", reason };
        expect(await answerOf(node, request)).to.include(refusal);
      }
    },
  );

  step(
    "gets no signature share or proof from a node that started after the signing request was stored",
    async () => {
      const { ask, answerOf } = await openAsker(record.keyId);
      await nodes.get("n1")?.stop();
      const request = await ask();
      nodes.set("n1", await startServing(await harness.configure("n1")));
      const refusal = { kind: "refusal", code: "ERR_ROUND_FAILED" };
      expect(await answerOf("n1", request)).to.include(refusal);
      expect(await answerOf("n3", request))
        .to.include(refusal)
        .and.deep.include({ missing: [1] });
      const explain = await ask({ kind: "explain" });
      const refused = await answerOf("n1", explain);
      expect(refused).to.include({ kind: "refusal", code: "ERR_UNSUPPORTED_MECHANISM" });
    },
  );

  step(
    "signs 64 messages per request on three nodes, and the request with its answers still fits into a report of misbehaviour",
    async () => {
      const ofThree = await client.makeKey(["eddsa"], ["sha512"], { threshold: 3, minimum: 3 });
      // The longest that still fill a request.
      await client.sign(
        ofThree,
        how,
        Array.from({ length: 256 }, () => randomBytes(192)),
      );
      const reader = new StreamReader(await harness.connect("aud"));
      const seq = await reader.lastSeq(streamNames.requests, allRequests);
      const entry = await reader.at(streamNames.requests, seq);
      if (entry === undefined || !("message" in entry)) throw new Error("no request is stored");
      expect(readRequest(entry.message).inputs).to.have.length(64);
      const attempt = [entry.message];
      for (const node of nodeNames) {
        await eventually(`the answer of ${node}`, async () => {
          const answer = await reader.last(
            streamNames.shares,
            answerSubject(entry.message.subject, node),
          );
          if (answer === undefined || readShare(answer).reqSeq !== seq) return false;
          attempt.push(answer);
          return true;
        });
      }
      const evidence = [
        ...(await client.bus.keys.proposalAndAcceptance(ofThree.dealing, 1)),
        ...attempt,
      ];
      // Leaves room for the longest names, and for the larger record of a joint dealing.
      expect(JSON.stringify(evidence.map(carry)).length).to.be.below(
        maxCarriedBytes({ roster: undefined }) - 3000,
      );
    },
  );

  describe("with a node that misbehaves", () => {
    let running: FrostLiar | undefined;
    const theLiar = fixture(async () => {
      await nodes.get("n2")?.stop();
      running = await FrostLiar.start(harness, client.bus.keys.key(record), record);
      return running;
    });
    after(() => running?.stop());

    /** Signs until n2 has answered, or the client has proof that it misbehaved. A round that ends before its message leaves no evidence. */
    async function signWithLiar(lies: Lies, isProvable: boolean): Promise<void> {
      const n2 = await theLiar();
      // One that knows nothing yet of how n2 answers.
      await client.close();
      client = await SchemeClient.open(harness, frost);
      // A client that starts with n1 and n3, and finds them fast, would not try n2 for seconds.
      client.bus.health.overdue("n3", 60_000);
      n2.lies = lies;
      n2.answered = 0;
      const message = randomBytes(50);
      await until("n2's misbehaviour is noticed", async () => {
        const signatures = await client.sign(record, how, [message]);
        expect(areRight(client, record, [message], signatures)).to.equal(true);
        await n2.idle();
        return isProvable ? client.bus.book.isCulprit("n2") : n2.answered > 0;
      });
      await client.bus.book.idle();
    }
    const other = (words: readonly Uint8Array[]): Uint8Array[] =>
      words.map((word) => Buffer.concat([word.subarray(32), word.subarray(0, 32)]));
    const spoiled = (shares: readonly Uint8Array[]): Uint8Array[] =>
      shares.map((share) => share.map((byte, i) => (i === 40 ? byte ^ 1 : byte)));

    const cases: readonly [string, Lies, string | undefined][] = [
      ["is honest", {}, undefined],
      ["says nothing to the others", { told: () => undefined }, undefined],
      [
        "says what is no commitment",
        { told: (words) => words.map(() => randomBytes(64)) },
        undefined,
      ],
      ["sends wrong shares", { shares: spoiled }, "wrong-share"],
      ["tells another node something else than it signs with", { told: other }, "two-words"],
      ["says that another node told it something else", { heard: other }, "false-words"],
      // A suspicion stays for a while, so this one is the last.
      [
        "tells another node something else than it signs with, as if started anew",
        { told: other, boots: ["b".repeat(22), "c".repeat(22)] },
        undefined,
      ],
    ];
    for (const [what, lies, guilt] of cases) {
      step(
        `makes a valid signature despite the node's fault (${what})${guilt === undefined ? "" : ", and the misbehaviour is proven"}`,
        async () => {
          await signWithLiar(lies, guilt !== undefined);
          const { findings } = await auditedSource(
            liveHistory(await harness.connect("aud")),
            harness.cluster,
          );
          const named = findings.filter(({ node }) => node !== undefined);
          expect(named.filter(({ node }) => node !== "n2")).to.deep.equal([]);
          const told = named.filter(({ code }) => code === "AUDIT_NODE_CULPRIT");
          expect(told.some(({ text }) => text.includes(` (${guilt}: `))).to.equal(
            guilt !== undefined,
          );
          await client.forgive("n2");
        },
      );
    }
  });
});
