/**
 * @module `thsm doctor`: nothing to say of a cluster that is well, and of fifteen faults, one at a time, the command that
 * mends each. What is wrong with files is planted in copies of a member's folder, so that many are looked at side by side.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { chmod, chown, cp, mkdir, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import { provisionCluster, provisionerConfigOf } from "../../src/cli/provision.js";
import { findProgram } from "../../src/cli/programs.js";
import type { Processes } from "../../src/cli/dev/processes.js";
import type { DoctorFinding } from "../../src/cli/doctor/round.js";
import { Authority, createTlsKey } from "../../src/deployment/tls.js";
import { createWholeCluster } from "../../src/deployment/whole-cluster.js";
import { silentLogger } from "../../src/log.js";
import { connectBus } from "../../src/streams/connection.js";
import { greetings } from "../../src/streams/greetings.js";
import { knownHoles } from "../../src/streams/server-versions.js";
import { natsServers, versionOf } from "../support/nats-servers.js";
import { reservePort } from "../support/ports.js";
import { run, succeed } from "../support/run.js";
import { onSmallDisk } from "../support/small-disk.js";
import { fixture } from "../support/steps.js";
import { nodeProgram, TestCluster, thsmProgram } from "../e2e/cluster.js";
import { until } from "../support/until.js";

const isRoot = process.geteuid?.() === 0;
const newest = natsServers.at(-1) ?? "nats-server";
const mebibyte = 2 ** 20;

/** A 2-of-2 cluster with TLS, and one folder for each member. */
interface Site {
  readonly at: (...parts: string[]) => string;
  readonly processes: Processes;
}

