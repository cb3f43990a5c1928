/** @module One of three NATS servers loses entries of the kept streams, and the other two then restart in turn. */
import { hash, randomBytes, randomUUID } from "node:crypto";
import { existsSync } from "node:fs";
import { readdir, readFile, writeFile } from "node:fs/promises";
import { DiscardPolicy, type StreamState } from "@nats-io/jetstream";
import { expect } from "chai";
import { headers, type NatsConnection } from "nats";
import { monitoringPage } from "../../../src/agent/monitoring-page.js";
import { streamFolder } from "../../../src/deployment/server-store.js";
import { clusterStatus } from "../../../src/health/index.js";
import { onAgentBeat, type AgentBeat } from "../../../src/streams/channels/agent-beats.js";
import { rotatedStreams } from "../../../src/streams/layout/eviction.js";
import { keptStreams, type KeptStream } from "../../../src/streams/wire/subjects.js";
import { AgentCluster } from "../../support/agents.js";
import { needs, slow } from "../../support/needs.js";
import { runsAll } from "../../support/slow.js";
import { procedure } from "../../support/steps.js";
import { blockAccidents, blocksIn, elect, split } from "./replicas.js";

type Accident = keyof typeof blockAccidents;
type Row = [streams: readonly KeptStream[], role: "leader" | "follower", accident: Accident];

/** Who may publish to each stream, and where. Neither NATS nor an agent cares whether an entry is signed. */
const senders = {
  THSM_KEY: ["op", "thsm.v1.key.filler"],
  THSM_REQ: ["alice", "thsm.v1.req.alice.s.r"],
  THSM_SHARE: ["n1", "thsm.v1.share.n1.alice.s.r"],
  THSM_AUDIT: ["n1", "thsm.v1.audit.node.n1.receipt"],
} as const;

const example: Row = [["THSM_REQ"], "leader", "has a truncated block"];
/** The agent judges each stream by itself, so one accident serves several. THSM_KEY would hide their detection. */
const matrix = (["leader", "follower"] as const).flatMap((role): Row[] => [
  [rotatedStreams, role, "loses a block in the middle"],
  [rotatedStreams, role, "loses its oldest block"],
  [rotatedStreams, role, "loses its newest block"],
  [rotatedStreams, role, "has a truncated block"],
  [keptStreams, role, role === "leader" ? "loses its oldest block" : "loses a block in the middle"],
]);

