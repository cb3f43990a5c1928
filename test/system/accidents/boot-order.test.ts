/**
 * @module After a power cut, the machines boot in any order, and nobody intervenes. The name servers are configured as in
 * docs/guides.
 */
import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { findNatsServer } from "../../../src/admin/dev/programs.js";
import { readClientConfig } from "../../../src/client/index.js";
import { packageFolder } from "../../../src/base/package.js";
import { programOf } from "../../support/agents.js";
import { TestCluster, thsmProgram } from "../../support/dev-cluster.js";
import { need, needs, slow } from "../../support/needs.js";
import { reservePort } from "../../support/ports.js";
import type { Outcome } from "../../support/run.js";
import { until } from "../../support/until.js";
import { Guide } from "../programs/guide.js";
import { Machine } from "../programs/machine.js";

type Part = "NATS" | "nodes" | "name server";

const nameServerFirst: readonly Part[] = ["name server", "nodes", "NATS"];
const otherOrders: readonly (readonly Part[])[] = [
  ["name server", "NATS", "nodes"],
  ["nodes", "name server", "NATS"],
  ["nodes", "NATS", "name server"],
  ["NATS", "name server", "nodes"],
  ["NATS", "nodes", "name server"],
];
const nodes = ["n1", "n2", "n3"];
const bindFiles = join(packageFolder, ".tools/bind");
const packagedModule = "/usr/lib/x86_64-linux-gnu/pkcs11/libthsm-pkcs11.so";

/** Only its signatures from before the power cut are needed. */
const stored = "example.com";
/** Gets a new record before each boot, so Knot cannot load it without a signature. */
const due = "due.example";

function zoneText(serial: number): string {
  const apex = `@ SOA ns1 hostmaster ${serial} 1h 15m 1w 1h\n@ NS ns1`;
  return `$TTL 1h\n${apex}\nns1 A 127.0.0.1\nserial${serial} A 127.0.0.1\n`;
}

