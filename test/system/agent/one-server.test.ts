/** One real server with its agent. */
import { existsSync } from "node:fs";
import { appendFile, chmod, chown, cp, readFile, rm, stat, writeFile } from "node:fs/promises";
import { expect } from "chai";
import { stringify } from "smol-toml";
import { readAgentConfig } from "../../../src/deployment/agent-config.js";
import { installAgent } from "../../../src/deployment/agent-files.js";
import { readCluster } from "../../../src/identity/cluster.js";
import {
  agentBeatSubject,
  onAgentBeat,
  type AgentBeat,
} from "../../../src/streams/channels/agent-beats.js";
import { readMachine } from "../../../src/health/cluster/viewer.js";
import { HostFacts } from "../../../src/health/host/facts.js";
import { clusterStatus } from "../../../src/health/index.js";
import { currentUser } from "../../../src/base/process/users.js";
import { signReport } from "../../../src/streams/channels/signed-report.js";
import { publishReport, reportSubjects } from "../../../src/streams/channels/report-relay.js";
import { AgentCluster } from "../../support/agents.js";
import { failure } from "../../support/errors.js";
import { keyOf, stepOf } from "../../support/rosters.js";
import { succeed } from "../../support/run.js";
import { procedure } from "../../support/steps.js";

const viewers = [
  "op/operator.toml",
  "aud/auditor.toml",
  "bob/client.toml",
  "n2/node.toml",
  "s1/agent.toml",
];