describe("damaged replicas on one of three NATS servers", function () {
  this.timeout(400_000);
  const site = new AgentCluster({
    servers: 3,
    syncAlways: true,
    storage: 256 << 20,
    isMonitored: true,
  });
  const step = procedure();
  const members = new Map<string, NatsConnection>();
  /** The digests of the acknowledged entries of each stream. */
  const stored = new Map<string, Set<string>>(keptStreams.map((one) => [one, new Set()]));

  const folder = (server: string, stream: string) =>
    streamFolder(site.path(server, "store"), stream);
  const asides = async (server: string) =>
    (await readdir(site.path(server, "store")))
      .filter((one) => one.startsWith("damaged-"))
      .toSorted();
  const status = () => clusterStatus(site.path("op/operator.toml")).catch(() => undefined);
  /** Restarts it as systemd would. */
  const start = (name: string): void => {
    const server = site.startServer(name);
    server.once("exit", () => server.killed || start(name));
  };

  async function fill(stream: KeptStream, entries: number, bytes: number = 2000): Promise<void> {
    const [member, subject] = senders[stream];
    for (let i = 0; i < entries; i++) {
      const [text, head] = [randomBytes(bytes / 2).toString("hex"), headers()];
      head.set("Nats-Msg-Id", randomUUID());
      await site.until(`an entry of ${stream}`, () =>
        members
          .get(member)!
          .request(subject, `<${text}>`, { headers: head, timeout: 3000 })
          .then((reply) => reply.json<{ seq?: number }>().seq)
          .catch(() => undefined),
      );
      stored.get(stream)!.add(hash("sha256", `<${text}>`));
    }
  }
  /** By the server's own files, which are independent of the counters. */
  async function lostOn(server: string, stream: string): Promise<number> {
    const lost = new Set(stored.get(stream));
    for (const file of await blocksIn(folder(server, stream)))
      for (const [text] of (await readFile(file, "latin1")).matchAll(/<[0-9a-f]+>/g))
        lost.delete(hash("sha256", text));
    return lost.size;
  }
  async function statesOn(server: string): Promise<string> {
    type Page = { account_details: { stream_detail?: { name: string; state: StreamState }[] }[] };
    const { monitorPort } = site.settings.get(server)!;
    const page = await monitoringPage<Page>(monitorPort!, "jsz?acc=THSM&streams=1");
    return (page.account_details?.[0]?.stream_detail ?? [])
      .map(({ name, state }) => `${name} ${state.first_seq} ${state.last_seq} ${state.messages}`)
      .toSorted()
      .join();
  }
  const agreed = () =>
    site.until("equal counters", async () => {
      const states = await Promise.all(site.servers.map(statesOn)).catch(() => [""]);
      return states[0] !== "" && new Set(states).size === 1;
    });
  /** As docs/operate/members.md says. */
  const mayRestart = () =>
    site.until("a spare server", async () => {
      const seen = await status();
      const isWarned = seen?.findings.some(({ text }) => /not .*restart another server/.test(text));
      return seen?.agents?.length === 3 && seen.standing.servers.spare === 1 && !isWarned;
    });
  async function damage(server: string, streams: readonly string[], one: Accident): Promise<void> {
    for (const stream of streams) {
      const blocks = () => blocksIn(folder(server, stream));
      if (one !== "has a truncated block")
        for (let i = 0; i < 2; i++) await split((await blocks()).at(-1)!, stream);
      await blockAccidents[one](await blocks());
      expect(await lostOn(server, stream), stream).to.be.above(0);
    }
  }

  before(async () => {
    await site.install();
    await site.start();
    await site.stop("s3", "SIGTERM");
    start("s3");
  });
  after(() => site.close());

  /** Each member has one server only, so it needs one that stays up. */
  async function connectTo(server: number): Promise<void> {
    for (const name of ["op", "alice", "n1"]) {
      await members.get(name)?.close();
      // A starting server shows its counters on the monitoring port before it listens for clients.
      const login = () => site.connect(name, server).catch(() => undefined);
      members.set(name, await site.until(`the login of ${name}`, login));
    }
  }

  for (const row of runsAll ? [example, ...matrix] : [example]) {
    const [streams, role, accident] = row;
    step(`lose no entry of ${streams.join(", ")} if the ${role} ${accident}`, async () => {
      await connectTo(0);
      // Several small entries, so that the newest block can be split.
      for (const stream of streams) await fill(stream, 12);
      await agreed();
      const before = await asides("s3");
      // As after fsck. The agent starts last, so that the server can take its role first.
      await site.stop("agent-s3", "SIGTERM");
      await site.stop("s3", "SIGTERM");
      await damage("s3", streams, accident);
      start("s3");
      await Promise.all(streams.map((one) => elect(site, one, role === "leader" ? "s3" : "s1")));
      site.startAgent("s3");
      const warning = await site.until("the advice", async () =>
        (await status())?.findings.find(({ code }) => code === "replica-damaged"),
      );
      expect(warning.text).to.match(/s3.*copy of THSM_.*do not .*restart another server/);
      for (const server of ["s1", "s2"]) {
        await mayRestart();
        await connectTo(2);
        await site.stop(server, "SIGTERM");
        // After 8 MiB, NATS compacts its log. The server then gets a snapshot, with the gaps of its leader.
        if (row === example) await fill("THSM_REQ", 70, 140_000);
        for (const stream of streams) await fill(stream, 1);
        start(server);
      }
      await agreed();
      for (const server of site.servers)
        for (const stream of keptStreams)
          expect(await lostOn(server, stream), `${stream} on ${server}`).to.equal(0);
      const kept = (await asides("s3")).slice(before.length);
      expect(kept).to.have.lengthOf(1);
      const inside = await readdir(site.path("s3/store", kept[0]!));
      expect(inside.filter((name) => name.startsWith("THSM_"))).to.have.members([...streams]);
      expect([...(await asides("s1")), ...(await asides("s2"))]).to.deep.equal([]);
      const { text } = await site.thsmAs("s3/agent.toml", "agent", "set", "--repair");
      expect(text).to.not.include("damaged");
    });
  }

  needs(slow).using(step)(
    "lose no entry if the other servers restart against the advice",
    async () => {
      await connectTo(0);
      await fill("THSM_REQ", 12);
      await agreed();
      // An earlier repair forbids the next, so the damage stays.
      await writeFile(site.path("s3/agent.repair"), site.path("s3/store/earlier"));
      await site.stop("agent-s3", "SIGTERM");
      await site.stop("s3", "SIGTERM");
      await damage("s3", ["THSM_REQ"], "has a truncated block");
      start("s3");
      await elect(site, "THSM_REQ", "s3");
      await site.stop("s1", "SIGTERM");
      site.startAgent("s3");
      await connectTo(1);
      await site.until("the advice", async () =>
        (await status())?.findings.some(({ code }) => code === "replica-damaged"),
      );
      // Signing needs its vote.
      expect(existsSync(site.path("s3/agent.isolated"))).to.equal(false);
      await fill("THSM_REQ", 70, 140_000);
      start("s1");
      await site.until("the isolation", () => existsSync(site.path("s3/agent.isolated")));
      // The marker must be enough for the repair.
      await site.stop("agent-s3", "SIGTERM");
      site.startAgent("s3");
      await site.thsmAs("s3/agent.toml", "agent", "set", "--repair");
      await mayRestart();
      await agreed();
      for (const server of site.servers)
        expect(await lostOn(server, "THSM_REQ"), server).to.equal(0);
      await site.thsmAs("s3/agent.toml", "agent", "set", "--repair");
    },
  );

  needs(slow).using(step)(
    "are not suspected during eviction, which one server misses",
    async () => {
      for (const server of site.servers) {
        await site.thsmAs(`${server}/agent.toml`, "agent", "set", "--when-full", "evict");
        site.logs.delete(`agent-${server}`);
      }
      const manager = await site.manager();
      const info = () => manager.streams.info("THSM_REQ").catch(() => undefined);
      await site.until(
        "eviction",
        async () => (await info())?.config.discard === DiscardPolicy.Old,
      );
      await connectTo(0);
      await site.stop("s2", "SIGTERM");
      await fill("THSM_REQ", 250, 140_000);
      start("s2");
      await fill("THSM_REQ", 50, 140_000);
      await agreed();
      await mayRestart();
      expect((await info())?.state.first_seq).to.be.above(1);
      for (const server of site.servers)
        expect(site.logs.get(`agent-${server}`) ?? "").to.not.include("replica-damaged");
    },
  );

  needs(slow).using(step)("are not suspected if all servers have the same gap", async () => {
    await connectTo(0);
    await fill("THSM_SHARE", 12);
    await agreed();
    const before = await asides("s3");
    for (const server of site.servers) await site.stop(`agent-${server}`, "SIGTERM");
    for (const server of site.servers) await site.stop(server, "SIGTERM");
    for (const server of site.servers)
      await damage(server, ["THSM_SHARE"], "has a truncated block");
    for (const server of site.servers) {
      site.logs.delete(`agent-${server}`);
      start(server);
      site.startAgent(server);
    }
    await agreed();
    await connectTo(0);
    const beats = new Map<string, AgentBeat>();
    onAgentBeat(members.get("op")!, (beat) => beats.set(beat.server, beat));
    // Each agent publishes its counters after it has judged them, so these rounds outlast the confirmation of a gap.
    for (let round = 0; round < 6; round++) {
      const earlier = beats.get("s1")?.counters?.join();
      await fill("THSM_SHARE", 1);
      await site.until("the same gap in all heartbeats", () => {
        const [one = "", ...others] = site.servers.map((name) => beats.get(name)?.counters?.join());
        const isNew = one !== earlier && /THSM_SHARE \d+ \d+ [1-9]/.test(one);
        return isNew && others.every((other) => other === one);
      });
    }
    await mayRestart();
    for (const server of site.servers) {
      expect(site.logs.get(`agent-${server}`)).to.not.include("replica-damaged");
      expect(existsSync(site.path(server, "agent.isolated"))).to.equal(false);
    }
    expect(await asides("s3")).to.deep.equal(before);
  });
});
