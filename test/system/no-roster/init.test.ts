import { mkdtempSync } from "node:fs";
import { mkdir, readFile, readdir, rm, stat, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { reservePort } from "../../support/ports.js";
import { jetstreamManager, type JetStreamManager } from "@nats-io/jetstream";
import { expect } from "chai";
import { fillDirectory } from "../../../src/deployment/new-directory.js";
import {
  initCluster,
  type InitFlags,
  type Initialised,
} from "../../../src/procedures/no-roster/index.js";
import { readCluster } from "../../../src/identity/cluster.js";
import { readNodeConfig } from "../../../src/node/config.js";
import { describeError } from "../../../src/errors.js";
import { silentLogger } from "../../../src/log.js";
import { connectNats } from "../../../src/streams/connection/connection.js";
import type { Provisioned } from "../../../src/streams/layout/provision.js";
import { eventually } from "../../support/eventually.js";
import { startNatsServer, type NatsServer } from "../../support/nats-server.js";
import { changeCluster } from "../../../src/procedures/no-roster/index.js";
import {
  provisionCluster,
  type ProvisionOptions,
} from "../../../src/procedures/cluster/provision.js";
import { runThsm } from "../../support/commands.js";

const defaults = {
  name: "thsm",
  parties: 5,
  token: "dns",
  host: ["127.0.0.1"],
  port: 4222,
  tls: true,
  syncAlways: true,
  zone: "threshold.example",
} as const;

interface Outcome {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

async function thsm(...args: string[]): Promise<Outcome> {
  const { code, stdout, text } = await runThsm(args);
  return { code, stdout: String(stdout), stderr: text.slice(String(stdout).length) };
}

async function filesBelow(dir: string): Promise<string[]> {
  const entries = await readdir(dir, { recursive: true, withFileTypes: true });
  return entries
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name).slice(dir.length + 1))
    .toSorted();
}

