/**
 * @module What the programs above the module live through: a daemon that is killed again and again under two of them at
 * once, and a cluster that is gone for good.
 */
import { expect } from "chai";
import { once } from "node:events";
import { spawn } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { appendFile } from "node:fs/promises";
import { repositoryConf } from "../../support/repository-conf.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { Knot } from "../../support/knot.js";
import { installed, needs } from "../../support/needs.js";
import { buildApplication } from "../../support/sign-loop.js";
import { until } from "../../support/until.js";
import { isSlow, runsAll } from "../../support/slow.js";
import { smallZone } from "../../support/small-zone.js";
import { proxyDaemon, startKnot } from "../../support/watched-module.js";

/** For a daemon that a busy machine starts. */
const responseTimeoutMs = 120_000;

const needsNodes = new Set(["C_Sign", "C_SignFinal", "C_Decrypt", "C_GenerateKeyPair"]);

/** The table of docs/reference/pkcs11.md: seconds by call. Calls that are not in it do not wait. */
function readDeadlines(settings: Readonly<Record<string, number>>): Map<string, number> {
  const page = readFileSync(
    new URL("../../../../docs/reference/pkcs11.md", import.meta.url),
    "utf8",
  );
  const section = page.split("\n## ").find((one) => one.startsWith("Deadlines\n")) ?? "";
  const found = new Map<string, number>();
  for (const row of section.split("\n")) {
    const [, calls = "", deadline = ""] = row.split("|").map((cell) => cell.trim());
    for (const [call] of calls.matchAll(/(first )?C_\w+/g)) {
      const terms = deadline.split("+").map((term) => /`([a-z-]+)`|([\d.]+) s/.exec(term) ?? []);
      const seconds = terms.map(([, name, number]) => settings[name ?? ""] ?? Number(number));
      expect(
        seconds.every((one) => one > 0),
        row,
      ).to.equal(true);
      found.set(
        call,
        seconds.reduce((sum, one) => sum + one),
      );
    }
  }
  expect(found.size, "the table of docs/reference/pkcs11.md").to.be.above(10);
  return found;
}