describe("the agent of a single NATS server", function () {
  this.timeout(180_000);
  const site = new AgentCluster();
  const step = procedure();
  const isRefused = (name: string) => failure(site.connect(name), "ERR_BROKER_UNREACHABLE");
  const warning = (pattern: RegExp) =>
    site.until(`${pattern}`, async () =>
      (await site.state())?.warnings.find((one) => pattern.test(one)),
    );
  const set = async (code: number, ...flags: string[]): Promise<string> => {
    const outcome = await site.thsmAs("s1/agent.toml", "agent", "set", ...flags);
    expect(outcome.code, outcome.text).to.equal(code);
    return outcome.text;
  };
  const doctor = async (folder: string): Promise<string[]> => {
    const { stdout } = await site.thsmAs(folder, "--json", "doctor", site.path(folder));
    const { findings } = JSON.parse(stdout.toString()) as {
      findings: { code: string; command: string }[];
    };
    return findings
      .filter(({ code }) => !/SERVER_OLD|SERVER_UNSYNCED|SWAP|CORE/.test(code))
      .map(({ code, command }) => `${code} ${command}`);
  };
  before(async () => {
    await site.install();
    await site.start();
  });
  after(() => site.close());

  const status = (viewer = viewers[0]!) => clusterStatus(site.path(viewer), { isQuick: true });
  const reporting = async (viewer?: string): Promise<string[]> =>
    (await status(viewer)).machines!.flatMap(({ name, state }) =>
      state === "reporting" ? name : [],
    );

  async function publishAsAlice(name: string, role: "client" | "node" | "server"): Promise<void> {
    const { login, tls } = await readMachine(site.path("alice/client.toml"));
    const resident = { name, role, configFile: "", owner: currentUser(), isJoined: true };
    const connection = await site.connect("alice");
    const signed = await signReport(new HostFacts().reportOf(resident, []), { ...login, tls });
    publishReport(connection, reportSubjects("alice").report, signed);
    await connection.flush();
  }

  step(
    "passes on a machine's health report, whose faults thsm status shows to every role",
    async () => {
      await chmod(site.path("alice/cert.pem"), 0o666);
      for (const folder of ["alice", "s1"]) {
        const { code, text } = await site.thsmAs(folder, "doctor", "--report", site.path(folder));
        expect(code, text).to.equal(0);
      }
      for (const { findings, machines } of await Promise.all(viewers.map(status))) {
        expect(
          findings.filter(({ machine }) => machine === "alice").map(({ cause }) => cause),
        ).to.include("FILE_MODE");
        expect(machines?.find(({ name }) => name === "s1")?.state).to.equal("reporting");
      }
      await chmod(site.path("alice/cert.pem"), 0o644);
    },
  );

  step(
    "passes on no health report that was forged in the name of another member or a NATS server",
    async () => {
      await publishAsAlice("n1", "node");
      await publishAsAlice("bob", "client");
      await publishAsAlice("s2", "server");
      await publishAsAlice("alice", "server");
      await publishAsAlice("alice", "client");
      await site.until("alice's new report", async () =>
        (await status()).findings.every(({ machine }) => machine !== "alice"),
      );
      expect(await reporting()).to.deep.equal(["s1", "alice"]);
    },
  );

  step("ignores forged, under-approved and unapproved rosters", async () => {
    const change = { ...(await site.adding("client", "eve")), retire: ["bob"] };
    await site.publishStep(stepOf(site.cluster.roster!, change, ["n1", "n2"], keyOf));
    await site.publishStep(site.step(change, ["n1"]));
    await site.publishStep(site.step(change, ["n1", "n1"]));
    await site.publishStep(site.step({ ...change, byHand: true }));
    await site.changeRoster(await site.adding("client", "carol"));
    await site.applied();
    await isRefused("eve");
    await site.connect("bob");
    await site.connect("carol");
    expect((await readCluster(site.path("s1/cluster.toml"))).roster?.hash).to.equal(
      site.cluster.roster?.hash,
    );
  });

  step("leaves out members with a reused or invalid login, and applies later rosters", async () => {
    const { provisioner, login } = await readAgentConfig(site.path("s1/agent.toml"));
    for (const [i, nkey] of [provisioner, login, `U${"A".repeat(55)}`].entries())
      await site.changeRoster(await site.adding("client", `c${i}`, nkey));
    await site.changeRoster({ retire: ["carol"] });
    await site.applied();
    await warning(/cannot admit c0, c1, c2/);
    await isRefused("carol");
    await site.changeRoster({ retire: ["c0", "c1", "c2"] });
  });

  step(
    "blocks a member with --block, permits stream changes with --unlock, and recreates a node's deleted consumer without skipping a pending share",
    async () => {
      const { streams, consumers } = await site.manager("provisioner");
      const update = () =>
        streams.update("THSM_AUDIT", { description: "changed" }).then(() => "done", String);
      expect(await update()).to.match(/permission/i);
      await (await site.connect("alice")).request("thsm.v1.deal.n1.x", "", { timeout: 30_000 });
      await set(0, "--block", "bob", "--unlock");
      await isRefused("bob");
      expect(await update()).to.equal("done");
      await consumers.delete("THSM_DEAL", "node-n1");
      const created = await site.until("the consumer", () =>
        consumers.info("THSM_DEAL", "node-n1").catch(() => undefined),
      );
      expect(created.num_pending).to.equal(1);
      await set(0, "--unblock", "bob", "--lock");
      await site.connect("bob");
      expect(await update()).to.match(/permission/i);
    },
  );

  step(
    "refuses settings that name an unknown member, or a storage size that is too small for the streams or too large for the disk",
    async () => {
      const before = await readFile(site.path("s1/agent.toml"), "utf8");
      expect(await set(2, "--block", "nobody")).to.include("no member nobody");
      expect(await set(2, "--storage", "32MiB")).to.include("cannot shrink");
      expect(await set(2, "--storage", "100TiB")).to.include("holds only");
      expect(await readFile(site.path("s1/agent.toml"), "utf8")).to.equal(before);
    },
  );

  /** Valid, so that only its delivery tells it from an agent's. */
  const imitation = {
    version: 1,
    server: "s9",
    index: 1,
    roster: "",
    storage: 1,
    keyStorage: 0,
    software: "0.4.0",
    suspended: ["alice"],
    whenFull: "evict",
    unchangedMs: 0,
    findings: [],
  } satisfies AgentBeat;

  step("sends heartbeats that a member cannot forge by redirecting a NATS reply", async () => {
    const [operator, client] = [await site.connect("op"), await site.connect("bob")];
    const [heard, subject] = [new Set<string>(), agentBeatSubject("s9")];
    onAgentBeat(operator, ({ server }) => heard.add(server));
    const raw = operator.subscribe(subject);
    await operator.flush();
    await client.request("thsm.v1.key.x", JSON.stringify(imitation), { timeout: 30_000 });
    client.publish("$JS.API.DIRECT.GET.THSM_KEY.thsm.v1.key.x", "", { reply: subject });
    await site.until("both messages", () => raw.getReceived() > 0 && heard.has("s1"));
    await operator.flush();
    expect([...heard]).to.deep.equal(["s1"]);
  });

  step(
    "sends heartbeats in which a member cannot forge a suspension or vote by redirecting a NATS reply without headers",
    async () => {
      const [operator, client] = [await site.connect("op"), await site.connect("bob")];
      const heard: AgentBeat[] = [];
      onAgentBeat(operator, (beat) => heard.push(beat));
      await site.until("the agent's heartbeat", () => heard.length > 0);
      const raw = operator.subscribe(agentBeatSubject("s9"));
      await operator.flush();
      for (const index of [0, 1]) {
        const beat = JSON.stringify({ ...imitation, index });
        const ack = await client.request("thsm.v1.key.x", beat, { timeout: 30_000 });
        const question = JSON.stringify({ seq: ack.json<{ seq: number }>().seq, no_hdr: true });
        client.publish("$JS.API.DIRECT.GET.THSM_KEY", question, { reply: agentBeatSubject("s9") });
      }
      await site.until("both replies", () => raw.getReceived() === 2);
      await operator.flush();
      expect(heard.filter(({ server }) => server === "s9")).to.deep.equal([]);
      expect(heard[0]).to.include({ server: "s1", whenFull: "refuse" });
      expect(heard[0]?.unchangedMs).to.be.at.least(0);
    },
  );

  step("applies a roster from its own file, and replaces an edited server.conf", async () => {
    await appendFile(site.path("s1/server.conf"), "debug: true\n");
    const byHand = site.step({ retire: ["bob"], byHand: true });
    site.cluster.adopt(site.cluster.roster!.successor(byHand, "own-file"));
    const steps = site.cluster.rosters
      .slice(1)
      .map((one) => `[[roster.change]]\n${stringify(one.step!)}\n`);
    await appendFile(site.path("s1/cluster.toml"), steps.join(""));
    await site.applied();
    await isRefused("bob");
    expect(await readFile(site.path("s1/server.conf.edited"), "utf8")).to.include("debug: true");
  });

  step(
    "is reported by thsm doctor when it is stopped, as are a refused login and a missing certificate, each with a command to run",
    async () => {
      expect(await doctor("s1")).to.deep.equal([]);
      await site.stop("agent-s1");
      expect(await doctor("s1/agent.toml")).to.deep.equal([
        `AGENT thsm-agent --config ${site.path("s1/agent.toml")}`,
      ]);
      expect((await doctor("bob")).join()).to.include("SERVER_REFUSES thsm doctor");
      await rm(site.path("aud/cert.pem"));
      expect((await doctor("aud")).join()).to.match(/^FILE_MISSING thsm join BUNDLE/);
    },
  );

  step(
    "has a cluster in which thsm doctor reports a retired operator, and a member's directory to which rosters cannot be written",
    async () => {
      const retiring = site.step({ ...(await site.adding("operator", "op2")), retire: ["op"] });
      const text = await readFile(site.path("s1/cluster.toml"), "utf8");
      await cp(site.path("op"), site.path("former"), { recursive: true });
      await writeFile(
        site.path("former/cluster.toml"),
        `${text}[[roster.change]]\n${stringify(retiring)}`,
      );
      // Root can write to any directory.
      if (process.getuid?.() === 0) await succeed("chown", ["-R", "nobody", site.path("former")]);
      await chmod(site.root, 0o755);
      await chmod(site.path("former"), 0o500);
      const found = await doctor("former");
      await chmod(site.path("former"), 0o700);
      expect(found.join()).to.match(
        /^FILE_MODE .*chmod u\+rwX .*former,KEY_WRONG thsm enroll operator/,
      );
    },
  );

  step(
    "can have its settings changed while it is stopped, and the settings file keeps its owner if root changes it",
    async () => {
      const { uid, gid } = await stat(site.path("s1"));
      await chown(site.path("s1"), uid || 65_534, gid);
      await set(3, "--retention", "5s");
      expect((await stat(site.path("s1/agent.toml"))).uid).to.equal(uid || 65_534);
      await chown(site.path("s1"), uid, gid);
      await installAgent(site.path("s1"), { ...site.settings.get("s1")!, storage: 1 << 30 });
      expect(await readAgentConfig(site.path("s1/agent.toml"))).to.include({
        retention: "5s",
        storage: 64 << 20,
      });
    },
  );

  step(
    "warns of lost streams instead of recreating them, and warns if the server refuses to load a new configuration",
    async () => {
      await site.stop("s1");
      await rm(site.path("s1/store/jetstream"), { recursive: true });
      site.startServer("s1");
      site.startAgent("s1");
      await site.until(
        "the agent's start",
        () => site.logs.get("s1")?.split("Server is ready").length === 3,
      );
      await warning(/NATS has no THSM_/);
      expect(await (await site.manager()).streams.names().next()).to.deep.equal([]);
      expect(existsSync(site.path("s1/agent.create-streams"))).to.equal(false);
      const file = site.path("s1/agent.toml");
      await writeFile(
        file,
        (await readFile(file, "utf8")).replace('name = "s1"', 'name = "s1"\nmonitorPort = -1'),
      );
      await warning(/has not loaded/);
    },
  );
});
