import { execFile } from "node:child_process";
import { mkdtempSync } from "node:fs";
import { rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setImmediate as turn } from "node:timers/promises";
import { promisify } from "node:util";
import { jetstream, jetstreamManager, type StreamConfig } from "@nats-io/jetstream";
import { createUser } from "@nats-io/nkeys";
import { expect } from "chai";
import { connect, nkeyAuthenticator, type NatsConnection } from "nats";
import { renderNatsConfig } from "../../src/deployment/nats-config.js";
import { rawHeaders } from "../streams/raw-headers.js";
import { natsServers } from "../support/nats-servers.js";
import { startNatsServer, type NatsServer } from "../support/nats-server.js";
import { eventually } from "../support/eventually.js";
import { exampleInput, keyPairs, members, type Member } from "../cli/example-cluster.js";
import { hears, hearsNot, may, mayNot } from "../cli/permission-table.js";
import { needs, installed } from "../support/needs.js";
import { findProgram } from "../../src/base/process/find-program.js";

const kept = { storage: "file", discard: "new", allow_direct: true, max_bytes: 1 << 26 } as const;
const streams: (Partial<StreamConfig> & { name: string })[] = [
  { ...kept, name: "THSM_REQ", subjects: ["thsm.v1.req.>"] },
  { ...kept, name: "THSM_SHARE", subjects: ["thsm.v1.share.>"] },
  { ...kept, name: "THSM_AUDIT", subjects: ["thsm.v1.audit.>"] },
  { ...kept, name: "THSM_KEY", subjects: ["thsm.v1.key.>"] },
  { ...kept, name: "THSM_DEAL", subjects: ["thsm.v1.deal.>"], retention: "workqueue" },
];

async function provision(connection: NatsConnection): Promise<void> {
  const manager = await jetstreamManager(connection, { checkAPI: false });
  for (const stream of streams) await manager.streams.add(stream);
  for (const node of ["n1", "n2"]) {
    const common = { durable_name: `node-${node}`, ack_policy: "explicit" } as const;
    const filter_subject = `thsm.v1.deal.${node}.>`;
    await manager.consumers.add("THSM_DEAL", { ...common, filter_subject });
  }
}

/** Those subjects for which `allowed` says yes. */
async function those(
  subjects: readonly string[],
  allowed: (subject: string) => Promise<boolean>,
): Promise<string[]> {
  const answers = await Promise.all(subjects.map(allowed));
  return subjects.filter((_, index) => answers[index]);
}

/** A subject with this prefix on which n1 may publish. */
const ownSubject = (prefix: string): string => may.n1.find((one) => one.startsWith(prefix)) ?? "";

const api = "$JS.API";
const get = "$JS.API.DIRECT.GET";

const isDenial = (error: unknown): boolean =>
  error instanceof Error && /permissions violation/i.test(error.message);

/** Whether the server takes a publication. No answer, or an answer that complains, is a yes. */
async function publishes(connection: NatsConnection, subject: string): Promise<boolean> {
  let isDenied = false;
  connection.request(subject, "{}", { timeout: 20_000 }).catch((error: unknown) => {
    isDenied = isDenial(error);
  });
  // The server denies a publication before it answers the ping behind it.
  await connection.flush();
  await turn();
  return !isDenied;
}

async function subscribes(connection: NatsConnection, subject: string): Promise<boolean> {
  const errors: Error[] = [];
  const subscription = connection.subscribe(subject, {
    callback: (error) => {
      if (error !== null) errors.push(error);
    },
  });
  await connection.flush();
  if (errors.length === 0) subscription.unsubscribe();
  expect(errors.every(isDenial), String(errors)).to.equal(true);
  return errors.length === 0;
}