describe("applications that use the PKCS#11 module", function () {
  this.timeout(isSlow ? 1_800_000 : 400_000);
  let cluster: TestCluster;
  let knot: Knot;

  before(async () => {
    // The tests count what the daemons say of each signature.
    const more = '\nallowSha1 = true\nlogLevel = "debug"\n';
    const prepare = ({ dir }: TestCluster): Promise<void> =>
      appendFile(`${dir}/client/pkcs11d.toml`, more);
    cluster = await TestCluster.start({ parties: 3, threshold: 2, prepare });
    writeFileSync(cluster.path("conf.xml"), repositoryConf(cluster));
    // Longer than a loaded machine takes to start a daemon: that is what the programs wait for.
    cluster.env["THSM_PKCS11_TIMEOUT"] = "120";
    knot = await Knot.create(cluster, smallZone(100));
    knot.start();
    await knot.finishSigning();
    await knot.stop();
  });
  afterEach(() => knot.stop());
  after(() => cluster.close());

  /** Returns a function that reads the log of knotd's module. */
  async function loadZone(env: NodeJS.ProcessEnv = {}): Promise<() => string> {
    const moduleLog = startKnot(cluster, knot, env);
    await knot.waitFor(/DNSSEC, next signing/);
    await until("knotd takes commands", async () => (await knot.ctl("status")).code === 0);
    return moduleLog;
  }

  needs(installed("ods-hsmspeed")).it(
    "lose no signature when the daemon is killed while eight threads and Knot are signing",
    async () => {
      const kills = isSlow ? 20 : 3;
      const each = isSlow ? 200 : 80;
      const conf = cluster.path("conf.xml");
      const parameters = ["-c", conf, "-r", "thsm", "-i", String(each), "-s", "1024", "-t", "8"];
      // Only an answered signature counts. If two daemons die during one login, the module does not send the PIN again.
      const signed = async (program: string): Promise<number> =>
        (await cluster.log("pkcs11d"))
          .split("\n")
          .filter((line) => line.includes(`${program}[`) && line.includes('"op":"sign"'))
          .filter((line) => line.includes("call answered")).length;
      let killed = 0;

      /** Runs ods-hsmspeed once, and kills daemons for as long as it runs and kills are due. */
      async function killUnderSpeedTest(): Promise<void> {
        const speed = cluster.adopt(spawn("ods-hsmspeed", parameters, { env: cluster.env }));
        const said: string[] = [];
        speed.stdout.setEncoding("utf8").on("data", (text: string) => said.push(text));
        speed.stderr.setEncoding("utf8").on("data", (text: string) => said.push(text));
        const ended = once(speed, "close");
        const hasEnded = (): boolean => speed.exitCode !== null || speed.signalCode !== null;
        for (; killed < kills; killed++) {
          // Each daemon has signed for both, and dies over the next ones.
          const [ours, knots] = [await signed("ods-hsmspeed"), await signed("knotd")];
          await until(
            "both sign again",
            async () =>
              hasEnded() ||
              ((await signed("ods-hsmspeed")) > ours && (await signed("knotd")) > knots),
          );
          if (hasEnded()) break;
          await cluster.kill("pkcs11d");
          await cluster.startDaemon();
        }
        const [code] = (await ended) as [number | null];
        // What the last daemons said of it.
        const log = (await cluster.log("pkcs11d")).split("\n").slice(-40).join("\n");
        expect(code, `${said.join("")}\n${log}`).to.equal(0);
        expect(said.join("")).to.match(/8 threads, .*signatures per thread/);
        expect(said.join("")).not.to.match(/error|fail/i);
      }

      await loadZone();
      const over = new AbortController();
      const areKillsDue = (): boolean => killed < kills && !over.signal.aborted;
      const keepBusy = async (work: () => Promise<unknown>): Promise<void> => {
        try {
          while (areKillsDue()) await work();
        } finally {
          over.abort();
        }
      };
      await Promise.all([
        // On a fast machine a run can end before the last kill. The next run then takes the remaining kills.
        keepBusy(killUnderSpeedTest),
        keepBusy(async () => {
          await knot.beginSigning();
          // It makes a few signatures in each daemon's life.
          await knot.finishSigning(kills * responseTimeoutMs);
        }),
      ]);
      expect(killed).to.equal(kills);
    },
  );

  it("return from every call by its deadline while the cluster is down", async () => {
    const [timeout, keygenTimeout] = isSlow ? [5, 10] : [1, 3];
    const deadlines = readDeadlines({ timeout, "keygen-timeout": keygenTimeout });
    // The program renames and destroys the key that it signs with, so it gets its own.
    const generate = async (label: string, usage: string): Promise<void> => {
      const kind = ["--keypairgen", "--key-type", "rsa:1024", usage, "--label", label];
      const { code, text } = await cluster.pkcs11Tool(...kind);
      expect(code, text).to.equal(0);
    };
    await generate("opener", "--usage-decrypt");
    const program = await buildApplication(cluster, "deadlines");
    const conf = cluster.path("deadlines.conf");
    const text = readFileSync(cluster.env["THSM_PKCS11_CONF"] ?? "", "utf8");
    writeFileSync(conf, `${text}\nkeygen-timeout = ${keygenTimeout}\n`);
    const env = { ...cluster.env, THSM_PKCS11_CONF: conf, THSM_PKCS11_TIMEOUT: `${timeout}` };
    // Their cluster gone is one thing, a daemon that says nothing at all another.
    for (const away of runsAll ? ["nats", "pkcs11d"] : ["nats"]) {
      await generate("signer", "--usage-sign");
      const child = cluster.adopt(spawn(program, [cluster.module, cluster.pin], { env }));
      const said: string[] = [];
      child.stdout.setEncoding("utf8").on("data", (more: string) => said.push(more));
      const complaints: string[] = [];
      child.stderr.setEncoding("utf8").on("data", (more: string) => complaints.push(more));
      const ended = once(child, "close");
      await until("it is ready", () => said.length > 0 || child.exitCode !== null);
      const pid = await cluster.pidOf(away);
      process.kill(pid, "SIGSTOP");
      child.stdin.end("\n");
      const [code] = (await ended) as [number | null];
      process.kill(pid, "SIGCONT");
      expect(code, complaints.join("") + said.join("")).to.equal(0);
      const lines = said.join("").trim().split("\n").slice(1);
      const called = lines.map((line) => /^(.*) (0x[0-9a-f]+) (\d+)$/.exec(line) ?? []);
      expect(called.map(([, name]) => name)).to.include.members([...deadlines.keys()]);
      // This fails if the program's clock no longer sees the module's waits.
      const [, , , signingMs] = called.find(([, name]) => name === "C_Sign") ?? [];
      expect(Number(signingMs)).to.be.at.least(timeout * 500);
      for (const [, name = "", rv, ms] of called) {
        const seconds = deadlines.get(name) ?? 0;
        expect(Number(ms), `${name} without ${away}: ${rv}`).to.be.at.most(seconds * 1000);
        if (needsNodes.has(name)) expect(rv, `${name} without ${away}`).not.to.equal("0x0");
      }
    }
  });

  it("exit soon after SIGTERM while the cluster is down and signatures are pending", async () => {
    const { proxy, env } = await proxyDaemon(cluster);
    try {
      // As installed a call waits for half a minute.
      const moduleLog = await loadZone({ ...env, THSM_PKCS11_TIMEOUT: isSlow ? undefined : "5" });
      await cluster.processes.kill("nats");
      await knot.beginSigning();
      await knot.waitFor(/signing error|failed to/);
      const requests = (): number => proxy.requests.get("sign") ?? 0;
      const fullWaits = (): number => moduleLog().split("no answer within").length - 1;
      const [earlier, earlierWaits] = [requests(), fullWaits()];
      expect(earlierWaits, "the module logs a call that waits out its timeout").to.be.above(0);
      await knot.beginSigning();
      await until("knotd wants another signature", () => requests() > earlier);
      process.kill(knot.pid ?? expect.fail("knotd has no pid"), "SIGTERM");
      await until("knotd has ended", () => !knot.isRunning);
      expect(knot.logged).to.contain("shutting down");
      expect(fullWaits() - earlierWaits, moduleLog()).to.be.at.most(1);
      // It does not try each of the zone's 200 signatures either. One call may send several requests.
      expect(requests() - earlier).to.be.at.most(10);

      const sign = ["--sign", "--mechanism", "SHA256-RSA-PKCS", "-i", cluster.path("conf.xml")];
      const access = ["--module", cluster.module, "--token-label", "dns", "--pin", cluster.pin];
      const forAnHour = { ...cluster.env, ...env, THSM_PKCS11_TIMEOUT: "3600" };
      let isWaiting = false;
      proxy.hooks = { onRequest: (op) => void (isWaiting ||= op === "sign") };
      const tool = cluster.adopt(
        spawn("pkcs11-tool", [...access, ...sign], { env: forAnHour, stdio: "ignore" }),
      );
      const toolEnded = once(tool, "exit");
      await until("pkcs11-tool waits for the cluster", () => isWaiting || tool.exitCode !== null);
      tool.kill("SIGTERM");
      await toolEnded;
      expect(tool.signalCode).to.equal("SIGTERM");
    } finally {
      proxy.close();
      await cluster.up();
    }
  });
});
