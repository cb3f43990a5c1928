/** Renewals, crashes and supervision, with nodes that sign. */
import { X509Certificate } from "node:crypto";
import { readFile, rm, writeFile } from "node:fs/promises";
import { processesOf } from "../../../src/health/host/services/processes.js";
import { silentLogger } from "../../../src/base/log.js";
import { Renewals } from "../../../src/streams/connection/renewals.js";
import { expect } from "chai";
import { renewCertificates } from "../../../src/admin/cluster/renew.js";
import { connect } from "../../../src/client/index.js";
import { Authority } from "../../../src/deployment/tls.js";
import { serverExpiries } from "../../../src/streams/connection/certificates.js";
import { limitsFor } from "../../../src/streams/layout/settings.js";
import { dayMs } from "../../../src/base/util/durations.js";
import { AgentCluster } from "../../support/agents.js";
import { natsServers } from "../../support/nats-servers.js";
import { killFlag } from "../../support/interrupt.js";
import { isSlow } from "../../support/slow.js";
import { procedure } from "../../support/steps.js";
import { clusterStatus } from "../../../src/health/index.js";
import { provisionCluster } from "../../../src/admin/cluster/provision.js";

const binary = natsServers.at(-1)!;

async function daysAgo<T>(days: number, work: () => Promise<T>): Promise<T> {
  const now = Date.now.bind(Date);
  Date.now = () => now() - days * dayMs;
  return await work().finally(() => (Date.now = now));
}

async function authorityOf(site: AgentCluster): Promise<Authority> {
  return new Authority({
    cert: await readFile(site.path("ca/ca.crt"), "utf8"),
    key: await readFile(site.path("ca/ca.key"), "utf8"),
  });
}

// The workstation lives in the past. The first certificates, also the members' as in release 0.4.0, last until today.
describe("the renewal of TLS certificates over three years", function () {
  this.timeout(180_000);
  const site = new AgentCluster({ binary });
  const step = procedure();
  const renew = async (days: number) =>
    (await daysAgo(days, () => renewCertificates(site.root, true))).published;
  const everyone = ["s1", "n1", "n2", "n3", "alice", "bob", "aud"];
  const ofServer = ["s1/tls/server.crt", "s1/tls/agent.crt"];
  const online = ["n1/cert.pem", "n2/cert.pem", "op/cert.pem", "provisioner/cert.pem"];
  const ageOf = async (file: string): Promise<number> =>
    Math.floor(
      (Date.now() - Date.parse(new X509Certificate(await readFile(site.path(file))).validFrom)) /
        dayMs,
    );
  const reachAge = (days: number, files: string[]) =>
    Promise.all(files.map((file) => site.until(file, async () => (await ageOf(file)) === days)));
  const overdue = async (): Promise<string> => {
    const { warnings } = await clusterStatus(site.path("op/operator.toml"), { isQuick: true });
    return warnings
      .flatMap(
        (text) => /\/(\w+)\/(?:tls\/)?\w+\.\w+ is older than 14 months/.exec(text)?.[1] ?? [],
      )
      .toSorted()
      .join();
  };
  const expiring = () =>
    serverExpiries(
      site.cluster.servers,
      {
        caFile: site.path("op/ca.pem"),
        certFile: site.path("op/cert.pem"),
        keyFile: site.path("op/key.pem"),
      },
      30_000,
    ).then((all) => all.filter(({ warning }) => warning !== undefined));
  const asAlice = async (...args: string[]): Promise<void> => {
    const { code, text } = await site.thsmAs("alice/client.toml", ...args);
    expect(code, text).to.equal(0);
  };
  const sign = () =>
    asAlice("sign", "--key", "k", "-o", site.path("signature"), site.path("ca/ca.crt"));
  after(() => site.close());

  step("no renewal is due in the first year, and thsm status warns after 14 months", async () => {
    await daysAgo(1098, async () => {
      await site.install();
      const ca = await authorityOf(site);
      for (const { name, role, tlsRequest = "" } of site.parts) {
        const subject = { name, hosts: [], usage: "member", validDays: 1100 } as const;
        await writeFile(
          site.path(name, role === "server" ? "tls/agent.crt" : "cert.pem"),
          ca.certify(tlsRequest, subject),
        );
        if (role !== "server") continue;
        await writeFile(
          site.path(name, "tls/server.crt"),
          ca.certify(tlsRequest, {
            ...subject,
            usage: "server",
            hosts: ["127.0.0.1", "localhost"],
          }),
        );
      }
    });
    await site.start();
    site.startNodes();
    expect(await renew(800)).to.deep.equal([]);
    await site.until("warnings", async () => (await overdue()) === "n1,n2,n3,op,s1");
    expect(await expiring()).to.have.length(1);
    await asAlice("key", "generate", "--label", "k", "--algorithm", "ed25519");
  });

  step(
    "members install one long-lived certificate, and the NATS server loads a new certificate each year",
    async () => {
      await site.stop("n3");
      for (const days of [732, 366, 0]) {
        expect(await renew(days)).to.deep.equal(days === 732 ? everyone : ["s1"]);
        expect(await renew(days)).to.deep.equal([]);
        await reachAge(days, ofServer);
        await reachAge(732, online);
        if (days !== 732) continue;
        await site.until("an early warning", async () =>
          / in 9\d days/.test((await expiring())[0]?.warning ?? ""),
        );
      }
      await site.until("the reload", async () => (await expiring()).length === 0);
    },
  );

  step(
    "machines that were offline for over a year install their renewed certificates",
    async () => {
      expect(await ageOf("n3/cert.pem")).to.equal(1098);
      site.startNodes(["n3"]);
      await sign();
      const { code, text } = await site.thsmAs(
        "aud/auditor.toml",
        "audit",
        "verify",
        "--as",
        site.path("aud/auditor.toml"),
      );
      expect(code, text).to.equal(0);
      const client = await connect({ configFile: site.path("bob/client.toml") });
      try {
        await reachAge(732, ["n3/cert.pem", "bob/cert.pem", "aud/cert.pem"]);
      } finally {
        await client.close();
      }
      await site.until("no warnings", async () => (await overdue()) === "");
    },
  );

  step(
    "a new certificate that expires sooner than the installed one, or has another key usage, is ignored",
    async () => {
      const [ca, before] = [
        await authorityOf(site),
        await readFile(site.path("aud/cert.pem"), "utf8"),
      ];
      const { tlsRequest = "" } = site.parts.find(({ name }) => name === "aud")!;
      for (const more of [
        { usage: "member", validDays: 1 },
        { usage: "server", validDays: 20_000 },
      ] as const) {
        const certificate = ca.certify(tlsRequest, { name: "aud", hosts: [], ...more });
        await site.publish("op", {
          type: "tls-renewed",
          operator: "op",
          holder: "aud",
          certificate,
        });
      }
      const holder = {
        cluster: site.cluster,
        connection: await site.connect("aud"),
        name: "aud",
        log: silentLogger,
      };
      await new Renewals(holder, [
        { certFile: site.path("aud/cert.pem"), caFile: site.path("aud/ca.pem") },
      ]).install();
      expect(await readFile(site.path("aud/cert.pem"), "utf8")).to.equal(before);
    },
  );

  step("signing continues without the agent", async () => {
    await site.stop("agent-s1");
    await sign();
  });

  step("renewed certificates are published again after the NATS store is lost", async () => {
    for (const name of ["n1", "n2", "n3", "s1"]) await site.stop(name);
    await rm(site.path("s1/store/jetstream"), { recursive: true });
    site.startServer("s1");
    await provisionCluster({
      configFile: site.path("provisioner/provisioner.toml"),
      limits: limitsFor(64 << 20),
      waitMs: 30_000,
    });
    expect(await renew(0)).to.deep.equal(everyone);
  });
});