describe("thsm init and thsm cluster provision", function () {
  this.timeout(180_000);
  let dir: string;
  const servers: NatsServer[] = [];

  beforeEach(() => {
    dir = mkdtempSync(join(tmpdir(), "thsm-init-"));
  });
  afterEach(async () => {
    await Promise.all(servers.splice(0).map((server) => server.stop()));
    await rm(dir, { recursive: true, force: true });
  });

  const at = (...parts: string[]): string => join(dir, "cluster", ...parts);
  const init = (flags: Partial<InitFlags>): Promise<Initialised> =>
    initCluster({ ...defaults, dir: at(), ...flags });
  const provision = (options: Partial<ProvisionOptions> = {}): Promise<Provisioned> => {
    const configFile = at("provisioner", "provisioner.toml");
    return provisionCluster({ configFile, waitMs: 90_000, ...options });
  };

  it("creates a cluster whose members can still be changed after their folders were moved to their machines", async () => {
    await init({ parties: 3 });
    await rm(at("n1"), { recursive: true });
    const own = ["--role", "node", "--name", "n4", "--out", join(dir, "n4")];
    expect((await thsm("identity", "create", ...own)).code).to.equal(0);
    const change = ["--token", "more=c1", "--retire", "n2", join(dir, "n4", "n4.public.toml")];
    const { code, stdout, stderr } = await thsm("cluster", "change", "--dir", at(), ...change);
    expect(code, stderr).to.equal(0);
    expect(stdout).to.include("pkcs11d/pkcs11.conf");
    const tokens = await readFile(at("pkcs11d", "pkcs11.conf"), "utf8");
    expect(tokens).to.include("token = dns\ntoken = more\n");
    const { parties } = await readCluster(at("n1", "cluster.toml"));
    expect(parties.map(({ name }) => name)).to.deep.equal(["n1", "n3", "n4"]);
    expect((await thsm("cluster", "renew", "--dir", at())).code).to.equal(0);
    expect(await readdir(at("n1"))).to.include("cert.pem");
  });

  /** Starts the servers of the files, below `dir`: the paths in them are those of their machines. */
  async function startServers(...folders: string[]): Promise<void> {
    const routePort = await reservePort();
    const started = await Promise.all(
      folders.map(async (folder) => {
        const config = (await readFile(at(folder, "server.conf"), "utf8"))
          .replaceAll("/etc/nats", at(folder))
          .replaceAll("/var/lib/nats", join(dir, `store-${folder}`))
          .replaceAll(":6222", `:${routePort}`)
          .replace(/^http: .*$/m, "")
          // Debian 12's server refuses to start with it.
          .replace("  sync_interval: always\n", "");
        return await startNatsServer({ config, dir: join(dir, `run-${folder}`) });
      }),
    );
    servers.push(...started);
    const file = at("provisioner", "cluster.toml");
    const urls = started.map(({ url }) => JSON.stringify(url.replace("nats:", "tls:")));
    const text = await readFile(file, "utf8");
    await writeFile(file, text.replace(/^servers = .*$/m, `servers = [${urls.join(", ")}]`));
  }

  /** With the provisioner's login, past `thsm cluster provision`. */
  async function asProvisioner(work: (manager: JetStreamManager) => Promise<void>): Promise<void> {
    const cluster = await readCluster(at("provisioner", "cluster.toml"));
    const connection = await connectNats({
      servers: cluster.servers,
      name: "provisioner",
      loginFile: at("provisioner", "login.nk"),
      tls: cluster.tlsOf({
        tlsCert: at("provisioner", "cert.pem"),
        tlsKey: at("provisioner", "key.pem"),
      }),
      log: silentLogger,
      timeoutMs: 5000,
    });
    try {
      await work(await jetstreamManager(connection, { checkAPI: false }));
    } finally {
      await connection.close();
    }
  }

  it("gives each participant its own folder, and secrets that only the owner reads", async () => {
    const { code, stdout } = await thsm("init", "--dir", at(), "--compose");
    expect(code).to.equal(0);
    expect(stdout).to.include(`export THSM_DEPLOYMENT=${at()}\n  podman-compose `);
    // Where the containers' health checks ask.
    expect(await readFile(at("n1", "node.toml"), "utf8")).to.match(/^metrics = "9748"$/m);
    const member = ["ca.pem", "cert.pem", "cluster.toml", "identity.json", "key.pem", "login.nk"];
    const inFolder = (folder: string, ...names: string[]): string[] =>
      names.map((name) => join(folder, name));
    expect(await filesBelow(at())).to.have.members([
      ...inFolder(
        "auditor",
        ...member,
        "archiver.nk",
        "auditor.toml",
        "nats-archive-context.json",
        "nats-context.json",
      ),
      ...inFolder("ca", "ca.crt", "ca.key"),
      ...inFolder("knot", "knot.conf", "pin", "pkcs11.conf", "threshold.example.zone"),
      ...["n1", "n2", "n3", "n4", "n5"].flatMap((name) => inFolder(name, ...member, "node.toml")),
      ...inFolder(
        "nats",
        "server.conf",
        "tls/ca.crt",
        "tls/route.key",
        "tls/server.crt",
        "tls/server.key",
      ),
      ...inFolder("recovery", "code"),
      ...inFolder("operator", ...member, "operator.toml", "nats-context.json"),
      ...inFolder("pkcs11d", ...member, "client.toml", "pkcs11.conf", "pkcs11d.toml"),
      ...inFolder("provisioner", "ca.pem", "cert.pem", "cluster.toml", "key.pem", "login.nk"),
      join("provisioner", "provisioner.toml"),
      "plan.toml",
    ]);
    if (process.geteuid?.() === 0) {
      expect((await stat(at("n1", "login.nk"))).uid, "who the containers run as").to.equal(10001);
      expect((await stat(at("ca", "ca.key"))).uid).to.equal(0);
    }
    const seen = new Set<string>();
    for (const file of await filesBelow(at())) {
      if (!/(\.nk|\.key|key\.pem|identity\.json|pin)$/.test(file)) continue;
      expect((await stat(at(file))).mode & 0o777, file).to.equal(0o600);
      const content = await readFile(at(file), "utf8");
      expect(seen, file).not.to.include(content);
      seen.add(content);
    }
    const cluster = await readCluster(at("n1", "cluster.toml"));
    expect(cluster.servers).to.deep.equal(["tls://nats:4222"]);
    expect(await readFile(at("n1", "node.toml"), "utf8")).to.include('dataDir = "/var/lib/thsm"');
    expect(await readFile(at("pkcs11d", "client.toml"), "utf8")).to.include(
      '"/var/lib/thsm/pin.attempts"',
    );
    expect(await readFile(at("nats", "server.conf"), "utf8"))
      .to.include('listen: "0.0.0.0:4222"')
      .and.include("  sync_interval: always");
  });

  it("prints nothing with --quiet if it succeeds", async () => {
    const own = ["init", "--host", "10.0.0.5", "--dir"];
    expect((await thsm(...own, at("loud"))).stdout).to.contain("wrote auditor");
    const quiet = await thsm("--quiet", ...own, at("quiet"));
    expect(quiet).to.deep.include({ code: 0, stdout: "", stderr: "" });
  });

  it("configures NATS to listen on the specified address, also after a change of members", async () => {
    await init({ host: ["10.0.0.5"], listen: "host" });
    const conf = (): Promise<string> => readFile(at("nats", "server.conf"), "utf8");
    expect(await conf()).to.include('listen: "10.0.0.5:4222"');
    await changeCluster([], {
      dir: at(),
      retire: [],
      token: [{ name: "other", clients: ["c1"] }],
    });
    expect(await conf()).to.include('listen: "10.0.0.5:4222"');
  });

  it("gives nodes a deletion delay of seven days, and retires a client", async () => {
    await init({ parties: 3 });
    expect((await readNodeConfig(at("n1", "node.toml"))).destroyDelayDays).to.equal(7);
    const { login = "" } = (await readCluster(at("n1", "cluster.toml"))).find("client", "c1") ?? {};
    const conf = (): Promise<string> => readFile(at("nats", "server.conf"), "utf8");
    expect(await conf()).to.include(login);
    await changeCluster([], { dir: at(), retire: ["c1"], token: [] });
    const cluster = await readCluster(at("n1", "cluster.toml"));
    expect(cluster.find("client", "c1")?.retired).to.equal(true);
    expect(cluster.mayUse("c1", "dns")).to.equal(false);
    expect(await conf()).to.not.include(login);
    const back = { dir: at(), retire: [], token: [{ name: "dns", clients: ["c1"] }] };
    expect(await failure(changeCluster([], back))).to.include("client c1 is retired");
  });

  it("warns if a change of members leaves too few nodes, and points to the restore", async () => {
    await init({ parties: 5 });
    const change = { dir: at(), token: [] };
    expect(await changeCluster([], { ...change, retire: ["n1"] })).to.not.have.property("warning");
    const last = await changeCluster([], { ...change, retire: ["n2"] });
    expect(last.warning).to.include("signing stops while any of them restarts");
    const lost = await changeCluster([], { ...change, retire: ["n3"], threshold: 2 });
    expect(lost.warning).to.include("2 of the existing nodes remain, and a key needs 3");
    expect(lost.steps.join("\n")).to.include("thsm backup restore");
  });

  it("leaves a directory that is not empty as it was", async () => {
    await mkdir(at());
    await writeFile(at("mine"), "");
    expect(await failure(init({}))).to.match(/is not empty.*ERR_INVALID_ARGUMENT/);
    expect(await readdir(at())).to.deep.equal(["mine"]);
  });

  it("leaves nothing behind when it fails half-way", async () => {
    const failing = fillDirectory(at("deeper"), async () => {
      await mkdir(at("deeper", "n1"));
      await writeFile(at("deeper", "n1", "identity.json"), "");
      throw new Error("disk full");
    });
    expect(await failing.catch(String)).to.equal("Error: disk full");
    expect(await readdir(dir)).to.deep.equal([]);
  });

  for (const [why, flags, expected] of [
    ["a minority that signs", { parties: 4, threshold: 2 }, /more than half/],
    ["plain text beyond loopback", { tls: false, host: ["nats.example"] }, /needs TLS/],
    ["a host that is none", { host: ["not a host"] }, /is not a host name or IPv4 address/],
    ["two servers", { host: ["a", "b"] }, /a NATS cluster of two cannot tolerate a failure/],
    ["more nodes than compose.yaml has", { compose: true, parties: 7 }, /has only 5 nodes/],
    [
      "servers that cluster.yaml does not have",
      { compose: true, host: ["a", "b", "c"] },
      /are nats-1 nats-2 nats-3/,
    ],
    ["a zone that is a path", { compose: true, zone: "../x" }, /is not a domain name/],
    ["a token too long for PKCS#11", { token: "t".repeat(33) }, /32 characters/],
  ] as const) {
    it(`refuses ${why}`, async () => {
      expect(await failure(init(flags))).to.match(expected);
      expect(await readdir(dir)).to.deep.equal([]);
    });
  }

  it("makes streams and consumers over TLS once, and leaves them alone the next time", async () => {
    await init({ parties: 3 });
    await startServers("nats");
    const first = await provision({ limits: { requests: 2 ** 20 } });
    expect(first.nodes).to.deep.equal(["n1", "n2", "n3"]);
    expect(first.streams).to.have.length(5);
    const requests = { name: "THSM_REQ", maxBytes: 2 ** 20, replicas: 1 };
    expect(first.streams[0]).to.deep.equal({ ...requests, done: "created" });
    const { streams } = await provision();
    expect(streams[0]).to.deep.equal({ ...requests, done: "unchanged" });
  });

  it("prints advice if the streams do not fit into the NATS server's storage", async () => {
    await init({ storage: 64 * 2 ** 20 });
    await startServers("nats");
    expect(await failure(provision())).to.match(
      /with replication factor 1, the streams reserve 1608 MiB: choose smaller limits, or .* raise max_file/,
    );
  });

  it("enlarges a stream only if NATS permits stream updates, and never shrinks a stream", async () => {
    await init({});
    await startServers("nats");
    await provision();
    const larger = { grow: true, limits: { requests: 300 * 2 ** 20 } };
    expect(await failure(provision(larger))).to.include('add "$JS.API.STREAM.UPDATE.THSM_REQ"');
    const file = join(dir, "run-nats", "nats-server.conf");
    const config = await readFile(file, "utf8");
    const update = '"$JS.API.STREAM.UPDATE.THSM_REQ"\n"$JS.API.INFO"';
    await writeFile(
      file,
      config.replace('"$JS.API.INFO"', () => update),
    );
    await servers[0]?.restart();
    const { streams } = await provision(larger);
    expect(streams[0]).to.include({ maxBytes: 300 * 2 ** 20, done: "grown" });
    const smaller = { grow: true, limits: { requests: 2 ** 20 } };
    expect(await failure(provision(smaller))).to.match(/a limit cannot be lowered/);

    // As 0.1.0 made it: too short for the long messages of Ed25519 keys.
    await asProvisioner(async (manager) => {
      await manager.streams.update("THSM_REQ", { max_msg_size: 65_536 });
    });
    expect((await provision()).streams[0]).to.include({ done: "unchanged", isOutgrown: true });
    const { streams: grown } = await provision({ grow: true });
    expect(grown[0]).to.include({ done: "grown" }).and.not.have.property("isOutgrown");
    await asProvisioner(async (manager) => {
      const now = await manager.streams.info("THSM_REQ");
      expect(now.config).to.include({ max_msg_size: 163_840, max_bytes: 300 * 2 ** 20 });
    });
  });

  it("updates the streams of an earlier version's cluster, and reports what it cannot update", async () => {
    await init({ parties: 3 });
    await startServers("nats");
    await provision();
    const file = join(dir, "run-nats", "nats-server.conf");
    const config = await readFile(file, "utf8");
    const allowing = async (...subjects: string[]): Promise<void> => {
      const list = ["$JS.API.INFO", ...subjects].map((subject) => JSON.stringify(subject));
      await writeFile(
        file,
        config.replace('"$JS.API.INFO"', () => list.join("\n")),
      );
      await servers[0]?.restart();
    };
    const update = "$JS.API.STREAM.UPDATE.THSM_DEAL";
    const remove = "$JS.API.CONSUMER.DELETE.THSM_REQ.node-n2";
    await allowing(update, remove);
    await asProvisioner(async (manager) => {
      await manager.streams.update("THSM_DEAL", { max_age: 3600e9, allow_direct: false });
      await manager.consumers.delete("THSM_REQ", "node-n2");
      const consumer = { durable_name: "node-n2", filter_subject: "thsm.v1.req.>" };
      const policies = { ack_policy: "explicit", deliver_policy: "new" } as const;
      await manager.consumers.add("THSM_REQ", { ...consumer, ...policies });
    });

    await allowing();
    expect(await failure(provision())).to.match(
      /THSM_DEAL, which an earlier version created \(max_age = 3600000000000, allow_direct = false\).*add "\$JS\.API\.STREAM\.UPDATE\.THSM_DEAL"/,
    );
    await allowing(update, remove);
    expect(await failure(provision())).to.match(
      /consumer node-n2 of THSM_REQ \(deliver_policy new, expected all\); remove .*Recreate a node's consumer/,
    );
    await asProvisioner(async (manager) => {
      await manager.consumers.delete("THSM_REQ", "node-n2");
      await manager.streams.update("THSM_DEAL", { max_age: 3600e9 });
    });
    const { streams } = await provision();
    expect(streams.map(({ done }) => done)).to.deep.equal([
      ...Array.from({ length: 4 }, () => "unchanged"),
      "updated",
    ]);
    await allowing();
    expect((await provision()).streams[4]?.done).to.equal("unchanged");
  });

  it("fails to provision, with the reason, if provisioner.toml is missing or NATS is unreachable", async () => {
    expect(await failure(provision())).to.match(/provisioner\.toml: .*ERR_INVALID_CONFIG/);
    await init({ port: await reservePort() });
    const { code, stderr } = await thsm("provision", "--dir", at(), "--wait", "1");
    expect(code).to.equal(2);
    expect(stderr).to.match(/waiting for NATS[\s\S]*connection refused.*ERR_BROKER_UNREACHABLE/);
  });

  it("sets up three NATS servers that keep three replicas of the streams", async () => {
    await init({ host: ["127.0.0.1", "127.0.0.2", "127.0.0.3"] });
    expect(await filesBelow(at("nats-2"))).to.include.members([
      "tls/route.key",
      "tls/route-ca.crt",
      "tls/server.key",
    ]);
    // What the others hear of it must be what its certificate says.
    expect(await readFile(at("nats-2", "server.conf"), "utf8")).to.include(
      'advertise: "127.0.0.2:6222"',
    );
    await startServers("nats-1", "nats-2", "nats-3");
    const { streams } = await provision();
    expect(streams[0]).to.include({ name: "THSM_REQ", replicas: 3 });

    // Nodes refuse to sign for a stream that was made at another time than the one they know.
    const created = async (): Promise<string[]> => {
      const found: string[] = [];
      await asProvisioner(async (manager) => {
        for (const { name } of streams) found.push((await manager.streams.info(name)).created);
      });
      return found;
    };
    const before = await created();
    await provision();
    for (const server of servers) await server.restart();
    const after = await eventually("streams", () => created().catch(() => undefined), 90_000);
    expect(after).to.deep.equal(before);
  });
});

async function failure(action: Promise<unknown>): Promise<string> {
  return await action.then(() => "", describeError);
}
