/** @module Bad clients and a bad node against real ones: each refused by its code, nobody disturbed. */
import { expect } from "chai";
import { createHash, randomBytes, verify } from "node:crypto";
import { join } from "node:path";
import { headers as newHeaders, type NatsConnection } from "nats";
import { waitForNode } from "../../../src/admin/dev/cluster.js";
import {
  clearNode,
  type HsmClient,
  type KeyInfo,
  type SigningSession,
} from "../../../src/client/index.js";
import { HsmError } from "../../../src/base/errors.js";
import { readCluster } from "../../../src/identity/cluster.js";
import { toBase64url } from "../../../src/base/util/encoding.js";
import { readIdentityFile } from "../../../src/identity/identity-file.js";
import type { IdentityKey } from "../../../src/identity/identity-key.js";
import { silentLogger, type Logger } from "../../../src/base/log.js";
import { connectNats } from "../../../src/streams/connection/connection.js";
import { chainStart, signMessage, type StoredMessage } from "../../../src/streams/wire/envelope.js";
import { Publisher } from "../../../src/streams/access/publish.js";
import { StreamReader } from "../../../src/streams/access/read.js";
import type { SignRequest } from "../../../src/streams/wire/requests.js";
import { formatSubject, streamNames } from "../../../src/streams/wire/subjects.js";
import { rejection } from "../../support/errors.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { bodyOf, readHistory } from "../../support/history.js";
import { alter, Liar, type AnswerBody, type Lie } from "../../support/liar.js";
import { scenarios } from "../../support/scenarios.js";
import { addSecondClient } from "../../support/second-client.js";
import { publicKeyOf } from "../../support/sign-loop.js";
import { until } from "../../support/until.js";
import { randomId, timeFromNow } from "../../support/ids.js";
import { signRequest } from "../../support/requests.js";
import { messageHeaders } from "../../../src/streams/connection/headers.js";

const nodes = ["n1", "n2", "n3", "n4", "n5"];
/** Not n2, which other tests replace. */
const asked = ["n1", "n3", "n4"];
const responseTimeoutMs = 60_000;
const digest = (text: string): Buffer => createHash("sha256").update(text).digest();