describe("an agent that is killed", function () {
  this.timeout(300_000);
  let site: AgentCluster;
  beforeEach(() => (site = new AgentCluster({ binary })).install());
  afterEach(() => site.close());

  it("finishes installing a roster and a renewed certificate after its restart, at whichever file write it was killed", async () => {
    await site.start();
    // Before and after the renames of two certificates, the roster, the draft and server.conf.
    for (const point of isSlow ? [1, 2, 3, 4, 5, 6, 7, 8, 9, 10] : [2, 10]) {
      await site.stop("agent-s1");
      const files = ["server", "agent"].map((name) => site.path(`s1/tls/${name}.crt`));
      const read = () => Promise.all(files.map((file) => readFile(file, "utf8")));
      const before = await read();
      await site.changeRoster(await site.adding("client", `c${point}`));
      // Each renewal must end at least a second later.
      await daysAgo(-point / 86_400, () => renewCertificates(site.root));
      // The number of writes of agent-state.json depends on timing, and no agent reads them.
      const flag = killFlag(point, /^renamed? (?!.*agent-state\.json)/);
      const agent = site.startAgent("s1", [], { NODE_OPTIONS: flag });
      await site.until(`the kill at ${point}`, () => agent.signalCode === "SIGKILL");
      site.startAgent("s1");
      await site.applied();
      await site.connect(`c${point}`);
      await site.until("the renewal", async () =>
        (await read()).every((pem) => !before.includes(pem)),
      );
    }
  });

  it("rewrites an empty server.conf before --supervise starts the server", async () => {
    await writeFile(site.path("s1/server.conf"), "");
    site.startAgent("s1", ["--supervise"]);
    await site.applied();
    await site.manager();
  });

  it("limits the CPU cores of the NATS server that --supervise starts on a large machine", async () => {
    const preload = site.path("cores.cjs");
    await writeFile(preload, 'require("node:os").availableParallelism = () => 64;');
    site.startAgent("s1", ["--supervise"], {
      NODE_OPTIONS: `--require "${preload}"`,
      GOMAXPROCS: undefined,
    });
    await site.applied();
    const server = Number(await readFile(site.path("s1/store/nats-server.pid"), "utf8"));
    const environment = await readFile(`/proc/${server}/environ`, "utf8");
    expect(/GOMAXPROCS=(\d+)/.exec(environment)?.[1]).to.equal("16");
  });

  it("is restarted by --supervise, which exits only with the server", async () => {
    const supervisor = site.startAgent("s1", ["--supervise"]);
    await site.applied();
    const server = Number(await readFile(site.path("s1/store/nats-server.pid"), "utf8"));
    const [agent] = (await processesOf("thsm-agent", site.path("s1/agent.toml"))).filter(
      ({ pid }) => pid !== supervisor.pid,
    );
    process.kill(agent!.pid, "SIGKILL");
    const { consumers } = await site.manager();
    await site.until("the consumers", () =>
      consumers.info("THSM_REQ", "nodes").catch(() => undefined),
    );
    await site.changeRoster({ retire: ["bob"] });
    await site.applied();
    process.kill(server, "SIGKILL");
    await site.until("the exit", () => supervisor.exitCode === 2);
  });
});
