/**
 * @module What members and strangers can do with the ordinary means of NATS, each tried with its own login
 * against real servers and nodes: the attacks of the design's NATS page that no other test has. None yields
 * a signature, a foreign answer that counts, or a cluster that stops.
 */
import { createHash, verify } from "node:crypto";
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { createServer, type Socket } from "node:net";
import { join } from "node:path";
import { expect } from "chai";
import { fromSeed } from "@nats-io/nkeys";
import { headers as newHeaders, type NatsConnection } from "nats";
import { findNatsServer } from "../../../src/admin/dev/programs.js";
import type { HsmClient, KeyInfo } from "../../../src/client/index.js";
import { readCluster } from "../../../src/identity/cluster.js";
import { toBase64url } from "../../../src/base/util/encoding.js";
import { silentLogger } from "../../../src/base/log.js";
import { connectNats } from "../../../src/streams/connection/connection.js";
import { assembleMessage, verifyMessage } from "../../../src/streams/wire/envelope.js";
import { StreamReader } from "../../../src/streams/access/read.js";
import { formatSubject, streamNames, type StreamName } from "../../../src/streams/wire/subjects.js";
import { openMember } from "../../../src/streams/members/member.js";
import { failure } from "../../support/errors.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { bodyOf, readHistory } from "../../support/history.js";
import { publicKeyOf } from "../../support/sign-loop.js";
import { until } from "../../support/until.js";
import { randomId } from "../../support/ids.js";
import { rawHeaders } from "../../streams/raw-headers.js";
import { eventually } from "../../support/eventually.js";

const nodes = ["n1", "n2", "n3"];
const responseTimeoutMs = 60_000;
const newer = process.env["THSM_TEST_NATS_SERVER"];

