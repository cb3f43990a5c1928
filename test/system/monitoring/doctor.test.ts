/**
 * @module `thsm doctor`: nothing to say of a cluster that is well, and of fifteen faults, one at a time, the command that
 * mends each. What is wrong with files is planted in copies of a member's folder, so that many are looked at side by side.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import {
  appendFile,
  chmod,
  chown,
  cp,
  mkdir,
  readdir,
  readFile,
  rm,
  writeFile,
} from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { expect } from "chai";
import { createUser } from "@nats-io/nkeys";
import { examine, type DoctorOptions } from "../../../src/health/host/examine.js";
import { installedModule } from "../../../src/health/host/services/programs.js";
import { readCluster } from "../../../src/identity/cluster.js";
import { readConfig } from "../../../src/identity/settings-file.js";
import type { StreamLimits } from "../../../src/streams/layout/settings.js";
import type { Processes } from "../../../src/admin/dev/processes.js";
import type { DoctorFinding } from "../../../src/health/host/doctor-run.js";
import {
  agentConfigOf,
  readAgentConfig,
  writeAgentConfig,
} from "../../../src/deployment/agent-config.js";
import { serverConfOf } from "../../../src/deployment/server-conf.js";
import { Authority, createTlsKey } from "../../../src/deployment/tls.js";
import { silentLogger } from "../../../src/base/log.js";
import { connectNats } from "../../../src/streams/connection/connection.js";
import { greetings } from "../../../src/streams/connection/greetings.js";
import { canSync, knownVulnerabilities } from "../../../src/streams/connection/server-versions.js";
import { keptStreams } from "../../../src/streams/wire/subjects.js";
import { natsServers, versionOf } from "../../support/nats-servers.js";
import { reservePort } from "../../support/ports.js";
import { run, succeed } from "../../support/run.js";
import { onSmallDisk } from "../../support/small-disk.js";
import { fixture } from "../../support/steps.js";
import { nodeProgram, TestCluster, thsmProgram } from "../../support/dev-cluster.js";
import { until } from "../../support/until.js";
import { createWholeCluster } from "../../support/cluster-files.js";
import { need, readableCheckout, skipWithout } from "../../support/needs.js";
import { clusterStatus } from "../../../src/health/index.js";
import {
  login,
  ProvisionerConfig,
  provisionCluster,
  provisionerConfigOf,
} from "../../../src/admin/cluster/provision.js";
import { runThsm, succeedThsm } from "../../support/commands.js";

const isRoot = process.geteuid?.() === 0;
const newest = natsServers.at(-1) ?? "nats-server";
const mebibyte = 2 ** 20;
const agentProgram = join(nodeProgram, "..", "thsm-agent.js");
const daemonProgram = join(nodeProgram, "..", "thsm-pkcs11d.js");

/** Only the healthy cluster has an agent, which would undo the faults of the others. Its folder's copies have none either. */
const isPlanted = ({ code }: DoctorFinding): boolean => code !== "SERVER_OLD" && code !== "AGENT";

/** A 2-of-2 cluster with TLS, and one folder for each member. */
interface Site {
  readonly at: (...parts: string[]) => string;
  readonly processes: Processes;
}

