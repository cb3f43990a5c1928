/**
 * @module Floods of nonsense and of almost-sense, on every subject and on the daemon's socket, against real
 * processes: none of them ends, none grows, no state changes, and the next signature is right.
 * 200,000 of each with SLOW=1; THSM_SEED repeats a run.
 */
import { expect } from "chai";
import { createHash, verify } from "node:crypto";
import { readFile, readdir, writeFile } from "node:fs/promises";
import { connect as connectSocket, type Socket } from "node:net";
import { join } from "node:path";
import { jetstreamManager } from "@nats-io/jetstream";
import { createUser, fromSeed } from "@nats-io/nkeys";
import { connect, headers as newHeaders, nkeyAuthenticator, type NatsConnection } from "nats";
import type { HsmClient, KeyInfo } from "../../../src/client/index.js";
import { readCluster } from "../../../src/identity/cluster.js";
import { FrameReader } from "../../../src/pkcs11-bridge/rpc/framing.js";
import { sharedConsumer } from "../../../src/streams/layout/settings.js";
import { verifyMessage } from "../../../src/streams/wire/envelope.js";
import { succeed, type Outcome } from "../../support/run.js";
import { Chance, seed } from "../../support/random.js";
import { nodeProgram, TestCluster } from "../../support/dev-cluster.js";
import { bodyOf, readHistory } from "../../support/history.js";
import { addUnrestrictedUser } from "../../support/prepare.js";
import { scenarios } from "../../support/scenarios.js";
import { Recorder } from "../../support/recorder.js";
import { publicKeyOf } from "../../support/sign-loop.js";
import { until } from "../../support/until.js";
import { isSlow } from "../../support/slow.js";

const count = isSlow ? 200_000 : 2000;
const nodes = ["n1", "n2", "n3"];
const processes = [...nodes, "pkcs11d", "nats"];
/** Far above what a healthy process needs, far below what a flood would make of one that keeps it. */
const mostMebibytes = 600;

/** A message that was seen on the bus. */
interface Seen {
  readonly subject: string;
  readonly reply: string;
  readonly signature: string;
  readonly payload: Buffer;
}

interface Stalled {
  /** The state before these sockets were opened. */
  readonly before: unknown;
  readonly sockets: readonly Socket[];
  readonly closed: Promise<unknown>;
  /** Of a program that used the daemon right after these sockets were opened. */
  readonly meanwhile: Outcome;
}