describe("after a power cut", function () {
  this.timeout(300_000);
  let cluster: TestCluster;
  let machine: Machine;
  let port: number;
  let programs: ChildProcess[] = [];
  /** What the name server has logged since it started. */
  let logged = "";
  let serial = 1;

  before(async () => {
    cluster = await TestCluster.start({ parties: 3, threshold: 2 });
    machine = await Machine.start(cluster.path("m"), cluster.env, (child) => cluster.adopt(child));
    port = await reservePort();
    const conf = readFileSync(join(cluster.dir, "pkcs11.conf"), "utf8");
    writeFileSync(cluster.path("impatient.conf"), `${conf}\ntimeout = 4\n`);
  });
  afterEach(function () {
    const error = this.currentTest?.err;
    if (error !== undefined) error.message += `\nthe name server logged:\n${logged}`;
  });
  after(() => cluster?.close());

  function guide(name: string, changes: Record<string, string>): Guide {
    return new Guide(name, cluster, machine, { [packagedModule]: cluster.module, ...changes });
  }

  async function write(path: string, input: string, ...flags: string[]): Promise<void> {
    await machine.succeed("tee", [...flags, path], { input });
  }

  function start(...command: string[]): ChildProcess {
    const child = cluster.adopt(machine.start("env", command));
    for (const stream of [child.stdout, child.stderr])
      stream?.on("data", (chunk: Buffer) => (logged += chunk.toString("utf8")));
    programs.push(child);
    return child;
  }

  async function killPrograms(): Promise<void> {
    const running = programs.filter((one) => one.exitCode === null && one.signalCode === null);
    for (const one of running) one.kill("SIGKILL");
    await Promise.all(running.map((one) => once(one, "exit")));
    [programs, logged] = [[], ""];
  }

  async function cutPower(): Promise<void> {
    await Promise.all((await cluster.processes.known()).map((name) => cluster.kill(name)));
    await killPrograms();
  }

  /** Resolves when the processes have logged one of these events again. */
  async function afterLogging(
    names: readonly string[],
    event: RegExp,
    launch: () => Promise<unknown>,
  ): Promise<void> {
    const earlier = await Promise.all(names.map((name) => cluster.log(name)));
    await launch();
    for (const [i, name] of names.entries()) {
      const news = async (): Promise<string> => (await cluster.log(name)).slice(earlier[i]!.length);
      await until(`${name} has logged ${event}`, async () => event.test(await news()));
    }
  }

  /** Not `up`, which would also provision the streams. */
  function bootNats(): Promise<void> {
    const { processes, dir } = cluster;
    const [command, env] = [
      findNatsServer(),
      { ...cluster.env, THSM_NATS_SERVER: findNatsServer() },
    ];
    const agent = [...programOf("thsm-agent"), "--config", join(dir, "nats/agent.toml")];
    return afterLogging(["agent"], /"connected-to-nats"/, async () => {
      await processes.start({ name: "agent", command: process.execPath, args: agent, env });
      await processes.start({ name: "nats", command, args: ["-c", join(dir, "nats/server.conf")] });
    });
  }

  async function bootNodes(): Promise<void> {
    const hasNats = (await cluster.processes.find("nats")) !== undefined;
    await afterLogging(nodes, hasNats ? /"serving"/ : /"cannot-connect-to-nats"/, async () => {
      for (const name of nodes) await cluster.startNode(name);
    });
  }

  /** The name's A record and RRSIG, or undefined unless the name server answers with both. */
  async function signedAnswer(name: string): Promise<string | undefined> {
    const query = ["@127.0.0.1", "-p", `${port}`, "+dnssec", "+short", "+time=1", "+tries=1"];
    const { text } = await machine.run("dig", [...query, name, "A"]);
    return /^A \d+ /m.test(text) ? text : undefined;
  }

  function served(name: string): Promise<void> {
    return until(`${name} is served`, async () => (await signedAnswer(name)) !== undefined);
  }

  async function keyIds(): Promise<string[]> {
    return (await cluster.thsmJson<{ keyId: string }[]>("key", "list")).map(({ keyId }) => keyId);
  }

  describe("Knot", () => {
    const knotd = ["knotd", "--config", "/etc/knot/knot.conf"];
    let knot: Guide;
    let keys: string[];
    let answer: string | undefined;

    before(async () => {
      await machine.succeed("mkdir", ["-p", "/run/knot", "/var/lib/knot"]);
      await machine.succeed("mount", ["-t", "tmpfs", "tmpfs", "/var/lib/knot"]);
      await machine.succeed("mount", ["-t", "tmpfs", "tmpfs", "/etc/knot"]);
      await write("/etc/knot/knot.conf", "server:\n  rundir: /run/knot\n  background-workers: 2\n");
      knot = guide("knot", {
        "thsm knot setup": `${process.execPath} ${thsmProgram} knot setup --zone ${due} --listen 127.0.0.1@${port}`,
        "203.0.113.1": `127.0.0.1@${port}`,
      });
      await knot.follow("Configure");
      await knot.follow("Create a zone");
      for (const zone of [stored, due])
        for (const role of ["ksk", "zsk"])
          await machine.succeed("keymgr", [zone, "generate", `${role}=yes`]);
      await write(`/var/lib/knot/${due}.zone`, zoneText(serial));
      start(...knotd);
      await served(`ns1.${due}`);
      await served(`ns1.${stored}`);
      answer = await signedAnswer(`ns1.${stored}`);
      keys = await keyIds();
    });
    after(killPrograms);

    /** Starts what systemd would. The module's timeout is short, so that the cluster comes later than that. */
    async function bootNameServer(...variables: string[]): Promise<ChildProcess> {
      serial += 100;
      await write(`/var/lib/knot/${due}.zone`, zoneText(serial));
      await cluster.startDaemon();
      start(`THSM_PKCS11_CONF=${cluster.path("impatient.conf")}`, ...variables, ...knotd);
      return start(join(packageFolder, "packaging/reload-knot-zones"));
    }

    function loadFailed(zone: string): Promise<void> {
      return until(`${zone} has failed`, () =>
        logged.includes(`[${zone}.] zone event 'load' failed`),
      );
    }

    async function expectRecovery(reloader: ChildProcess | undefined): Promise<void> {
      await served(`serial${serial}.${due}`);
      await served(`ns1.${stored}`);
      await until("the reloading has ended", () => reloader?.exitCode === 0);
      const { text } = await machine.succeed("sh", [
        "-c",
        `keymgr ${stored} list; keymgr ${due} list`,
      ]);
      expect(text.trim().split("\n")).to.have.length(4);
      expect(await keyIds()).to.deep.equal(keys);
      const verify = guide("knot", { [stored]: due });
      expect(await verify.follow("Verify the signed zone")).to.contain("Zone fully signed");
    }

    for (const order of [nameServerFirst, ...otherOrders]) {
      const isInGate = order === nameServerFirst;
      needs(!isInGate && slow).it(
        `serves and signs its zone if the machines boot in the order ${order.join(", ")}`,
        async () => {
          await cutPower();
          let reloader;
          for (const part of order) {
            if (part === "NATS") await bootNats();
            else if (part === "nodes") await bootNodes();
            else {
              reloader = await bootNameServer();
              if (part !== order.at(-1)) await loadFailed(due);
              await served(`ns1.${stored}`);
              expect(await signedAnswer(`ns1.${stored}`)).to.equal(answer);
            }
          }
          await expectRecovery(reloader);
        },
      );
    }

    it("serves one zone while another waits for the cluster", async () => {
      await cutPower();
      const reloader = await bootNameServer("THSM_PKCS11_TIMEOUT=3600");
      await served(`ns1.${stored}`);
      expect(reloader.exitCode).to.equal(null);
      await bootNats();
      await bootNodes();
      await expectRecovery(reloader);
    });

    it("changes no key, and resumes signing, if the daemon has lost its cache file of PKCS#11 objects", async () => {
      await cutPower();
      const { name, outboxDirectory } = await readClientConfig(cluster.env["THSM_CONFIG"] ?? "");
      const file = join(outboxDirectory, `objects.${name}.cache`);
      rmSync(file);
      const reloader = await bootNameServer();
      await loadFailed(stored);
      // The daemon checks PINs without the cluster.
      const logIn = (pin: string): Promise<Outcome> =>
        cluster.pkcs11Tool("--pin", pin, "--generate-random", "1");
      expect((await logIn("wrong")).text).to.contain("CKR_PIN_INCORRECT");
      expect((await logIn(cluster.pin)).code).to.equal(0);
      await bootNats();
      await bootNodes();
      await expectRecovery(reloader);
      expect(existsSync(file)).to.equal(true);
    });
  });

  needs(need(existsSync(bindFiles), "bin/setup --with-bind")).describe("BIND 9.20", () => {
    const named = [
      "OPENSSL_CONF=/etc/bind/openssl.cnf",
      "named",
      "-g",
      "-c",
      "/etc/bind/named.conf",
    ];
    const zoneFile = `/var/cache/bind/${stored}.zone`;
    after(killPrograms);

    it("serves before the cluster has booted, and then signs with the same keys", async () => {
      const install = `cp -R "$1/usr/sbin/named" /usr/sbin/; cp -R "$1/usr/lib" /usr/
        rm -rf /var/cache/bind; mkdir /var/cache/bind`;
      await machine.succeed("sh", ["-euc", install, "sh", bindFiles]);
      const bind = guide("bind", {
        "port 53": `port ${port}`,
        "-p 53": `-p ${port}`,
        "chgrp bind": "chgrp root",
        "recursion no;": "recursion no; notify no;",
      });
      const isSigned = async (): Promise<boolean> =>
        (await bind.attempt("Verify the signed zone")).text.includes("Zone fully signed");
      await bind.follow("Configure");
      await write(zoneFile, zoneText(1));
      start(...named);
      await until("BIND has signed the zone", isSigned);
      const [keys, answer] = [await keyIds(), await signedAnswer(`ns1.${stored}`)];

      await cutPower();
      await cluster.startDaemon();
      const server = start(...named);
      // Without its keys, BIND would block until the module's timeout, and then wait ten minutes.
      await until("BIND has checked its keys", () =>
        /next key event|zone_rekey failure/.test(logged),
      );
      expect(logged).not.to.match(/zone_rekey failure|error reading/);
      await served(`ns1.${stored}`);
      expect(await signedAnswer(`ns1.${stored}`)).to.equal(answer);

      await bootNodes();
      await bootNats();
      await write(zoneFile, zoneText(2));
      server.kill("SIGHUP");
      await served(`serial2.${stored}`);
      await until("the zone is valid", isSigned);
      expect(await keyIds()).to.deep.equal(keys);
    });
  });
});