describe("thsm doctor", function () {
  this.timeout(240_000);
  const root = new TestCluster();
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
    const isOld = (one: DoctorFinding): boolean => one.code === "SERVER_OLD";
    const found =
      code === "SERVER_OLD" ? outcome.findings : outcome.findings.filter((one) => !isOld(one));
    expect(
      found.map((one) => one.code),
      outcome.text,
    ).to.deep.equal([code]);
    expect(found[0]?.command).to.match(command);
    expect(outcome.code).to.equal(3);
  }

  /** Starts NATS and provisions the streams. A test that damages a cluster for good starts its own. */
  async function startSite(name: string): Promise<Site> {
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
      socket: at("run", "pkcs11d.sock"),
      pinSource: "pin",
      tls: true,
    });
    await writeFile(at("client", "pin"), `${pin}\n`, { mode: 0o600 });
    const args = ["-c", at("nats", "server.conf")];
    await processes.start({ name: "nats", command: newest, args, env: root.env });
    await until("NATS greets", () => greets(port));
    const large = 8 * mebibyte;
    const limits = { requests: mebibyte, shares: large, audit: large, keys: large };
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

  async function startWithNodes(name: string): Promise<Site> {
    const site = await startSite(name);
    await Promise.all(["n1", "n2"].map((node) => startNode(site, node, site.at(node))));
    return site;
  }

  /** Tests leave this cluster healthy. They copy from "originals", because running members rename files. */
  const healthy = fixture(async () => {
    const site = await startWithNodes("c");
    const copy = (member: string): Promise<void> =>
      cp(site.at(member), root.path("originals", member), {
        recursive: true,
        filter: (path) => path !== site.at("nats", "store"),
      });
    await whileFrozen(site, "n1", () => copy("n1"));
    await Promise.all(["operator", "client", "nats"].map(copy));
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

  it("has nothing to say of a cluster that is well", async () => {
    const { at } = await healthy();
    const env = { ...root.env, THSM_PKCS11_CONF: at("client", "pkcs11.conf") };
    const { code, text } = await run(process.execPath, [thsmProgram, "doctor", at()], { env });
    const isOld = knownHoles(versionOf(newest)) !== undefined;
    if (isOld) expect(text).to.match(/^SERVER_OLD.*\n.*\n$/);
    else expect([code, text]).to.deep.equal([0, ""]);
  });

  it("names what is wrong with files, certificates and programs, and what to type", async () => {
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
        await expectFinding("CERTIFICATE_CA", /^cp -a \S+ca\.pem \S+ca\.pem$/, doctor([folder]));
      },
      async () => {
        const folder = await copyOf("client");
        await writeFile(join(folder, "pin"), "00000000\n");
        const file = join(folder, "client.toml");
        await expectFinding("PIN_WRONG", /^install -m 600 \/dev\/stdin \S+pin /, doctor([file]));
      },
      async () => {
        const folder = await copyOf("client");
        const conf = join(folder, "pkcs11.conf");
        await writeFile(conf, "socket = /run/other.sock\ntoken = dns\n");
        const looking = doctor([join(folder, "pkcs11d.toml")], { env: { THSM_PKCS11_CONF: conf } });
        await expectFinding(
          "SOCKET_WRONG",
          /^sed -i 's\|.*pkcs11d\.sock\|' \S+pkcs11\.conf$/,
          looking,
        );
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
        await expectFinding("DISK_FULL", /^du /, looking);
      },
    ];
    if (isRoot) {
      faults.push(async () => {
        const folder = await copyOf("n1");
        await chown(join(folder, "login.nk"), 65_534, 65_534);
        await expectFinding("FILE_OWNER", /^chown root \S+login\.nk$/, doctor([folder]));
      });
    }
    // Two cores: a few at a time.
    for (let next = 0; next < faults.length; next += 3) {
      await Promise.all(faults.slice(next, next + 3).map((fault) => fault()));
    }
  });

  it("looks with the eyes of a service's user when root runs it", async function () {
    if (!isRoot) this.skip();
    const folder = await copyOf("n1");
    await succeed("chown", ["-R", "65534:65534", folder]);
    const outcome = await doctor([folder]);
    const found = outcome.findings.filter(({ code }) => code !== "SERVER_OLD");
    expect(found, outcome.text).to.deep.equal([]);
    await chown(join(folder, "identity.json"), 0, 0);
    await expectFinding("FILE_OWNER", /^chown nobody \S+identity\.json$/, doctor([folder]));
  });

  it("names programs that a service's user cannot read", async function () {
    if (!isRoot) this.skip();
    const folder = await copyOf("n1");
    await succeed("chown", ["-R", "65534:65534", folder]);
    const closed = root.path("closed.js");
    await writeFile(closed, "", { mode: 0o600 });
    const hide = ['mount --bind "$0" "$1" && shift && exec "$@"', closed, nodeProgram];
    const looking = doctor([folder], { through: ["unshare", "--mount", "sh", "-c", ...hide] });
    await expectFinding("PROGRAM_UNREADABLE", /^namei -l \S+thsm-node\.js$/, looking);
  });

  it("tries the key that it is told to, and no other", async () => {
    const { at } = await healthy();
    const file = at("client", "client.toml");
    const make = ["--config", file, "key", "generate", "--label", "zsk", "--bits", "1024"];
    await succeed(process.execPath, [thsmProgram, ...make], { env: root.env });
    const { findings, text } = await doctor([file, "--sign", "zsk"]);
    expect(
      findings.filter(({ code }) => code !== "SERVER_OLD"),
      text,
    ).to.deep.equal([]);
    await expectFinding("SIGNING", /^thsm status$/, doctor([file, "--sign", "absent"]));
  });

  it("names core dumps of a node that runs", async function () {
    if (!isRoot) this.skip();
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

  it("names an old server", async function () {
    const old = findProgram("nats-server") ?? "";
    if (knownHoles(versionOf(old)) === undefined) this.skip();
    const { at } = await healthy();
    const folder = await copyOf("nats");
    const conf = join(folder, "server.conf");
    const port = await reservePort();
    const text = await readFile(conf, "utf8");
    const moved = text
      .replaceAll(at("nats"), folder)
      .replace(/^(listen: .*):\d+"$/m, `$1:${port}"`);
    await writeFile(conf, moved);
    const server = root.adopt(spawn(old, ["-c", conf], { stdio: "ignore" }));
    await until("it greets", () => greets(port));
    await expectFinding(
      "SERVER_OLD",
      /install -m 755 .*systemctl restart nats-server$/,
      doctor([conf]),
    );
    const ended = once(server, "exit");
    server.kill();
    await ended;
  });

  it("names a node that runs twice", async () => {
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
    const cure = /^systemctl disable --now thsm-node@/;
    await expectFinding("NODE_TWICE", cure, doctor([site.at("operator")]));
    await Promise.all(["twin", "n1", "n2"].map((name) => site.processes.kill(name)));
  });

  it("names a stream that is nearly full", async () => {
    const { at } = await startSite("full");
    const client = await connectBus({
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
    await expectFinding("STREAM_FILLS", /^thsm audit rotate /, doctor([at("n2")]));
  });

  it("names a permission that is missing", async () => {
    const site = await healthy();
    const text = await readFile(site.at("nats", "server.conf"), "utf8");
    const reduced = text.replace(/^.*"thsm\.v1\.audit\.operator\.op",?\n/m, "");
    expect(reduced).not.to.equal(text);
    await reloadNats(site, reduced);
    const outcome = await doctor([site.at("operator")]);
    await reloadNats(site, text);
    const cure = /^thsm cluster change --dir \S+ --token dns=c1$/;
    const found = outcome.findings.find(({ code }) => code === "PERMISSION_MISSING");
    expect(found?.command, outcome.text).to.match(cure);
    expect(found?.text).to.include("thsm.v1.audit.operator.op");
  });

  it("names a server that was stopped", async () => {
    const { at, processes } = await startSite("stopped");
    await processes.stop("nats");
    const cure = /^systemctl restart nats-server$/;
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