for (const binary of [findNatsServer(), ...(newer === undefined ? [] : [newer])]) {
  describe(`attacks that use NATS features, ${binary}`, function () {
    this.timeout(180_000);
    let cluster: TestCluster;
    let client: HsmClient;
    let key: KeyInfo;
    let pids: (number | undefined)[];
    let texts = 0;
    const open: NatsConnection[] = [];
    const usual = process.env["THSM_NATS_SERVER"];

    const pidsNow = (): Promise<(number | undefined)[]> =>
      Promise.all(nodes.map((name) => cluster.processes.find(name)));

    before(async () => {
      process.env["THSM_NATS_SERVER"] = binary;
      cluster = await TestCluster.start({ parties: 3, threshold: 2, daemon: false });
      client = await cluster.client();
      key = await client.generateKey({ token: "dns", label: "k", modulusBits: 1024 });
      pids = await pidsNow();
    });
    after(async () => {
      if (usual === undefined) delete process.env["THSM_NATS_SERVER"];
      else process.env["THSM_NATS_SERVER"] = usual;
      await client.close();
      await cluster.close();
    });
    afterEach(async () => {
      for (const connection of open.splice(0)) await connection.close();
      await expectSigning();
      expect(await pidsNow()).to.deep.equal(pids);
    });

    /** A second connection with a member's own login. */
    async function login(folder: string, name: string): Promise<NatsConnection> {
      const { servers } = await readCluster(join(cluster.dir, "provisioner/cluster.toml"));
      const loginFile = join(cluster.dir, folder, "login.nk");
      const options = { servers, name, loginFile, log: silentLogger, timeoutMs: responseTimeoutMs };
      const connection = await connectNats(options);
      open.push(connection);
      return connection;
    }

    /** Returns the digest that was signed. */
    async function expectSigning(): Promise<string> {
      const text = Buffer.from(`text ${++texts}`);
      const data = createHash("sha256").update(text).digest();
      const session = await client.openSession("dns", "attacked");
      const input = { keyId: key.keyId, encoding: "pkcs1v15", hash: "sha256", data } as const;
      const signature = await session.sign(input, { timeoutMs: responseTimeoutMs });
      expect(verify("sha256", text, publicKeyOf(key), signature)).to.equal(true);
      await session.close();
      return data.toString("hex");
    }

    /** Requests that nodes have given shares for. */
    async function answered(): Promise<Set<unknown>> {
      const shares = (await readHistory(cluster)).map(bodyOf).filter((body) => "shares" in body);
      return new Set(shares.map(({ request }) => request));
    }

    it("a server acknowledgement redirected to a node's subject is not accepted as an answer", async () => {
      const connection = await login("client", "c1");
      const [session, rid] = [randomId(), randomId()];
      const asked = formatSubject({ kind: "request", client: "c1", session, rid });
      const planted = formatSubject({ kind: "share", node: "n2", client: "c1", session, rid });
      connection.publish(asked, "{}", { reply: planted });
      const auditor = await login("auditor", "auditor");
      const reader = new StreamReader(auditor);
      await until("it is planted", async () => (await reader.lastSeq("THSM_SHARE", planted)) > 0);
      const entry = await reader.at("THSM_SHARE", await reader.lastSeq("THSM_SHARE", planted));
      // It carries no signature: for every reader it is junk, whatever its subject says.
      expect(entry).to.have.nested.property("junk.code", "ERR_INVALID_SIGNATURE");
    });

    it("an attacker cannot block a member's message by using its message id first", async () => {
      const connection = await login("client", "c1");
      const before = (await readHistory(cluster)).filter(({ stream }) => stream === "THSM_REQ");
      // All ids that were ever seen, taken for junk of the same stream.
      for (const { hash } of before) {
        const headers = newHeaders();
        headers.set("Nats-Msg-Id", Buffer.from(hash, "hex").toString("base64url"));
        const subject = formatSubject({
          kind: "request",
          client: "c1",
          session: randomId(),
          rid: randomId(),
        });
        await connection.request(subject, "junk", { headers, timeout: responseTimeoutMs });
      }
      await expectSigning();
      const after = (await readHistory(cluster)).filter(({ stream }) => stream === "THSM_REQ");
      expect(after.length).to.be.above(before.length);
    });

    it("a message that a stream refuses for its header or size reaches no node", async () => {
      const connection = await login("client", "c1");
      await cluster.settled();
      const before = await answered();
      const real = (await readHistory(cluster)).find(({ stream }) => stream === "THSM_REQ");
      if (real === undefined) throw new Error("no request");
      const tricks: [header: string, value: string][] = [
        ["Nats-Expected-Stream", "NOPE"],
        ["Nats-Expected-Last-Sequence", "99999"],
        ["Nats-Expected-Last-Msg-Id", "none"],
        ["Nats-Msg-Id", Buffer.from(real.hash, "hex").toString("base64url")],
        ["Nats-Rollup", "all"],
      ];
      for (const [header, value] of tricks) {
        const headers = newHeaders();
        headers.set("Thsm-Sig", real.signature);
        headers.set(header, value);
        const answer = await connection.request(real.subject, real.payload, {
          headers,
          timeout: responseTimeoutMs,
        });
        expect(/error|duplicate/.test(answer.string()), `${header}: ${answer.string()}`).to.equal(
          true,
        );
      }
      const digest = await expectSigning();
      // Only requests of the signature just made are new: a slow machine makes more than one.
      const fresh = [...(await answered())].filter((request) => !before.has(request));
      const asked = (await readHistory(cluster)).filter(({ hash }) => fresh.includes(hash));
      expect(fresh).to.have.lengthOf.at.least(1);
      expect(asked.map((message) => bodyOf(message)["inputs"])).to.deep.equal(
        fresh.map(() => [digest]),
      );
    });

    // Such a header crashes a nats-server that republishes it.
    it("a header block of one byte is invalid in every stream, and stops neither the NATS server nor signing", async () => {
      const [sender, node, auditor] = await Promise.all(
        ["client/client.toml", "nodes/n3/node.toml", "auditor/auditor.toml"].map(
          async (file) => (await openMember(join(cluster.dir, file))).connection,
        ),
      );
      try {
        // The auditor's subscription takes the messages into another account.
        const overheard = new Set<string>();
        auditor!.subscribe("thsm.v1.>", { callback: (_, one) => void overheard.add(one.subject) });
        await auditor!.flush();
        const places: string[] = [];
        let junkSeq = 0;
        const keyId = "a".repeat(32);
        for (const [from, subject, reader] of [
          [sender, "thsm.v1.req.c1.s.1", auditor],
          [node, "thsm.v1.share.n3.c1.s.1", auditor],
          [sender, "thsm.v1.audit.client.c1.s", auditor],
          [sender, `thsm.v1.key.${keyId}`, auditor],
          [sender, `thsm.v1.deal.n1.${keyId}`, undefined],
        ] as const) {
          const ack = await from!.request(subject, "", {
            headers: rawHeaders("x"),
            timeout: 20_000,
          });
          const { stream, seq } = ack.json<{ stream: StreamName; seq: number }>();
          if (reader === undefined) {
            junkSeq = seq;
            continue;
          }
          expect(await new StreamReader(reader).at(stream, seq), stream).to.have.property("junk");
          places.push(`${stream} ${seq}`);
          await eventually(subject, () => overheard.has(subject));
        }
        // Each node's consumers deliver the junk before the shares and requests of this key.
        await cluster.makeKey("after", 1024);
        const { code, text } = await cluster.thsm(
          "sign",
          "--key",
          "after",
          join(cluster.dir, "plan.toml"),
        );
        expect(code, text).to.equal(0);
        const reader = new StreamReader(auditor!);
        await eventually("the removal of the junk from the work queue", async () => {
          const { first = 0 } = (await reader.state("THSM_DEAL")) ?? {};
          return first > junkSeq;
        });
        const audit = await cluster.thsm("audit", "verify");
        for (const place of places) expect(audit.text).to.match(RegExp(`AUDIT_BAD_.*${place}\\b`));
        expect(await cluster.log("nats")).not.to.include("panic");
      } finally {
        await Promise.all([sender, node, auditor].map(async (one) => one?.close()));
      }
    });

    it("no role makes a consumer, changes a stream, or reaches another account", async () => {
      const roles: [folder: string, name: string][] = [
        ["nodes/n1", "n1"],
        ["client", "c1"],
        ["operator", "operator"],
        ["auditor", "auditor"],
        ["provisioner", "provisioner"],
      ];
      const attempts: [subject: string, body: object][] = [
        [
          "CONSUMER.CREATE.THSM_REQ",
          { stream_name: "THSM_REQ", config: { deliver_subject: "thsm.v1.share.n2.x" } },
        ],
        ["CONSUMER.CREATE.THSM_SHARE.x.thsm.v1.share.>", {}],
        ["CONSUMER.DELETE.THSM_REQ.nodes", {}],
        ["CONSUMER.DELETE.THSM_DEAL.node-n1", {}],
        ["STREAM.UPDATE.THSM_REQ", { name: "THSM_REQ", max_msgs: 1, discard: "old" }],
        ["STREAM.PURGE.THSM_AUDIT", {}],
        ["STREAM.DELETE.THSM_KEY", {}],
        ["STREAM.MSG.DELETE.THSM_REQ", { seq: 1 }],
        ["STREAM.RESTORE.THSM_REQ", {}],
        ["ACCOUNT.PURGE.THSM", {}],
        ["SERVER.REMOVE", {}],
      ];
      // Nodes add to their own record by themselves, once a minute.
      const told = async (): Promise<string[]> =>
        (await readHistory(cluster))
          .filter(({ subject }) => !subject.startsWith("thsm.v1.audit.node."))
          .map(({ hash }) => hash);
      await cluster.settled();
      const before = await told();
      for (const [folder, name] of roles) {
        const connection = await login(folder, name);
        for (const [subject, body] of attempts) {
          const outcome = await connection
            .request(`$JS.API.${subject}`, JSON.stringify(body), { timeout: responseTimeoutMs })
            .then((answer) => answer.string(), String);
          expect(outcome, `${name}: ${subject}`).to.match(/permissions violation/i);
        }
      }
      expect(await told()).to.deep.equal(before);
    });

    // Comes late because NATS repeats the diverted deliveries only after five seconds, which `settled` would wait for.
    it("stored messages that a pull or direct get redirects to other subjects are ignored", async () => {
      const before = await answered();
      const own = (await readHistory(cluster)).find(({ stream }) => stream === "THSM_REQ");
      if (own === undefined) throw new Error("no request");
      const [, , , , session = ""] = own.subject.split(".");
      const asClient = await login("client", "c1");
      const places = [
        `thsm.v1.stored.req.c1.${session}.${randomId()}`,
        formatSubject({ kind: "share", node: "n2", client: "c1", session, rid: randomId() }),
        formatSubject({ kind: "request", client: "c1", session, rid: randomId() }),
        `thsm.v1.key.${"a".repeat(32)}`,
        "thsm.v1.audit.node.n1",
      ];
      for (const reply of places) {
        asClient.publish(`$JS.API.DIRECT.GET.THSM_REQ.${own.subject}`, "", { reply });
      }
      const asNode = await login("nodes/n3", "n3");
      const pull = JSON.stringify({ batch: 1, expires: 3_000_000_000 });
      for (const reply of places) {
        asNode.publish("$JS.API.CONSUMER.MSG.NEXT.THSM_DEAL.node-n3", pull, { reply });
      }
      await Promise.all([asClient.flush(), asNode.flush()]);
      await expectSigning();
      const history = await readHistory(cluster);
      const real = new Set(
        history.filter(({ stream }) => stream === "THSM_REQ").map(({ hash }) => hash),
      );
      const now = await answered();
      for (const request of now) expect(real).to.include(request);
      expect(now.size).to.be.above(before.size);
    });

    it("a login signature obtained by a rogue server is useless in the cluster", async () => {
      const config = await readCluster(join(cluster.dir, "provisioner/cluster.toml"));
      const loginFile = join(cluster.dir, "client/login.nk");
      // The bytes that a forged request would have to be signed over.
      const subject = formatSubject({
        kind: "request",
        client: "c1",
        session: randomId(),
        rid: randomId(),
      });
      const payload = Buffer.from(JSON.stringify({ version: 1, kind: "sign", client: "c1" }));
      const digest = createHash("sha256").update(payload).digest();
      const wanted = Buffer.concat([Buffer.from(`thsm/v1\0THSM_REQ\0${subject}\0`), digest]);
      const sockets: Socket[] = [];
      const rogue = createServer().listen(0, "127.0.0.1");
      await once(rogue, "listening");
      const address = rogue.address();
      const port = typeof address === "object" && address !== null ? address.port : 0;
      const signature = new Promise<string>((resolve) => {
        rogue.on("connection", (socket) => {
          sockets.push(socket);
          const nonce = wanted.toString("latin1");
          const info = {
            server_id: "x",
            version: "2.10.27",
            max_payload: 1 << 20,
            headers: true,
            nonce,
          };
          socket.write(`INFO ${JSON.stringify(info)}\r\n`);
          socket.on("error", () => undefined);
          socket.on("data", (chunk: Buffer) => {
            const sig = /"sig":"([^"]+)"/.exec(chunk.toString("latin1"))?.[1];
            if (sig === undefined) return;
            resolve(sig);
            socket.end("-ERR 'Authorization Violation'\r\n");
          });
        });
      });
      const servers = [`nats://127.0.0.1:${port}`];
      const options = {
        servers,
        name: "c1",
        loginFile,
        log: silentLogger,
        timeoutMs: responseTimeoutMs,
      };
      const [sig] = await Promise.all([
        signature,
        failure(connectNats(options), "ERR_BROKER_UNREACHABLE"),
      ]);
      for (const socket of sockets) socket.destroy();
      rogue.close();
      const member = config.find("client", "c1");
      if (member === undefined) throw new Error("no c1");
      // The login's key has signed something of the server's choice …
      const pair = fromSeed(new TextEncoder().encode((await readFile(loginFile, "utf8")).trim()));
      const bytes = Buffer.from(sig, "base64url");
      expect(pair.verify(Buffer.from(wanted.toString("latin1"), "utf8"), bytes)).to.equal(true);
      // … but who says so in the name of c1 needs another key.
      const text = `ed25519 ${member.identity.keyId} ${toBase64url(bytes)}`;
      const forged = assembleMessage(streamNames.requests, subject, payload, text);
      const refused = await failure(
        Promise.resolve().then(() => verifyMessage(config, forged)),
        "ERR_INVALID_SIGNATURE",
      );
      expect(refused.message).to.include("is not signed by client c1");
    });
  });
}