describe(`a cluster that is flooded with invalid messages (THSM_SEED=${seed})`, function () {
  this.timeout(1_800_000);
  const { scenario, summary } = scenarios();
  let cluster: TestCluster;
  let client: HsmClient;
  let key: KeyInfo;
  let pids: (number | undefined)[];
  /** What is usual on this bus, to be changed by the floods. */
  let seen: Seen[];
  let path: string;
  let frames: Buffer[];
  let stalled: Stalled;
  let asked = 0;
  const intruder = createUser();

  before(async () => {
    cluster = await TestCluster.start({
      parties: 3,
      threshold: 2,
      agent: false,
      prepare: (fresh) => addUnrestrictedUser(fresh, intruder.getPublicKey()),
    });
    path = join(cluster.dir, "pkcs11d.sock");
    client = await cluster.client();
    key = await client.generateKey({ token: "dns", label: "k", modulusBits: 1024 });
    pids = await pidsNow();
    frames = await recordFrames();
    const connection = await login("", "intruder");
    // No agent runs here, and without the consumer the nodes would only poll.
    const { consumers } = await jetstreamManager(connection, { checkAPI: false });
    await consumers.add("THSM_REQ", { ...sharedConsumer });
    seen = (await overhear(connection)).filter(isAimable);
    await connection.close();
    // The daemon drops these after ten seconds, which pass while the other tests run.
    stalled = await stallSockets();
  });
  after(async () => {
    for (const socket of stalled.sockets) socket.destroy();
    await client.close();
    await cluster.close();
  });

  const pidsNow = (): Promise<(number | undefined)[]> =>
    Promise.all(processes.map((name) => cluster.processes.find(name)));

  async function login(folder: string, name: string): Promise<NatsConnection> {
    const { servers } = await readCluster(join(cluster.dir, "provisioner/cluster.toml"));
    const text =
      folder === ""
        ? undefined
        : (await readFile(join(cluster.dir, folder, "login.nk"), "utf8")).trim();
    const pair = text === undefined ? intruder : fromSeed(new TextEncoder().encode(text));
    return await connect({
      servers: [...servers],
      authenticator: nkeyAuthenticator(pair.getSeed()),
      inboxPrefix: `_INBOX_${name}`,
    });
  }

  async function sign(timeoutMs = 30_000): Promise<boolean> {
    const text = Buffer.from(`text ${++asked}`);
    const session = await client.openSession("dns", "flooded");
    try {
      const data = createHash("sha256").update(text).digest();
      const input = { keyId: key.keyId, encoding: "pkcs1v15", hash: "sha256", data } as const;
      const signature = await session.sign(input, { timeoutMs });
      expect(verify("sha256", text, publicKeyOf(key), signature)).to.equal(true);
      return true;
    } catch {
      return false;
    } finally {
      session.close().catch(() => undefined);
    }
  }

  /** What must not change: keys, and the files of their shares. */
  async function state(): Promise<unknown> {
    const shares = await Promise.all(
      nodes.map(async (name) => {
        const directory = join(cluster.dir, "nodes", name, "data/keys");
        const files = (await readdir(directory)).toSorted();
        const contents = await Promise.all(files.map((file) => readFile(join(directory, file))));
        return contents.map((one) => createHash("sha256").update(one).digest("hex"));
      }),
    );
    return {
      shares,
      keys: (await client.keys("dns")).map(({ keyId, state: now }) => [keyId, now]),
    };
  }

  /** Answers of nodes that hold a share, which nobody but this test may cause. */
  async function sharesGiven(): Promise<Set<unknown>> {
    const history = await readHistory(cluster);
    const members = await readCluster(join(cluster.dir, "provisioner/cluster.toml"));
    const given = new Set<unknown>();
    for (const message of history) {
      const { shares, n, request } = bodyOf(message);
      if (shares === undefined || n === undefined) continue;
      try {
        verifyMessage(members, message);
        given.add(request);
      } catch {
        // The stream also stores the intruder's altered copies of answers.
      }
    }
    expect(given.size, "authentic answers").to.be.above(0);
    return given;
  }

  async function expectUnharmed(before: unknown): Promise<void> {
    await until("the next signature", () => sign(), 600_000);
    const now = await pidsNow();
    for (const [i, name] of processes.entries()) {
      const why = now[i] === pids[i] ? "" : await cluster.processes.logEnd(name);
      expect(now[i], `${name} has ended: ${why}`).to.equal(pids[i]);
    }
    expect(await state()).to.deep.equal(before);
    for (const [i, pid] of pids.entries()) {
      const status = await readFile(`/proc/${pid}/status`, "utf8");
      const mebibytes = Number(/VmHWM:\s*(\d+)/.exec(status)?.[1]) / 1024;
      expect(mebibytes, `MiB of ${processes[i]} at most`).to.be.below(mostMebibytes);
      if (isSlow) console.log(`      ${processes[i]}: ${Math.round(mebibytes)} MiB at most`);
    }
  }

  /** Listens to everything while all that is usual happens. */
  async function overhear(connection: NatsConnection): Promise<Seen[]> {
    const heard: Seen[] = [];
    connection.subscribe(">", {
      callback: (_, { subject, reply = "", headers, data }) => {
        const signature = headers?.get("Thsm-Sig") ?? "";
        // The members' tests of their permissions are empty, and no model for a forgery.
        if (subject.endsWith(".probe")) return;
        heard.push({ subject, reply, signature, payload: Buffer.from(data) });
      },
    });
    await connection.flush();
    const other = await client.generateKey({ token: "dns", label: "gone", modulusBits: 1024 });
    await client.destroyKey(other.keyId);
    for (let i = 0; i < 5; i++) expect(await sign()).to.equal(true);
    await until(
      "beats",
      () => heard.filter(({ subject }) => subject.includes(".beat.")).length > 5,
    );
    return heard;
  }

  const poison = [
    "Nats-Expected-Last-Sequence",
    "Nats-Msg-Id",
    "Nats-Rollup",
    "Nats-Sequence",
    "Nats-Stream",
  ];

  /** One message of a flood, which looks like a real one more or less. */
  function send(connection: NatsConnection, chance: Chance, to: string): void {
    const model = chance.pick(seen);
    const payload = chance.once(8) ? model.payload : chance.mutated(model.payload);
    const status = chance.once(10) ? chance.pick([100, 404, 408, 409, 503]) : 0;
    const headers = status === 0 ? newHeaders() : newHeaders(status, "No");
    if (!chance.once(6)) {
      const other = chance.once(3) ? chance.pick(seen).signature : model.signature;
      headers.append("Thsm-Sig", other === "" ? "ed25519 x" : other);
    }
    if (chance.once(9)) headers.append("Thsm-Sig", model.signature);
    if (chance.once(7)) headers.append(chance.pick(poison), String(chance.below(99)));
    const isSilent = chance.once(2);
    const reply = chance.once(2) ? chance.pick(seen).subject : chance.pick(seen).reply;
    const isUsable = reply !== "" && !reply.startsWith("$");
    connection.publish(to, payload, { headers, ...(isSilent || !isUsable ? {} : { reply }) });
  }

  function isAimable({ subject }: Pick<Seen, "subject">): boolean {
    // The server's own interface is another attack: with it one deletes streams.
    return !subject.startsWith("$");
  }

  async function flood(
    connection: NatsConnection,
    name: string,
    many: number,
    subjects: readonly string[],
  ): Promise<void> {
    const chance = new Chance(name);
    for (let i = 0; i < many; i++) {
      const subject = chance.pick(subjects);
      const random = chance.bytes(8).toString("hex");
      send(connection, chance, chance.once(4) ? subject : subject.replace(/[^.]+$/, random));
      if (i % 200 === 199) await connection.flush();
    }
    await connection.flush();
  }

  scenario(
    `still signs after ${count} messages from an intruder with all permissions, on every kind of subject`,
    async () => {
      const connection = await login("", "intruder");
      const before = await state();
      const given = await sharesGiven();
      // As many kinds as there are, each as often as any other.
      const kinds = new Map<string, string>();
      for (const { subject } of seen) {
        kinds.set(subject.split(".").slice(0, 4).join("."), subject);
      }
      for (const text of ["req", "share", "key", "deal", "audit", "beat", "stored.", "_INBOX_"]) {
        expect(
          [...kinds.keys()].some((kind) => kind.includes(text)),
          text,
        ).to.equal(true);
      }
      await flood(connection, "intruder", count, [...kinds.values()]);
      await connection.close();
      const asking = asked;
      await expectUnharmed(before);
      // A signature may take more than one request, when a node is slow to come through the flood.
      const now = await sharesGiven();
      expect(now.size - given.size).to.be.at.most(4 * (asked - asking));
    },
  );

  scenario(
    "still signs after a flood from each role, on the subjects that the role's login allows",
    async () => {
      const before = await state();
      const roles: [folder: string, name: string, own: RegExp][] = [
        ["nodes/n3", "n3", /^thsm\.v1\.(share\.n3|audit\.node\.n3|key|beat\.n3)\b/],
        ["client", "c1", /^thsm\.v1\.(req\.c1|audit\.client\.c1|key|deal)\b/],
        ["operator", "operator", /^thsm\.v1\.(key|audit\.operator)\b/],
        ["auditor", "auditor", /./],
        ["provisioner", "provisioner", /./],
      ];
      for (const [folder, name, own] of roles) {
        const one = await login(folder, name);
        const subjects = seen.map(({ subject }) => subject).filter((subject) => own.test(subject));
        await flood(one, name, count / roles.length, subjects);
        await one.close();
      }
      await expectUnharmed(before);
    },
  );

  summary("keeps every node's journal intact", async () => {
    for (const name of isSlow ? nodes : ["n1", "n3"]) {
      const config = join(cluster.dir, "nodes", name, "node.toml");
      const { text } = await succeed(process.execPath, [
        nodeProgram,
        "--config",
        config,
        "--check",
      ]);
      expect(text).to.match(/, \d+ journal messages verified/);
    }
  });

  /** What pkcs11-tool and the daemon say to each other; not the login, whose repetition locks the PIN. */
  async function recordFrames(): Promise<Buffer[]> {
    const between = cluster.path("between.sock");
    const recorder = await Recorder.start(between, { path });
    const conf = cluster.path("between.conf");
    const original = await readFile(cluster.env["THSM_PKCS11_CONF"] ?? "", "utf8");
    await writeFile(conf, original.replace(path, between));
    const env = { ...cluster.env, THSM_PKCS11_CONF: conf };
    const pin = ["--token-label", "dns", "--login", "--pin", cluster.pin];
    const use = ["--module", cluster.module, ...pin];
    const input = cluster.path("to-sign");
    await writeFile(input, "text");
    const signing = ["--sign", "-m", "SHA256-RSA-PKCS", "-i", input, "-o", `${input}.sig`];
    await succeed("pkcs11-tool", [...use, ...signing, "--label", "k"], { env });
    await succeed("pkcs11-tool", [...use, "--list-objects"], { env });
    const found = new FrameReader().push(recorder.bytes);
    Recorder.closeAll();
    const logins = new Set([1, 2]);
    const usable = found.filter((one) => one.includes("thsm-p11") || !logins.has(one[4] ?? 0));
    expect(usable.length).to.be.above(10);
    return usable;
  }

  function framed(payload: Buffer, length = payload.length): Buffer {
    const head = Buffer.alloc(4);
    head.writeUInt32BE(length >>> 0);
    return Buffer.concat([head, payload]);
  }

  const open = async (): Promise<Socket> => {
    const socket = connectSocket(path);
    // The daemon closes on nonsense while we still write.
    socket.on("error", () => undefined);
    await new Promise((resolve) => socket.once("connect", resolve).once("close", resolve));
    return socket;
  };
  const end = (socket: Socket): Promise<unknown> =>
    new Promise((resolve) => (socket.closed ? resolve(undefined) : socket.once("close", resolve)));

  scenario(
    `still signs after ${count} random, mutated, truncated or oversized frames on the daemon's socket`,
    async () => {
      const chance = new Chance("socket");
      const before = await state();
      const hello = frames.find((one) => one.includes("thsm-p11") && one.length > 20);
      if (hello === undefined) throw new Error("no hello among the frames");
      let sent = 0;
      const worker = async (): Promise<void> => {
        while (sent < count) {
          const socket = await open();
          const closed = end(socket);
          socket.resume();
          // Mostly a good hello with an id of its own: the next frame gets further.
          const own = Buffer.from(hello);
          chance.bytes(16).copy(own, 14);
          const pieces = [chance.once(5) ? framed(chance.mutated(hello)) : framed(own)];
          for (let i = chance.below(6); i >= 0; i--) {
            const body = chance.mutated(chance.pick(frames));
            if (body.length > 4 && (body[4] === 1 || body[4] === 2))
              body[4] = 3 + chance.below(253);
            const length = chance.once(8)
              ? chance.pick([0, 65_537, 2 ** 20 + 1, 2 ** 32 - 1])
              : body.length;
            pieces.push(framed(body, length));
          }
          sent += pieces.length;
          for (const piece of pieces) if (socket.writable) socket.write(piece);
          if (chance.once(2)) socket.end();
          else socket.destroySoon();
          await closed;
        }
      };
      await Promise.all(Array.from({ length: 8 }, worker));
      await expectUnharmed(before);
      expect((await cluster.pkcs11Tool("--list-objects")).code).to.equal(0);
    },
  );

  async function stallSockets(): Promise<Stalled> {
    const chance = new Chance("loris");
    const before = await state();
    const sockets = await Promise.all(Array.from({ length: 40 }, open));
    const closed = Promise.all(sockets.map(end));
    for (const [i, socket] of sockets.entries()) {
      const frame = framed(chance.pick(frames));
      if (i % 4 === 0) continue;
      if (i % 4 === 1) socket.end(frame.subarray(0, chance.below(frame.length)));
      if (i % 4 === 2) socket.write(frame.subarray(0, 1));
      if (i % 4 === 3) {
        const timer = setInterval(() => socket.writable && socket.write(Buffer.of(0)), 1500);
        socket.once("close", () => clearInterval(timer));
      }
      if (i % 3 !== 0) socket.resume();
    }
    return { before, sockets, closed, meanwhile: await cluster.pkcs11Tool("--list-objects") };
  }

  scenario(
    "still signs despite connections to the daemon that send slowly, send nothing, send half a frame, or never read",
    async () => {
      const { before, sockets, closed, meanwhile } = stalled;
      expect(meanwhile.code, "others are served meanwhile").to.equal(0);
      for (const socket of sockets) socket.resume();
      await closed;
      await expectUnharmed(before);
    },
  );
});
