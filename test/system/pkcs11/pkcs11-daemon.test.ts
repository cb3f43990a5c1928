/** @module Applications that live on while the daemon dies, and what a logout ends. */
import { expect } from "chai";
import { writeFileSync } from "node:fs";
import type { HsmClient, KeyInfo } from "../../../src/client/index.js";
import type { OpName } from "../../../src/pkcs11-bridge/rpc/ops.js";
import type { FrameProxy } from "../../support/frame-proxy.js";
import { Chance } from "../../support/random.js";
import { run } from "../../support/run.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { buildApplication, SignLoop, type SignLoopOptions } from "../../support/sign-loop.js";
import { until } from "../../support/until.js";
import { isSlow, runsAll } from "../../support/slow.js";
import { auditAndClose } from "../../support/final-audit.js";
import { proxyDaemon } from "../../support/watched-module.js";
import { lockAfterLogout } from "../../support/prepare.js";

describe("an application of the PKCS#11 module", function () {
  this.timeout(isSlow ? 1_800_000 : 400_000);
  let cluster: TestCluster;
  let program: string;
  let key: KeyInfo;
  let proxy: FrameProxy;
  let throughProxy: NodeJS.ProcessEnv;
  let client: HsmClient;

  before(async () => {
    cluster = await TestCluster.start({ parties: 3, threshold: 2, prepare: lockAfterLogout });
    // Longer than a busy machine takes to start a daemon.
    cluster.env["THSM_PKCS11_TIMEOUT"] = "120";
    ({ proxy, env: throughProxy } = await proxyDaemon(cluster));
    client = await cluster.client();
    [program, key] = await Promise.all([
      buildApplication(cluster, "sign-loop"),
      client.generateKey({ token: "dns", label: "demo", modulusBits: 1024 }),
    ]);
  });
  afterEach(() => {
    proxy.hooks = {};
  });
  after("leaves a clean history", async () => {
    proxy.close();
    await client.close();
    await auditAndClose(cluster);
  });

  /** Starts an application that makes 200 signatures through the proxy, as `goOn` allows. */
  function startWatched(file: string, options: SignLoopOptions = {}): SignLoop {
    const usual = { ...cluster.env };
    Object.assign(cluster.env, throughProxy);
    const loop = new SignLoop(cluster, program, key, 200, file, { ...options, pauseMs: Infinity });
    Object.assign(cluster.env, usual);
    return loop;
  }

  it("gets all of 200 signatures although the daemon is killed five times", async () => {
    const loop = startWatched("signatures");
    // It cannot pass the next death before that is prepared.
    loop.goOn(10);
    for (const [i, count] of [10, 40, 70, 100, 130].entries()) {
      const pid = await cluster.pidOf("pkcs11d");
      let isDead = false;
      const survives = (op: OpName): boolean => {
        if (isDead || op !== "sign" || loop.count < count) return true;
        process.kill(pid, "SIGKILL");
        isDead = true;
        return false;
      };
      // The request and the answer get lost in turn.
      proxy.hooks = i % 2 === 0 ? { onRequest: (op) => void survives(op) } : { onReply: survives };
      loop.goOn(30);
      await until("a signature is interrupted", () => isDead || loop.child.exitCode !== null);
      await cluster.kill("pkcs11d");
      expect(loop.child.exitCode, loop.said).to.equal(null);
      expect(loop.count, "the interrupted call still waits").to.equal(count);
      await cluster.startDaemon();
    }
    loop.goOn(40);
    expect(await loop.end(), loop.said).to.equal(0);
    expect(loop.count).to.equal(200);
    expect(loop.wrong).to.deep.equal([]);
  });

  it("has each operation carried out exactly once, at whatever point the daemon crashes", async () => {
    writeFileSync(cluster.path("data"), "data");
    const login = ["--module", cluster.module, "--token-label", "dns", "--pin", cluster.pin];
    const env = { ...cluster.env, ...throughProxy };
    const moments = runsAll ? (["the request", "the answer"] as const) : (["the answer"] as const);
    const chance = new Chance("deaths");

    /** Runs pkcs11-tool, and kills the daemon once: some time after the request, or when its answer is ready. */
    async function dying(op: OpName, after: "the request" | "the answer", ...what: string[]) {
      const pid = await cluster.pidOf("pkcs11d");
      let isDead = false;
      const die = (): false => {
        process.kill(pid, "SIGKILL");
        isDead = true;
        return false;
      };
      proxy.hooks = {
        onRequest: (one) => {
          if (one !== op || isDead || after === "the answer") return;
          setTimeout(die, chance.below(op === "generate-restricted" ? 1500 : 60));
        },
        onReply: (one) => isDead || one !== op || after === "the request" || die(),
      };
      const running = run("pkcs11-tool", [...login, ...what], { env });
      await until(`${op} is interrupted`, () => isDead);
      proxy.hooks = {};
      // Until it is gone.
      await cluster.kill("pkcs11d");
      await cluster.startDaemon();
      const { code, text } = await running;
      const log = (await cluster.log("pkcs11d")).split("\n").slice(-20).join("\n");
      expect(code, `${op}, killed after ${after}: ${text}${log}`).to.equal(0);
    }

    // The first key has a random id, which may also start with this byte.
    const keys = async (): Promise<number> =>
      (await client.keys("dns")).filter(({ id }) => Buffer.of(0x77).equals(id)).length;
    const objects = async (): Promise<number> => (await client.objects("dns")).length;
    for (let round = 0; round < (isSlow ? 20 : 1); round++) {
      for (const after of moments) {
        const make = ["--keypairgen", "--key-type", "rsa:1024", "--id", "77"];
        await dying("generate-restricted", after, ...make);
        await until("there is one key", async () => (await keys()) === 1);
        await dying("destroy", after, "--delete-object", "--type", "privkey", "--id", "77");
        // Of two one would be left.
        await until("there is no key", async () => (await keys()) === 0);

        const label = ["--type", "data", "--label", "once"];
        await dying("store", after, "--write-object", cluster.path("data"), ...label);
        await until("there is one object", async () => (await objects()) === 1);
        await dying("destroy", after, "--delete-object", ...label);
        await until("there is no object", async () => (await objects()) === 0);
      }
    }
  });

  const locks = async (): Promise<number> =>
    (await cluster.log("pkcs11d")).split("identity locked").length - 1;

  it("can log out without disturbing another application, and the last logout locks the client's identity", async () => {
    const one = new SignLoop(cluster, program, key, 5, "one", { logsOut: true });
    await until("one is ready", () => one.said.includes("ready"));
    // Not sooner: the last program of the test before may still have been on its way out.
    const before = await locks();
    const other = startWatched("other", { logsOut: true });
    await other.signs(6);
    // Stopped nodes keep the other's next request in flight throughout the logout.
    const nodes = await Promise.all(["n1", "n2", "n3"].map((name) => cluster.pidOf(name)));
    let hasAsked = false;
    proxy.hooks = { onRequest: (op) => void (hasAsked ||= op === "sign") };
    for (const pid of nodes) process.kill(pid, "SIGSTOP");
    try {
      other.goOn(194);
      await until("the other asks for a signature", () => hasAsked);
      one.goOn();
      await until("one is logged out", () => one.said.includes("out"));
      expect(other.child.exitCode, other.said).to.equal(null);
      expect(other.count, "the other's call still waits").to.equal(6);
    } finally {
      for (const pid of nodes) process.kill(pid, "SIGCONT");
    }
    // It is refused after its own logout (sign-loop.c), and the other is not.
    await until("the other has signed on", () => other.said.includes("ready"));
    expect(other.wrong).to.deep.equal([]);
    expect(await locks()).to.equal(before);
    other.goOn();
    await until("the other is logged out", () => other.said.includes("out"));
    await until("the client is locked", async () => (await locks()) === before + 1);
    one.goOn();
    other.goOn();
    expect([await one.end(), await other.end()]).to.deep.equal([0, 0]);
  });

  it("that dies without logging out still causes the client's identity to be locked", async () => {
    const loop = new SignLoop(cluster, program, key, 1_000_000, "dying");
    await until("it signs", () => loop.count > 3);
    const before = await locks();
    loop.child.kill("SIGKILL");
    await loop.end();
    await until("the client is locked", async () => (await locks()) === before + 1);
  });
});