describe("hostile members", function () {
  this.timeout(240_000);
  let cluster: TestCluster;
  let key: KeyInfo;
  const pidsNow = (): Promise<(number | undefined)[]> =>
    Promise.all(nodes.map((name) => cluster.processes.find(name)));

  before(async () => {
    cluster = await TestCluster.start({
      daemon: false,
      prepare: (fresh) => addSecondClient(fresh),
    });
    key = await cluster.makeKey("k", 1024);
  });
  after(() => cluster.close());

  describe("a client", () => {
    let connection: NatsConnection;
    let reader: StreamReader;
    let publisher: Publisher;
    let identity: IdentityKey;
    const session = randomId();
    let requests = 0;

    before(async () => {
      const at = join(cluster.dir, "client2");
      const { servers } = await readCluster(join(cluster.dir, "client/cluster.toml"));
      identity = (await readIdentityFile(join(at, "identity.json"))).openUnprotected();
      const loginFile = join(at, "login.nk");
      const log = silentLogger;
      connection = await connectNats({
        servers,
        name: "c2",
        loginFile,
        log,
        timeoutMs: responseTimeoutMs,
      });
      reader = new StreamReader(connection);
      publisher = new Publisher(connection, reader, "c2");
      // Even a bad client would say who it is.
      const subject = formatSubject({ kind: "client-audit", client: "c2", session });
      const opened = { version: 2, type: "session-opened", client: "c2", session, token: "other" };
      const time = new Date().toISOString();
      const body = { ...opened, application: "bad", time, n: 1, prev: chainStart };
      await publisher.publish(signMessage(identity, streamNames.audit, subject, body));
    });
    after(async () => {
      publisher.close();
      await connection.close();
    });

    function request(changes: Partial<SignRequest> = {}): SignRequest {
      return signRequest({
        client: "c2",
        session,
        seq: ++requests,
        key: key.keyId,
        parties: [1, 3, 4],
        inputs: [digest("mine").toString("hex")],
        expires: timeFromNow(60_000),
        ...changes,
      });
    }
    const subjectOf = ({ rid }: Pick<SignRequest, "rid">): string =>
      formatSubject({ kind: "request", client: "c2", session, rid });
    const sign = (body: SignRequest): ReturnType<typeof signMessage> =>
      signMessage(identity, streamNames.requests, subjectOf(body), body);

    async function answerOf(
      node: string,
      { rid }: SignRequest,
    ): Promise<StoredMessage | undefined> {
      const subject = formatSubject({ kind: "share", node, client: "c2", session, rid });
      return await reader.last(streamNames.shares, subject);
    }

    /** Sends a request, and waits until all three nodes have said the same. */
    async function refusal(body: SignRequest): Promise<string> {
      await publisher.publish(sign(body));
      const codes = new Set<unknown>();
      for (const node of asked) {
        await until(`${node} answers`, async () => (await answerOf(node, body)) !== undefined);
        const answer = await answerOf(node, body);
        codes.add(answer === undefined ? "" : bodyOf(answer)["code"]);
        expect(answer === undefined ? "" : bodyOf(answer)["shares"]).to.equal(undefined);
      }
      return [...codes].join();
    }

    it("gets nothing signed with another client's key", async () => {
      expect(await refusal(request())).to.equal("ERR_UNKNOWN_KEY");
      expect(await refusal(request({ kind: "explain" }))).to.equal("ERR_UNKNOWN_KEY");
      expect(await refusal(request({ kind: "test" }))).to.equal("ERR_UNKNOWN_KEY");
    });

    it("gets no signature for a request that has expired, or expires too late", async () => {
      for (const ms of [-1, 10 * 60_000]) {
        const expires = new Date(Date.now() + ms).toISOString();
        expect(await refusal(request({ expires }))).to.equal("ERR_EXPIRED");
      }
    });

    it("cannot impersonate another client", async () => {
      const body = request({ client: "c1" });
      const subject = formatSubject({ kind: "request", client: "c1", session, rid: body.rid });
      const message = signMessage(identity, streamNames.requests, subject, body);
      const refused = await rejection(
        publisher.publish(message, { timeoutMs: responseTimeoutMs }),
        HsmError,
      );
      expect(refused.code).to.equal("ERR_BROKER");
    });

    it("gets no answer from any node to a request that the stream has refused to store", async () => {
      const body = request();
      const message = sign(body);
      const headers = messageHeaders(message);
      headers.set("Nats-Expected-Last-Sequence", "4000000000");
      const reply = await connection.request(message.subject, message.payload, {
        headers,
        timeout: responseTimeoutMs,
      });
      expect(reply.json()).to.have.nested.property("error.err_code", 10071);
      requests--;
      // Each of them has read this one after it had the chance to answer that one.
      expect(await refusal(request())).to.equal("ERR_UNKNOWN_KEY");
      for (const node of nodes) expect(await answerOf(node, body)).to.equal(undefined);
      expect(await reader.last(streamNames.requests, message.subject)).to.equal(undefined);
    });

    it("disrupts nothing with junk, forged or replayed messages, which are all counted", async () => {
      const put = async (
        payload: Uint8Array | string,
        signature: string,
        body = request(),
      ): Promise<Record<string, unknown>> => {
        const headers = newHeaders();
        if (signature !== "") headers.set("Thsm-Sig", signature);
        const options = { headers, timeout: responseTimeoutMs };
        return (await connection.request(subjectOf(body), payload, options)).json();
      };
      const pids = await pidsNow();
      const right = sign(request());
      const history = await readHistory(cluster);
      const foreign = history.find(({ stream }) => stream === "THSM_REQ");
      await put("", "");
      await put("{}", "ed25519 nonsense");
      await put(right.payload.slice(0, 200), right.signature);
      await put(randomBytes(3000), right.signature);
      await put(`{"x":"${"y".repeat(60_000)}"}`, right.signature);
      await put(foreign?.payload ?? "", foreign?.signature ?? "");
      const forged = request();
      await put(JSON.stringify(forged), right.signature, forged);
      const unsigned = request();
      const stranger = signMessage(
        (await readIdentityFile(join(cluster.dir, "operator/identity.json"))).openUnprotected(),
        streamNames.requests,
        subjectOf(unsigned),
        unsigned,
      );
      await put(stranger.payload, stranger.signature, unsigned);
      const unknown = request({ key: "f".repeat(32) });
      await publisher.publish(sign(unknown));
      // More than the stream takes.
      const refused = await put("z".repeat(170_000), right.signature);
      expect(refused).to.have.nested.property("error.err_code", 10054);

      expect(await refusal(request())).to.equal("ERR_UNKNOWN_KEY");
      expect(await pidsNow()).to.deep.equal(pids);
      await cluster.processes.stop("n1");
      await cluster.startNode("n1");
      await waitForNode(cluster.dir, "n1");
      const told = (await readHistory(cluster)).filter((one) => bodyOf(one)["type"] === "ignored");
      const counts = told.flatMap((one) => bodyOf(one)["counts"]).join(" ");
      expect(counts)
        .to.match(/ERR_INVALID_MESSAGE \d/)
        .and.to.match(/ERR_INVALID_SIGNATURE \d/);
      expect(counts)
        .to.match(/ERR_UNKNOWN_SENDER 1/)
        .and.to.match(/ERR_UNKNOWN_KEY 1/);
    });
  });

  describe("a node", () => {
    const { scenario, summary } = scenarios();
    let liar: Liar;
    const events: Record<string, unknown>[] = [];
    const keep = (facts: object, event: string): void => void events.push({ event, ...facts });
    const log: Logger = { debug: keep, info: keep, warn: keep, error: keep, child: () => log };

    before(async () => {
      await cluster.processes.stop("n2");
      liar = await Liar.start(cluster, key);
    });
    after(() => liar.close());

    const accusation = (): Record<string, unknown> | undefined =>
      events.find(({ event }) => event === "culprit");
    const isSeen = (what: RegExp) => (): boolean => what.test(JSON.stringify(events));

    const honestly: Lie = (who, _, honest) => who.say(honest);

    async function signOne(session: SigningSession, text: string): Promise<void> {
      const input = { keyId: key.keyId, encoding: "pkcs1v15", hash: "sha256" } as const;
      const signature = await session.sign({ ...input, data: digest(text) });
      expect(verify("sha256", Buffer.from(text), publicKeyOf(key), signature)).to.equal(true);
    }

    /** Signs in so many sessions at once until n2's lie has shown itself; every signature must be right. */
    async function signWith(lie: Lie, isShown: () => boolean, width = 1): Promise<void> {
      events.length = 0;
      // What it did before is forgiven, so that it is asked again.
      await clearNode(cluster.env["THSM_OPERATOR_CONFIG"] ?? "", "n2", undefined);
      liar.lie = lie;
      liar.answered = 0;
      // A client of its own, which trusts n2 as it trusts all.
      const client: HsmClient = await cluster.client(log);
      try {
        const open = (): Promise<SigningSession> => client.openSession("dns", "victim");
        const sessions = await Promise.all(Array.from({ length: width }, open));
        let texts = 0;
        await until("the lie shows", async () => {
          expect(liar.answered, JSON.stringify(events)).to.be.lessThan(200);
          await Promise.all(sessions.map((session) => signOne(session, `text ${texts++}`)));
          return liar.answered > 0 && isShown();
        });
      } finally {
        await client.close();
      }
    }

    /** Some tests need an earlier answer of the misbehaving node. */
    async function haveAnswered(): Promise<void> {
      if (liar.first === undefined) await signWith(honestly, () => true);
    }

    const share = (value: bigint): string =>
      toBase64url(Buffer.from(value.toString(16).padStart(256, "0"), "hex"));
    const instead =
      (change: (honest: AnswerBody, group: Liar["group"]) => Partial<AnswerBody>): Lie =>
      (who, _, honest) =>
        who.say({ ...honest, ...change(honest, who.group) });

    scenario("that behaves correctly is not accused of misbehaviour", async () => {
      const cleared = await cluster.thsm("node", "clear", "n2");
      expect(cleared.code, cleared.text).to.equal(0);
      await signWith(honestly, () => true);
      expect(accusation()).to.equal(undefined);
    });

    const lies: [what: string, lie: Lie][] = [
      ["0", instead(() => ({ shares: [share(0n)] }))],
      ["1", instead(() => ({ shares: [share(1n)] }))],
      ["the modulus", instead((_, group) => ({ shares: [share(group.modulus)] }))],
      ["the modulus less 1", instead((_, group) => ({ shares: [share(group.modulus - 1n)] }))],
      ["another number", instead(() => ({ shares: [share(4711n)] }))],
      ["too many shares", instead(({ shares = [] }) => ({ shares: [...shares, ...shares] }))],
    ];
    for (const [what, lie] of lies) {
      scenario(
        `that answers with ${what} is named with the evidence, and the signature is right`,
        async () => {
          await signWith(lie, () => accusation() !== undefined);
          const { node, evidence } = accusation() ?? {};
          expect(node).to.equal("n2");
          expect(liar.said).to.include(evidence);
          const history = await readHistory(cluster);
          const shown = (body: Record<string, unknown>): boolean =>
            Array.isArray(body["evidence"]) && body["evidence"].includes(evidence);
          const bodies = history.map(bodyOf);
          const result = bodies.find((body) => body["type"] === "result" && shown(body));
          expect(result).to.deep.include({ culprits: ["n2"] });
          const blame = bodies.find((body) => body["type"] === "misbehaviour" && shown(body));
          expect(blame).to.include({ node: "n2", verdict: "culprit", client: "c1" });
          expect(result?.["quorum"]).to.be.an("array").that.does.not.include(2);
          expect(history.some(({ hash }) => hash === evidence)).to.equal(true);
        },
      );
    }

    /** Not accused: nothing that anybody else would believe. Refused, counted in the log, and left out. */
    const junk: [what: string, expected: RegExp, lie: Lie][] = [
      ["party 0", /"code":"ERR_INVALID_MESSAGE"/, instead(() => ({ party: 0 }))],
      ["party 6 of 5", /"event":"answer-to-another-question"/, instead(() => ({ party: 6 }))],
      [
        "the party of another node",
        /"event":"answer-to-another-question"/,
        instead(() => ({ party: 3 })),
      ],
      [
        "the wrong request",
        /"event":"answer-to-another-question"/,
        instead(() => ({ request: "0".repeat(64) })),
      ],
      [
        "half a message",
        /"code":"ERR_INVALID_MESSAGE"/,
        (who, _, honest) => {
          const whole = who.sign(honest, honest);
          who.put(alter(whole, whole.payload.slice(0, 100)));
        },
      ],
      [
        "a message of half a megabyte",
        /"code":"ERR_INVALID_MESSAGE"/,
        (who, _, honest) => who.put(who.sign(honest, { ...honest, shares: ["A".repeat(500_000)] })),
      ],
      [
        "the signature of another message",
        /"code":"ERR_INVALID_SIGNATURE"/,
        (who, _, honest) => {
          const other = who.sign(honest, { ...honest, n: 1, prev: "1".repeat(64) });
          const payload = Buffer.from(JSON.stringify({ ...honest, n: 1, prev: "2".repeat(64) }));
          who.put(alter(other, payload));
        },
      ],
      [
        "an old answer of its own",
        /"code":"ERR_INVALID_MESSAGE"/,
        (who, _, honest) => {
          const { first } = who;
          const { subject } = who.sign(honest, honest);
          if (first !== undefined) who.put(alter(first, first.payload, subject));
        },
      ],
    ];
    for (const [what, expected, lie] of junk) {
      scenario(`that answers with ${what} is left out, and the signature is right`, async () => {
        await haveAnswered();
        // A client waits two seconds for a node until it has timed eight answers, which four sessions bring at once.
        await signWith(lie, isSeen(expected), 4);
        expect(accusation()).to.equal(undefined);
      });
    }

    scenario("that answers twice is counted once", async () => {
      await signWith(
        (who, _, honest) => {
          who.say({ ...honest, shares: [share(5n)] });
          who.say({ ...honest, shares: [share(7n)] });
          who.say(honest);
        },
        isSeen(/"culprit"/),
      );
      expect(events.filter(({ event }) => event === "culprit")).to.have.length(1);
    });

    scenario(
      "that sends its signature share without storing it in the stream is identified by the audit",
      async () => {
        const headers = { "Nats-Expected-Last-Sequence": "4000000000" };
        await signWith(
          (who, _, honest) => who.say(honest, headers),
          isSeen(/"event":"(suspect|culprit)"/),
        );
        const { stdout } = await cluster.thsm("--json", "audit", "verify");
        const { findings } = JSON.parse(stdout.toString("utf8")) as {
          findings: { code: string; node?: string }[];
        };
        const unstored = findings.filter(({ code }) => code === "AUDIT_RESULT_WITHOUT_QUORUM");
        expect(unstored.map(({ node }) => node)).to.include("n2");
      },
    );

    summary("that misbehaves is also named by the audit, which names no other node", async () => {
      const { code, stdout } = await cluster.thsm("--json", "audit", "verify");
      expect(code).to.equal(3);
      const { findings } = JSON.parse(stdout.toString("utf8")) as {
        findings: { code: string; severity: string; node?: string; text: string }[];
      };
      const ofNodes = findings.filter(
        (one) => one.severity === "finding" && one.node !== undefined,
      );
      expect(new Set(ofNodes.map(({ node }) => node))).to.deep.equal(new Set(["n2"]));
      const codes = new Set(ofNodes.map((one) => one.code));
      for (const wanted of [
        "AUDIT_WRONG_SHARE",
        "AUDIT_SHARE_WRONG_PARTY",
        "AUDIT_SHARE_DUPLICATE",
      ]) {
        expect(codes).to.include(wanted);
      }
      expect(codes).to.not.include("AUDIT_RESULT_FALSE_BLAME");
    });

    scenario(
      "stops if it finds, after a restart, that an impostor has signed messages in its name",
      async () => {
        await haveAnswered();
        await liar.close();
        await cluster.startNode("n2").catch(() => undefined);
        await until("n2 has noticed", async () =>
          /ERR_JOURNAL|ERR_AUDIT_MISMATCH/.test(await cluster.log("n2")),
        );
        await until("n2 has ended", async () => (await cluster.processes.find("n2")) === undefined);
        expect((await pidsNow()).filter((pid) => pid !== undefined)).to.have.length(4);
        liar = await Liar.start(cluster, key);
      },
    );
  });
});