for (const binary of natsServers) {
  describe(`NATS permissions, as enforced by ${binary}`, () => {
    const dir = mkdtempSync(join(tmpdir(), "thsm-nats-"));
    const keys = keyPairs();
    const connections = new Map<Member, NatsConnection>();
    let server: NatsServer;

    const of = (member: Member): NatsConnection => {
      const connection = connections.get(member);
      if (connection === undefined) throw new Error(`${member} is not connected`);
      return connection;
    };

    before(async () => {
      const config = renderNatsConfig(exampleInput(keys, join(dir, "store")));
      server = await startNatsServer({ config, dir, binary });
      for (const member of members) {
        const connection = await connect({
          servers: server.url,
          authenticator: nkeyAuthenticator(keys[member].getSeed()),
          inboxPrefix: `_INBOX_${member}`,
          reconnect: false,
        });
        connections.set(member, connection);
      }
      await provision(of("provisioner"));
    });

    after(async () => {
      await Promise.all([...connections.values()].map((connection) => connection.close()));
      await server.stop();
      await rm(dir, { recursive: true, force: true });
    });

    for (const member of members) {
      it(`let ${member} publish only on the subjects that its role needs`, async () => {
        const subjects = [...may[member], ...mayNot[member]];
        const said = await those(subjects, (subject) => publishes(of(member), subject));
        expect(said).to.deep.equal(may[member]);
      });

      it(`let ${member} subscribe only to the subjects that its role needs`, async () => {
        const subjects = [...hears[member], ...hearsNot[member]];
        const heard = await those(subjects, (subject) => subscribes(of(member), subject));
        expect(heard).to.deep.equal(hears[member]);
      });
    }

    it("refuse a login without a key, or with an unknown key", async () => {
      const attempts = [{}, { authenticator: nkeyAuthenticator(createUser().getSeed()) }];
      for (const attempt of attempts) {
        const failure = await connect({ servers: server.url, reconnect: false, ...attempt }).then(
          () => "connected",
          String,
        );
        expect(failure).to.match(/authorization violation/i);
      }
    });

    it("let a member fetch the newest message on its own subjects with a direct get", async () => {
      for (const rid of ["r1", "r2"]) {
        await jetstream(of("n1")).publish(`thsm.v1.share.n1.alice.s2.${rid}`, rid);
      }
      await jetstream(of("n2")).publish("thsm.v1.share.n2.bob.s2.r3", "r3");
      const newest = await of("n1").request(`${get}.THSM_SHARE.thsm.v1.share.n1.>`);
      expect(newest.headers?.last("Nats-Subject")).to.equal("thsm.v1.share.n1.alice.s2.r2");
      const mine = await of("alice").request(`${get}.THSM_SHARE.thsm.v1.share.*.alice.>`);
      expect(mine.headers?.last("Nats-Subject")).to.equal("thsm.v1.share.n1.alice.s2.r2");
    });

    it("do not restrict reply subjects, so a client can have a message stored on a node's subject", async () => {
      // A fact about servers, not a wish: readers must verify signatures and be ready for this.
      const planted = "thsm.v1.share.n1.alice.s3.planted";
      of("alice").publish("thsm.v1.req.alice.s3.r1", "asked", { reply: planted });
      const newest = `${get}.THSM_SHARE.thsm.v1.share.n1.alice.s3.>`;
      let answer = await of("n1").request(newest);
      while (answer.headers?.code === 404) answer = await of("n1").request(newest);
      expect(answer.headers?.last("Nats-Subject")).to.equal(planted);
      expect(answer.json()).to.include({ stream: "THSM_REQ" });
    });

    it("let no read-only member make the server write through a reply subject", async () => {
      const state = async (name: string): Promise<unknown> => {
        const manager = await jetstreamManager(of("op"), { checkAPI: false });
        const { messages, consumer_count } = (await manager.streams.info(name)).state;
        return [messages, consumer_count];
      };
      const before = [await state("THSM_SHARE"), await state("THSM_REQ")];
      // A consumer's description is the wish for one like it, and account AUDIT may wish for consumers.
      const archive = await jetstreamManager(of("arch"));
      const mirror = { name: "THSM_REQ", external: { api: "THSMJS.API", deliver: "thsm-mirror" } };
      await archive.streams.add({ ...kept, name: "THSM_REQ", mirror });
      const wished = { durable_name: "w", deliver_subject: "thsm.v1.share.n1.alice.s.w" };
      await archive.consumers.add("THSM_REQ", { ...wished, ack_policy: "none" });
      const info = `${api}.CONSUMER.INFO.THSM_REQ.w`;
      of("arch").publish(info, "", { reply: "THSMJS.API.CONSUMER.CREATE.THSM_REQ" });
      of("arch").publish(info, "", { reply: "thsm.v1.share.n1.alice.s.planted" });
      const questions = [`${get}.THSM_REQ`, `${api}.STREAM.MSG.GET.THSM_REQ`, `${api}.INFO`];
      for (const question of questions) {
        of("aud").publish(question, `{"seq":1}`, { reply: "thsm.v1.share.n1.alice.s.planted" });
      }
      // Each server answers one user's questions in turn.
      await of("arch").request(info);
      for (const question of questions) await of("aud").request(question, `{"seq":1}`);
      await archive.streams.delete("THSM_REQ");
      expect([await state("THSM_SHARE"), await state("THSM_REQ")]).to.deep.equal(before);
    });

    it("do not reveal another member's messages through the body of a direct get", async () => {
      for (const body of [{ seq: 1 }, { last_by_subj: "thsm.v1.share.n2.>" }]) {
        const subject = `${get}.THSM_SHARE.thsm.v1.share.n1.>`;
        const answer = await of("n1").request(subject, JSON.stringify(body));
        expect(answer.headers?.code).to.equal(408);
      }
    });

    it("let an auditor read all messages except encrypted key shares", async () => {
      const seen: string[] = [];
      of("aud").subscribe("thsm.v1.>", {
        callback: (_, message) => {
          seen.push(message.subject);
        },
      });
      await of("aud").flush();
      await jetstream(of("alice")).publish("thsm.v1.deal.n1.k2", "sealed");
      await jetstream(of("alice")).publish("thsm.v1.req.alice.s1.r9", "asked");
      of("alice").publish("thsm.v1.stored.key.k2");
      await eventually("the hint", () => seen.includes("thsm.v1.stored.key.k2"));
      expect(seen).to.include("thsm.v1.req.alice.s1.r9");
      expect(seen).not.to.include("thsm.v1.deal.n1.k2");
    });

    const cli = findProgram("nats") ?? "nats";
    // Only where the nats command line is: bin/setup --with-nats-cli builds it.
    needs(installed("nats")).it("serves an auditor's nats command line", async () => {
      const seed = join(dir, "aud.nk");
      await writeFile(seed, keys.aud.getSeed(), { mode: 0o600 });
      const login = ["--server", server.url, "--nkey", seed, "--inbox-prefix", "_INBOX_aud"];
      const nats = async (...args: string[]): Promise<string> =>
        (await promisify(execFile)(cli, [...login, ...args])).stdout;
      await jetstream(of("alice")).publish("thsm.v1.req.alice.cli.r1", "from alice");

      expect(await nats("stream", "ls")).to.match(/THSM_REQ.*THSM_SHARE|THSM_SHARE.*THSM_REQ/s);
      expect(await nats("stream", "info", "THSM_KEY")).to.include("thsm.v1.key.>");
      expect(await nats("stream", "get", "THSM_REQ", "1")).to.include("Item: THSM_REQ#1");
      const byName = await nats("stream", "get", "THSM_REQ", "-S", "thsm.v1.req.alice.cli.r1");
      expect(byName).to.include("from alice");
      expect(await nats("stream", "subjects", "THSM_REQ")).to.include("thsm.v1.req.alice.cli.r1");
      expect(await nats("consumer", "report", "THSM_DEAL")).to.include("node-n1");

      const heard = nats("sub", "thsm.v1.>", "--count", "1");
      const beats = setInterval(() => of("n1").publish("thsm.v1.beat.n1", "alive"), 50);
      expect(await heard.finally(() => clearInterval(beats))).to.include("thsm.v1.beat.n1");
    });

    it("let the archiver mirror all audit log streams into the NATS account AUDIT", async () => {
      await jetstream(of("n1")).publish("thsm.v1.share.n1.alice.s1.mirrored", "share");
      await jetstream(of("n1")).publish(ownSubject("thsm.v1.audit."), "event");
      await jetstream(of("n1")).publish(ownSubject("thsm.v1.key."), "event");
      const manager = await jetstreamManager(of("arch"));
      const external = { api: "THSMJS.API", deliver: "thsm-mirror" };
      for (const name of ["THSM_REQ", "THSM_SHARE", "THSM_AUDIT", "THSM_KEY"]) {
        await manager.streams.add({ ...kept, name, mirror: { name, external } });
      }
      // A header block of one byte must pass through the mirror and its consumer.
      await of("alice").request("thsm.v1.req.alice.s1.short", "", {
        headers: rawHeaders("x"),
        timeout: 20_000,
      });
      await jetstream(of("alice")).publish("thsm.v1.req.alice.s1.mirrored", "asked");
      const messages = await (await jetstream(of("arch")).consumers.get("THSM_REQ")).consume();
      const seen: string[] = [];
      for await (const message of messages) {
        seen.push(message.subject);
        if (message.subject.endsWith(".mirrored")) break;
      }
      expect(seen.slice(-2)).to.deep.equal(
        ["short", "mirrored"].map((one) => `thsm.v1.req.alice.s1.${one}`),
      );
      for (const name of ["THSM_SHARE", "THSM_AUDIT", "THSM_KEY"]) {
        await eventually(name, async () => (await manager.streams.info(name)).state.messages > 0);
      }
      for (const name of ["THSM_REQ", "THSM_SHARE", "THSM_AUDIT", "THSM_KEY"]) {
        await manager.streams.delete(name);
      }
    });
  });
}