describe("thsm doctor", function () {
  this.timeout(240_000);
  const root = new TestCluster();
  root.env["THSM_NATS_SERVER"] = newest;
  let copies = 0;

  async function doctor(
    args: readonly string[],
    { through = [], env = {} }: { through?: readonly string[]; env?: NodeJS.ProcessEnv } = {},
  ): Promise<{ code: number; text: string; findings: DoctorFinding[] }> {
    const words = [...through, process.execPath, thsmProgram, "--json", "doctor", ...args];
    const outcome = await run(words[0] ?? "", words.slice(1), { env: { ...root.env, ...env } });
    const { code, text, stdout } = outcome;
    const said = stdout.length === 0 ? { findings: [] } : JSON.parse(stdout.toString("utf8"));
    return { code, text, findings: (said as { findings: DoctorFinding[] }).findings };
  }

  /** One finding, whose command is the cure. */
  async function expectFinding(
    code: DoctorFinding["code"],
    command: RegExp,
    looking: ReturnType<typeof doctor>,
  ): Promise<void> {
    const outcome = await looking;
    const found = outcome.findings.filter((one) => one.code === code || isPlanted(one));
    expect(
      found.map((one) => one.code),
      outcome.text,
    ).to.deep.equal([code]);
    expect(found[0]?.command).to.match(command);
    expect(outcome.code).to.equal(3);
  }

  /** Starts NATS and provisions the streams. A test that damages a cluster for good starts its own. */
  async function startSite(name: string, sizes: Partial<StreamLimits> = {}): Promise<Site> {
    const at = (...parts: string[]): string => root.path(name, ...parts);
    const processes = root.scratch(name);
    await mkdir(at("run"), { recursive: true });
    await chmod(at("run"), 0o700);
    const port = await reservePort();
    const { pin } = await createWholeCluster({
      dir: at(),
      folderOf: (part) => (part.role === "node" || part.role === "server" ? part.name : part.role),
      name: "zones",
      parties: 2,
      threshold: 2,
      token: "dns",
      hosts: ["127.0.0.1"],
      port,
      natsDir: at("nats"),
      natsStoreDir: at("nats", "store"),
      dataDir: "data",
      memberDir: ({ role }) => at(role),
      socket: at("run", "pkcs11d.sock"),
      pinSource: "pin",
      tls: true,
      syncAlways: canSync(versionOf(newest)),
    });
    await writeFile(at("client", "pin"), `${pin}\n`, { mode: 0o600 });
    // Two nodes have no spare share.
    for (const role of ["client", "operator", "auditor"])
      await appendFile(at(role, `${role}.toml`), 'acceptKeyLoss = ["dns"]\n');
    const args = ["-c", at("nats", "server.conf")];
    await processes.start({ name: "nats", command: newest, args, env: root.env });
    await until("NATS greets", () => greets(port));
    const large = 8 * mebibyte;
    const limits = { requests: mebibyte, shares: large, audit: large, keys: large, ...sizes };
    await provisionCluster({ configFile: provisionerConfigOf(at()), limits, waitMs: 60_000 });
    return { at, processes };
  }

  async function startNode({ processes }: Site, name: string, folder: string): Promise<void> {
    const args = ["--core=0:unlimited", process.execPath, nodeProgram, "--config"];
    const command = isRoot ? "prlimit" : process.execPath;
    const all = isRoot ? args : args.slice(2);
    await processes.start({
      name,
      command,
      args: [...all, join(folder, "node.toml")],
      env: root.env,
    });
    await until(`${name} serves`, async () => {
      if ((await processes.find(name)) === undefined) throw await processes.notStarted(name, name);
      return (await readFile(processes.logFile(name), "utf8")).includes('"serving"');
    });
  }

  async function startDaemon({ at, processes }: Site): Promise<void> {
    const args = [daemonProgram, "--config", at("client", "pkcs11d.toml")];
    const limited = ["--core=0", process.execPath, ...args];
    await processes.start({ name: "pkcs11d", command: "prlimit", args: limited, env: root.env });
    await until("the daemon is connected", async () =>
      (await readFile(processes.logFile("pkcs11d"), "utf8")).includes('"connected"'),
    );
  }

  async function startWithNodes(name: string): Promise<Site> {
    const site = await startSite(name);
    await Promise.all(["n1", "n2"].map((node) => startNode(site, node, site.at(node))));
    return site;
  }

  /** Tests leave this cluster healthy. They copy from "originals", because running members rename files. */
  const healthy = fixture(async () => {
    const site = await startWithNodes("c");
    const args = [agentProgram, "--config", site.at("nats", "agent.toml")];
    await site.processes.start({ name: "agent", command: process.execPath, args, env: root.env });
    await until("the agent has its consumer", async () =>
      (await readFile(site.processes.logFile("agent"), "utf8")).includes('"consumer-created"'),
    );
    const copy = (member: string): Promise<void> =>
      cp(site.at(member), root.path("originals", member), {
        recursive: true,
        filter: (path) => path !== site.at("nats", "store"),
      });
    await whileFrozen(site, "n1", () => copy("n1"));
    await Promise.all(["operator", "client", "nats"].map(copy));
    await startDaemon(site);
    return site;
  });

  /** A copy of the folder of a member of the healthy cluster, in which a test can plant a fault. */
  async function copyOf(member: string): Promise<string> {
    await healthy();
    const folder = root.path("copies", String(copies++));
    await cp(root.path("originals", member), folder, { recursive: true });
    return folder;
  }

  // Some tests look at the files as another user.
  before(() => chmod(root.root, 0o711));
  after(() => root.close());

  it("reports nothing for a healthy cluster", async () => {
    const { at } = await healthy();
    const env = { ...root.env, THSM_PKCS11_CONF: at("client", "pkcs11.conf") };
    const { code, text: all } = await runThsm(["doctor", at()], { env });
    // Unlike thsm join, the fixture leaves the nodes' identities beside their configuration.
    const text = all.replaceAll(/^note: any copy of \S+identity\.json .*\n/gm, "");
    const isOld = knownVulnerabilities(versionOf(newest)) !== undefined;
    if (isOld) expect(text).to.match(/^SERVER_OLD.*\n.*\n$/);
    else expect([code, text]).to.deep.equal([0, ""]);
  });

  it("reports faults of files, certificates and programs, with the commands that fix them", async () => {
    const { at } = await healthy();
    const faults: (() => Promise<void>)[] = [
      async () => {
        const folder = await copyOf("n1");
        await succeed("chmod", ["644", join(folder, "login.nk")]);
        await expectFinding("FILE_MODE", /^chmod 600 \S+login\.nk$/, doctor([folder]));
      },
      async () => {
        const folder = await copyOf("n1");
        const [key, ca] = [createTlsKey("n1"), at("ca")];
        const cert = await readFile(join(ca, "ca.crt"), "utf8");
        const authority = new Authority({ cert, key: await readFile(join(ca, "ca.key"), "utf8") });
        const ended = { name: "n1", hosts: [], usage: "member", validDays: -1 } as const;
        await writeFile(join(folder, "key.pem"), key.key);
        await writeFile(join(folder, "cert.pem"), authority.certify(key.request, ended));
        await expectFinding("CERTIFICATE_ENDS", /^thsm cluster renew/, doctor([folder]));
      },
      async () => {
        const folder = await copyOf("operator");
        await writeFile(join(folder, "ca.pem"), Authority.create("another").pem.cert);
        await expectFinding("CERTIFICATE_CA", /^thsm join BUNDLE /, doctor([folder]));
      },
      async () => {
        const folder = await copyOf("client");
        await writeFile(join(folder, "pin"), "00000000\n");
        const file = join(folder, "client.toml");
        await expectFinding("PIN_WRONG", /^\$\{EDITOR:-vi\} \S+pin$/, doctor([file]));
      },
      async () => {
        const folder = await copyOf("client");
        const conf = join(folder, "pkcs11.conf");
        await writeFile(conf, "socket = /run/other.sock\ntoken = dns\n");
        const looking = doctor([join(folder, "pkcs11d.toml")], { env: { THSM_PKCS11_CONF: conf } });
        await expectFinding("SOCKET_WRONG", /^\$\{EDITOR:-vi\} \S+pkcs11\.conf /, looking);
      },
      async () => {
        const missing = ["--module", "/nowhere/libthsm-pkcs11.so", at("client", "pkcs11.conf")];
        await expectFinding("MODULE", /^apt-get install /, doctor(missing));
      },
      async () => {
        const through = ["faketime", "-f", "+90s"];
        const looking = doctor([at("operator")], { through });
        await expectFinding("CLOCK_OFF", /^timedatectl set-ntp true$/, looking);
      },
      async () => {
        const folder = await copyOf("n1");
        const data = join(folder, "data");
        const fill = ["sh", "-c", 'head -c 9000000 /dev/zero >"$0/fill" 2>&-; exec "$@"', data];
        const looking = doctor([folder], { through: [...onSmallDisk(data, 8), ...fill] });
        // The small disk hides the lock of the running node.
        const { code, findings, text } = await looking;
        const found = findings.filter((one) => one.code !== "SERVER_OLD");
        expect(
          found.map((one) => one.code),
          text,
        ).to.deep.equal(["DISK_FULL", "NODE_AWAY"]);
        expect(found[0]?.command).to.match(/^du /);
        expect(code).to.equal(3);
      },
    ];
    if (isRoot) {
      faults.push(async () => {
        const folder = await copyOf("n1");
        await chown(join(folder, "login.nk"), 65_534, 65_534);
        await expectFinding("FILE_OWNER", /^chown -h root \S+login\.nk$/, doctor([folder]));
      });
    }
    // Two cores: a few at a time.
    for (let next = 0; next < faults.length; next += 3) {
      await Promise.all(faults.slice(next, next + 3).map((fault) => fault()));
    }
  });

  it("checks access as the service's user when root runs it", async function () {
    skipWithout(this, need(isRoot, "root"));
    const folder = await copyOf("n1");
    await succeed("chown", ["-R", "65534:65534", folder]);
    const outcome = await doctor([folder]);
    const found = outcome.findings.map(({ code }) => code).filter((code) => code !== "SERVER_OLD");
    const isPrivate = readableCheckout() !== false;
    expect(found, outcome.text).to.deep.equal(isPrivate ? ["PROGRAM_UNREADABLE"] : []);
    await chown(join(folder, "identity.json"), 0, 0);
    await expectFinding("FILE_OWNER", /^chown -h nobody \S+identity\.json$/, doctor([folder]));
  });

  it("reports programs that a service's user cannot read", async function () {
    skipWithout(this, need(isRoot, "root"));
    const folder = await copyOf("n1");
    await succeed("chown", ["-R", "65534:65534", folder]);
    const closed = root.path("closed.js");
    await writeFile(closed, "", { mode: 0o600 });
    const hide = ['mount --bind "$0" "$1" && shift && exec "$@"', closed, nodeProgram];
    const looking = doctor([folder], { through: ["unshare", "--mount", "sh", "-c", ...hide] });
    await expectFinding("PROGRAM_UNREADABLE", /^namei -l \S+thsm-node\.js$/, looking);
  });

  it("tests only the specified key", async () => {
    const { at } = await healthy();
    const file = at("client", "client.toml");
    const make = ["--config", file, "key", "generate", "--label", "zsk", "--bits", "1024"];
    await succeedThsm(make, { env: root.env });
    const { findings, text } = await doctor([file, "--sign", "zsk"]);
    expect(
      findings.filter(({ code }) => code !== "SERVER_OLD"),
      text,
    ).to.deep.equal([]);
    await expectFinding("SIGNING", /^thsm status$/, doctor([file, "--sign", "absent"]));
  });

  it("reports that a running node can dump core", async function () {
    skipWithout(this, need(isRoot, "root"));
    const { at, processes } = await healthy();
    const pid = String(await processes.find("n2"));
    await succeed("prlimit", ["--pid", pid, "--core=1000000:unlimited"]);
    const cure = new RegExp(`^prlimit --pid ${pid} --core=0:0$`);
    try {
      await expectFinding("CORE_DUMPS", cure, doctor([at("n2")]));
    } finally {
      await succeed("prlimit", ["--pid", pid, "--core=0:0"]);
    }
  });

  it("reports an outdated nats-server release", async function () {
    const old = natsServers[0] ?? "";
    skipWithout(
      this,
      need(knownVulnerabilities(versionOf(old)) !== undefined, "an old nats-server"),
    );
    await healthy();
    const folder = await copyOf("nats");
    const conf = join(folder, "server.conf");
    const port = await reservePort();
    const agentFile = join(folder, "agent.toml");
    const moved = { port, storeDir: join(folder, "store"), syncAlways: false };
    const config = agentConfigOf(await readAgentConfig(agentFile), moved);
    await writeAgentConfig(agentFile, config);
    const cluster = await readCluster(join(folder, "cluster.toml"));
    await writeFile(conf, (await serverConfOf(folder, config, cluster)).text);
    await mkdir(join(folder, "store"), { mode: 0o700 });
    const server = root.adopt(spawn(old, ["-c", conf], { stdio: "ignore" }));
    await until("it greets", () => greets(port));
    // An empty store would be a second finding.
    for (const stream of keptStreams)
      await mkdir(join(folder, "store/jetstream/THSM/streams", stream), { recursive: true });
    await expectFinding(
      "SERVER_OLD",
      /apt install .*threshold-hsm-nats.*systemctl restart thsm-nats$/,
      doctor([conf]),
    );
    const ended = once(server, "exit");
    server.kill();
    await ended;
  });

  it("reports a node that runs twice", async () => {
    const site = await startWithNodes("twice");
    const folder = root.path("twin");
    // A copy refuses to start if the node has published anything since the copy was made, such as a checkpoint.
    await whileFrozen(site, "n1", async () => {
      await cp(site.at("n1"), folder, { recursive: true });
      // On another machine no lock would name a process that lives.
      const locks = (await readdir(join(folder, "data"))).filter((name) =>
        name.startsWith("lock."),
      );
      for (const lock of locks) await rm(join(folder, "data", lock));
      await startNode(site, "twin", folder);
    });
    // Doctor listens for about a second, and a new process sends its first regular heartbeat up to 1.5 s after its start.
    await delay(1500);
    const cure = /^systemctl disable --now thsm-node@/;
    await expectFinding("NODE_TWICE", cure, doctor([site.at("operator")]));
    await Promise.all(["twin", "n1", "n2"].map((name) => site.processes.kill(name)));
  });

  it("reports a stream that is nearly full", async () => {
    const site = await startSite("full");
    const { at } = site;
    await startNode(site, "n2", at("n2"));
    const client = await connectNats({
      servers: [
        /"(tls:[^"]+)"/.exec(await readFile(at("client", "cluster.toml"), "utf8"))?.[1] ?? "",
      ],
      name: "c1",
      loginFile: at("client", "login.nk"),
      tls: {
        caFile: at("client", "ca.pem"),
        certFile: at("client", "cert.pem"),
        keyFile: at("client", "key.pem"),
      },
      log: silentLogger,
      timeoutMs: 60_000,
    });
    for (let i = 0; i < 15; i++) {
      // The reply is the stream's acknowledgement.
      await client.request(`thsm.v1.req.c1.s.${i}`, Buffer.alloc(60_000), { timeout: 60_000 });
    }
    await client.close();
    await expectFinding("STREAM_FILLS", /^thsm audit archive --now /, doctor([at("n2")]));
  });

  it("reports a missing NATS permission", async () => {
    const site = await startSite("denied");
    const text = await readFile(site.at("nats", "server.conf"), "utf8");
    const reduced = text.replace(/^.*"thsm\.v1\.audit\.operator\.op",?\n/m, "");
    expect(reduced).not.to.equal(text);
    await reloadNats(site, reduced);
    const outcome = await doctor([site.at("operator")]);
    const cure = /^thsm doctor +# on each NATS server/;
    const found = outcome.findings.find(({ code }) => code === "PERMISSION_MISSING");
    expect(found?.command, outcome.text).to.match(cure);
    expect(found?.text).to.include("thsm.v1.audit.operator.op");
  });

  it("leaves it to thsm status to report a NATS limit on subscriptions that is too low", async () => {
    const site = await startSite("limited");
    const conf = site.at("nats", "server.conf");
    const text = await readFile(conf, "utf8");
    await reloadNats(site, text.replace("  THSM {\n", "$&    limits { max_subs: 6 }\n"));
    const { findings } = await clusterStatus(site.at("operator", "operator.toml"));
    expect(findings.map((one) => one.text).join()).to.include("fewer subscriptions");
  });

  /** In this process, which saves the start of a program. Each finding is "CODE text → command". */
  async function findingsOf(
    paths: readonly string[],
    wishes: DoctorOptions = {},
  ): Promise<string[]> {
    const { findings } = await examine(paths, wishes);
    return findings
      .filter(isPlanted)
      .map(({ code, text, command }) => `${code} ${text} → ${command}`);
  }

  function expectAll(found: readonly string[], ...expected: RegExp[]): void {
    expect(found, found.join("\n")).to.have.length(expected.length);
    for (const [i, pattern] of expected.entries()) expect(found[i]).to.match(pattern);
  }

  async function replaceIn(file: string, old: string | RegExp, text: string): Promise<void> {
    await writeFile(file, (await readFile(file, "utf8")).replace(old, text));
  }

  it("reports swapped, damaged and stale files of a member", async () => {
    const { at } = await healthy();
    const take = (name: string) => (dir: string) => cp(at("n2", name), join(dir, name));
    const empty = (name: string) => (dir: string) => writeFile(join(dir, name), "");
    const faults: [plant: (dir: string) => Promise<void>, finding: RegExp][] = [
      [take("login.nk"), /^KEY_WRONG \S+login\.nk .* belongs to node n2/],
      [take("identity.json"), /^KEY_WRONG \S+identity\.json .* belongs to node n2/],
      [take("cert.pem"), /^CERTIFICATE_WRONG .*issued to n2.* → thsm join /],
      [take("key.pem"), /^CERTIFICATE_WRONG .* → sh -c .*key\.pem <BACKUP /],
      [
        async (dir) => {
          const { key, request } = createTlsKey("n1");
          const subject = { name: "n1", hosts: [], usage: "member" } as const;
          await writeFile(join(dir, "key.pem"), key);
          await writeFile(
            join(dir, "cert.pem"),
            Authority.create("Corp").certify(request, subject),
          );
        },
        /^CERTIFICATE_CA .* issued by CN=Corp.* → thsm join /,
      ],
      [(dir) => chmod(join(dir, "ca.pem"), 0o666), /^FILE_MODE .* → chmod go-w \S+ca\.pem$/],
      [
        (dir) => chmod(dir, 0o777).then(() => chmod(join(dir, "node.toml"), 0o777)),
        /^FILE_MODE every user .* → namei -l /,
      ],
      [
        async (dir) => {
          await mkdir(join(dir, "data/keys"), { recursive: true, mode: 0o700 });
          await writeFile(join(dir, "data/keys", `${"0".repeat(32)}.share`), "", { mode: 0o600 });
          await rm(join(dir, "data/secret"), { force: true });
        },
        /^NODE_DATA \S+secret is missing.* do not restart it.* → thsm cluster change /,
      ],
      [
        async (dir) => {
          await writeFile(`${dir}.pem`, Authority.create("Corp").pem.cert);
          await replaceIn(join(dir, "cluster.toml"), /tlsCa = .*/, `tlsCa = "${dir}.pem"`);
        },
        /^CERTIFICATE_CA .* tlsCa in cluster\.toml/,
      ],
      [take("node.toml"), /^SETTING_WRONG .* its keys are those of node n1/],
      [
        (dir) => replaceIn(join(dir, "node.toml"), /$/, "maxRequestLifetimeMs = 5000\n"),
        /^SETTING_WRONG .* maxRequestLifetimeMs = 5000/,
      ],
      [
        (dir) => replaceIn(join(dir, "cluster.toml"), /\[roster\][^]*/, ""),
        /^SETTING_WRONG .* has no roster.* → thsm cluster upgrade /,
      ],
      [empty("key.pem"), /^CERTIFICATE_WRONG \S+key\.pem does not contain/],
      [empty("node.toml"), /^SETTING_WRONG \S+node\.toml: .* is missing/],
      [(dir) => rm(join(dir, "node.toml")), /^FILE_MISSING .* not its node\.toml.* → thsm join /],
      [(dir) => rm(join(dir, "ca.pem")), /^FILE_MISSING .* → thsm join /],
      [
        (dir) => replaceIn(join(dir, "cluster.toml"), 'name = "n1"', 'name = "n7"'),
        /^SETTING_WRONG .* its keys are those of node n7/,
      ],
    ];
    for (const [plant, finding] of faults) {
      const folder = await copyOf("n1");
      await plant(folder);
      expectAll(await findingsOf([folder]), finding);
    }
  });

  it("reports, in one run, all faults that would make the next login, key generation or backup fail", async () => {
    const folder = await copyOf("client");
    const file = join(folder, "client.toml");
    const more = 'custodians = ["a.toml", "b.toml"]\nbackupDirectory = "pin/backups"\n';
    await replaceIn(file, "threshold = 2\n", `threshold = 3\n${more}`);
    await writeFile(join(folder, "identity.json.attempts"), '{"version":1,"wrong":10}', {
      mode: 0o600,
    });
    expectAll(
      await findingsOf([file]),
      /^FILE_MISSING cannot write to \S+backups \(backupDirectory/,
      /^FILE_MISSING \S+a\.toml does not exist/,
      /^FILE_MISSING \S+b\.toml does not exist/,
      /^SETTING_WRONG .* threshold = 3, but the cluster has only 2 nodes/,
      /^PIN_LOCKED .* → thsm --config \S+ pin unlock$/,
    );
  });

  it("reports a truncated key backup", async () => {
    const folder = await copyOf("client");
    const file = join(folder, "client.toml");
    await replaceIn(
      file,
      "threshold = 2\n",
      'threshold = 2\nbackupDirectory = "backups"\ncustodians = ["a.toml", "b.toml"]\n',
    );
    await mkdir(join(folder, "backups"), { mode: 0o700 });
    await writeFile(join(folder, "backups", "key-0.backup"), '{"version":1,');
    const [first] = await findingsOf([file]);
    expect(first).to.match(/^BACKUP_DAMAGED \S+key-0\.backup .* → sh -c .*key-0\.backup <BACKUP /);
  });

  it("tests a login with Knot's PIN file, and reports a wrong token, an extra line in the file, or a folder that Knot cannot enter", async function () {
    skipWithout(this, need(isRoot, "root"));
    const { at } = await healthy();
    const folder = await copyOf("client");
    const [pin, conf] = [join(folder, "knot.pin"), join(folder, "knot.conf")];
    const configure = (user: string, token: string, module = installedModule()): Promise<void> =>
      writeFile(
        conf,
        `server:\n  user: ${user}\nkeystore:\n  - id: hsm\n    backend: pkcs11\n` +
          `    config: "pkcs11:token=${token};pin-source=${pin} ${module}"\n` +
          "policy:\n  - id: p\n    keystore: hsm\n",
      );
    const paths = [conf, join(folder, "pkcs11.conf")];
    await cp(at("client", "pin"), pin);
    await chmod(folder, 0o755);
    await chown(pin, 0, 65_534);
    await chmod(pin, 0o640);
    await configure("root", "dns");
    const round = await examine(paths, { pinSource: pin });
    expect(round.findings).to.deep.equal([]);
    expect(round.looked).to.include("a login of Knot as root to the token dns");
    await configure("root", "dnz");
    expectAll(await findingsOf(paths), /^TOKEN_WRONG Knot asks for the token dnz/);
    const hidden = join(folder, "private", "module.so");
    await mkdir(join(folder, "private"), { mode: 0o700 });
    await cp(installedModule(), hidden);
    await configure("nobody", "dns", hidden);
    await writeFile(pin, `${await readFile(pin, "utf8")}\n`);
    expectAll(
      await findingsOf([...paths, join(folder, "client.toml")]),
      /^FILE_MODE nobody lacks access to \S+private, .* → namei -l /,
      /^PIN_WRONG .* right PIN, but also an extra line.* → \$\{EDITOR:-vi\} \S+knot\.pin$/,
      /^FILE_MODE nobody lacks access to /,
    );
  });

  it("reports services that are down, with their last error", async () => {
    const site = await startSite("down");
    const { at, processes } = site;
    await startNode(site, "n1", at("n1"));
    await until("n1 has published", async () => {
      const { stdout } = await run(process.execPath, [
        nodeProgram,
        "--config",
        at("n1", "node.toml"),
        "--check",
      ]);
      return /, [1-9]\d* journal/.test(stdout.toString());
    });
    await processes.stop("n1");
    await rm(at("n1", "data"), { recursive: true });
    const wiped = /^NODE_DATA node n1 is behind: .* ends at message 0.* → thsm node confirm /;
    expectAll(await findingsOf([at("n1")]), wiped);
    await run(process.execPath, [nodeProgram, "--config", at("n1", "node.toml")]);
    const saved = await readFile(at("n1", "data", "thsm-node.last-error"), "utf8");
    expect(saved).to.match(/^\S+Z thsm-node: .*\(ERR_JOURNAL\)\n$/);

    // Only a start finds that the service manager passed no socket.
    const start = 'LISTEN_PID=$$ LISTEN_FDS=2 exec "$@"';
    const daemon = [process.execPath, daemonProgram, "--config", at("client", "pkcs11d.toml")];
    await run("sh", ["-c", start, "sh", ...daemon]);
    expectAll(
      await findingsOf([at("client", "pkcs11d.toml")]),
      /^DAEMON thsm-pkcs11d is not running.* its last error was: .* expected one socket/,
      /^NODE_AWAY node n1 /,
      /^NODE_AWAY node n2 /,
    );
  });

  it("reports a revoked NATS login, and a NATS permission that should have been removed", async () => {
    const site = await startSite("revoked");
    const conf = site.at("nats", "server.conf");
    const text = await readFile(conf, "utf8");
    const other = createUser().getPublicKey();
    await reloadNats(
      site,
      text
        .replace(/(# auditor\n *\{ nkey: ")\w+/, `$1${other}`)
        .replace('"$JS.API.STREAM.CREATE.THSM_REQ"', '$&\n"$JS.API.STREAM.UPDATE.THSM_REQ"'),
    );
    const found = await findingsOf([site.at("auditor"), site.at("provisioner")]);
    expectAll(
      found,
      /^SERVER_REFUSES auditor .* rejects the login.* → thsm doctor /,
      /^PERMISSION_LEFT the NATS server .* still permits \S+UPDATE\.THSM_REQ,/,
    );
  });

  it("reports which side of TLS fails", async () => {
    const { at } = await healthy();
    const { servers } = await readCluster(at("operator", "cluster.toml"));
    const folder = await copyOf("operator");
    const tls = {
      caFile: at("operator", "ca.pem"),
      certFile: at("operator", "cert.pem"),
      keyFile: at("operator", "key.pem"),
    };
    const own = { servers, name: "op", loginFile: at("operator", "login.nk"), log: silentLogger };
    const failureWith = (files: Partial<typeof tls>): Promise<string> =>
      connectNats({ ...own, tls: { ...tls, ...files }, timeoutMs: 3_600_000 }).then(
        () => expect.fail("connected"),
        (error: Error) => error.message,
      );
    const [another, key] = [Authority.create("another"), createTlsKey("op")];
    const [caFile, certFile, keyFile] = [
      join(folder, "ca.pem"),
      join(folder, "cert.pem"),
      join(folder, "key.pem"),
    ];
    await writeFile(caFile, another.pem.cert);
    await writeFile(keyFile, key.key);
    await writeFile(
      certFile,
      another.certify(key.request, { name: "op", hosts: [], usage: "member" }),
    );
    expect(await failureWith({ caFile })).to.include("did not issue the server's certificate");
    expect(await failureWith({ certFile })).to.include("TLS files are unusable");
    expect(await failureWith({ certFile, keyFile })).to.include(
      "rejects this member's certificate",
    );
  });

  it("advises creating a lost stream again with a capacity in proportion to the other streams", async () => {
    const site = await startSite("lost", { requests: 260 * mebibyte, shares: mebibyte });
    const { at } = site;
    const conf = at("nats", "server.conf");
    const permitted = '$&\n"$JS.API.STREAM.DELETE.THSM_SHARE"';
    await reloadNats(
      site,
      (await readFile(conf, "utf8")).replace('"$JS.API.STREAM.CREATE.THSM_REQ"', permitted),
    );
    const configFile = provisionerConfigOf(at());
    const config = await readConfig(ProvisionerConfig, configFile);
    const connection = await login({ config, cluster: await readCluster(config.cluster) });
    await connection.request("$JS.API.STREAM.DELETE.THSM_SHARE", "", { timeout: 60_000 });
    await connection.close();
    expectAll(await findingsOf([configFile]), /^STREAM_MISSING .*THSM_SHARE.* --shares 1240MiB$/);
    const refusal = await provisionCluster({ configFile }).catch((error: Error) => error.message);
    expect(refusal).to.include("--shares 1240MiB");
    await provisionCluster({ configFile, limits: { shares: 1240 * mebibyte } });
    expectAll(await findingsOf([configFile]));
  });

  it("reports a server that was stopped", async () => {
    const site = await startSite("stopped");
    const { at, processes } = site;
    await startNode(site, "n1", at("n1"));
    await processes.stop("nats");
    const cure = /^systemctl restart thsm-nats$/;
    await expectFinding("SERVER_AWAY", cure, doctor([at("n1")]));
  });
});

async function greets(port: number): Promise<boolean> {
  const [greeting] = await greetings([`nats://127.0.0.1:${port}`], 60_000);
  return greeting?.version !== undefined;
}

async function pidOf({ processes }: Site, name: string): Promise<number> {
  return (await processes.find(name)) ?? expect.fail(`${name} does not run`);
}

async function whileFrozen(site: Site, name: string, work: () => Promise<void>): Promise<void> {
  const pid = await pidOf(site, name);
  process.kill(pid, "SIGSTOP");
  try {
    await until(`${name} is frozen`, async () =>
      /^State:\s+T/m.test(await readFile(`/proc/${pid}/status`, "utf8")),
    );
    await work();
  } finally {
    process.kill(pid, "SIGCONT");
  }
}

async function reloadNats(site: Site, config: string): Promise<void> {
  const reloads = async (): Promise<number> =>
    (await readFile(site.processes.logFile("nats"), "utf8")).split("Reloaded server config").length;
  const before = await reloads();
  await writeFile(site.at("nats", "server.conf"), config);
  process.kill(await pidOf(site, "nats"), "SIGHUP");
  await until("NATS has reloaded", async () => (await reloads()) > before);
}
