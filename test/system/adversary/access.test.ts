/**
 * @module Who must not get in, and who is kept out by mistake: wrong and locked PINs, strangers on the socket,
 * secrets that others can read, clocks that are wrong. Each has an error of its own that says what to do.
 */
import { expect } from "chai";
import { chmodSync, cpSync, readFileSync, writeFileSync } from "node:fs";
import { appendFile } from "node:fs/promises";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { run, succeed, type Outcome } from "../../support/run.js";
import { nodeProgram, thsmProgram, TestCluster } from "../../support/dev-cluster.js";
import { procedure } from "../../support/steps.js";
import { until } from "../../support/until.js";
import { needs, root } from "../../support/needs.js";

const daemonProgram = fileURLToPath(new URL("../../../programs/thsm-pkcs11d.js", import.meta.url));
const pinAttemptsMax = 3;

describe("access control", function () {
  this.timeout(240_000);
  let cluster: TestCluster;
  let document: string;

  before(async () => {
    cluster = await TestCluster.start({
      parties: 3,
      threshold: 2,
      cheapPin: false,
      prepare: ({ dir }) =>
        appendFile(join(dir, "client/client.toml"), `pinAttemptsMax = ${pinAttemptsMax}\n`),
    });
    await cluster.makeKey("k", 1024);
    document = cluster.path("document");
    writeFileSync(document, "to sign");
  });
  after("leaves a clean history but for the clocks", async () => {
    try {
      const { code, text } = await cluster.thsm("audit", "verify");
      expect(code, text).to.equal(0);
      expect(readFileSync(document, "utf8")).to.equal("to sign");
    } finally {
      await cluster.close();
    }
  });

  const sign = (env: NodeJS.ProcessEnv = {}): Promise<Outcome> =>
    run(process.execPath, [thsmProgram, "sign", "--key", "k", document], {
      env: { ...cluster.env, ...env },
    });
  const logIn = (pin: string): Promise<Outcome> =>
    cluster.run("pkcs11-tool", "--module", cluster.module, "--login", "--pin", pin, "-O");

  /** A file with a secret line, for options that end in -source. */
  function source(name: string, text: string): string {
    writeFileSync(cluster.path(name), `${text}\n`, { mode: 0o600 });
    return cluster.path(name);
  }

  describe("by PIN", () => {
    const step = procedure();

    step("a wrong PIN is refused, and reports how many attempts are left", async () => {
      const { code, text } = await sign({ THSM_PIN: "0000" });
      expect(code, text).to.equal(2);
      expect(text).to.match(/2 attempts are left.*ERR_WRONG_PIN/);
      expect((await logIn("0001")).text).to.contain("CKR_PIN_INCORRECT");
      expect(await cluster.log("pkcs11d")).to.contain("one attempt is left");
      expect(await cluster.thsmJson("pin", "status")).to.deep.equal({ wrong: 2, left: 1 });
    });

    step(
      "after too many wrong PINs the correct one is refused too, and the error explains how to unlock it",
      async () => {
        expect((await logIn("0002")).text).to.contain("CKR_PIN_INCORRECT");
        expect((await logIn(cluster.pin)).text).to.contain("CKR_PIN_LOCKED");
        expect(await cluster.log("pkcs11d")).to.match(/locked after 3 wrong.*thsm pin unlock/);
        const { code, text } = await sign();
        expect(code, text).to.equal(2);
        expect(text).to.match(/thsm pin unlock.*ERR_PIN_LOCKED/);
        expect((await cluster.thsm("pin", "status")).text).to.contain(
          "the PIN is locked: run thsm pin unlock",
        );
      },
    );

    step(
      "only the holder of the recovery passphrase can set a new PIN through the module",
      async () => {
        const so = ["--module", cluster.module, "--login", "--login-type", "so", "--so-pin"];
        const next = ["--init-pin", "--pin", "a first new long PIN"];
        const stranger = await cluster.run("pkcs11-tool", ...so, "not the code", ...next);
        expect(stranger.text).to.contain("CKR_PIN_INCORRECT");
        expect((await logIn(cluster.pin)).text).to.contain("CKR_PIN_LOCKED");
        const code = readFileSync(join(cluster.dir, "client/recovery-code"), "utf8").trim();
        const officer = await cluster.run("pkcs11-tool", ...so, code, ...next);
        expect(officer.text).to.contain("User PIN successfully initialized");
        expect((await logIn(cluster.pin)).text).to.contain("CKR_PIN_INCORRECT");
        cluster.env["THSM_PIN"] = "a first new long PIN";
        expect((await logIn(cluster.pin)).code).to.equal(0);
      },
    );

    step("the owner can unlock and change the PIN with a command", async () => {
      expect(await cluster.thsmJson("pin", "unlock")).to.deep.equal({ wrong: 0, left: 3 });
      const old = ["--pin-source", source("old", cluster.pin)];
      const wrong = ["--pin-source", source("wrong", "0000")];
      const next = ["--new-pin-source", source("new", "a second new long PIN")];
      const refused = await cluster.thsm("pin", "change", ...wrong, ...next);
      expect(refused.text).to.contain("2 attempts are left");
      expect(refused.code).to.equal(2);
      const changed = await cluster.thsm("pin", "change", ...old, ...next);
      expect(changed.text).to.contain("the PIN was changed");
      expect(changed.code).to.equal(0);
      expect((await logIn(cluster.pin)).text).to.contain("CKR_PIN_INCORRECT");
      expect((await logIn("a second new long PIN")).code).to.equal(0);
      const code = ["--recovery-source", source("code", "not the code")];
      const recovered = await cluster.thsm("pin", "unlock", ...code, ...next);
      expect(recovered.code, recovered.text).to.equal(2);
      expect(recovered.text).to.contain("recovery passphrase");
      cluster.env["THSM_PIN"] = "a second new long PIN";
      writeFileSync(join(cluster.dir, "client/pin"), "a second new long PIN\n");
    });
  });

  needs(root).it(
    "an unlisted user is rejected at once, although the socket's mode admits everyone",
    async () => {
      for (const directory of [cluster.root, cluster.dir]) chmodSync(directory, 0o755);
      chmodSync(join(cluster.dir, "pkcs11d.sock"), 0o666);
      // The build may lie below a directory that others cannot enter.
      const module = cluster.path("module.so");
      cpSync(cluster.module, module);
      const conf = cluster.path("pkcs11.conf");
      cpSync(cluster.env["THSM_PKCS11_CONF"] ?? "", conf);
      await appendFile(conf, "timeout = 100\n");
      for (const file of [module, conf]) chmodSync(file, 0o644);
      const nobody = ["--reuid", "65534", "--regid", "65534", "--clear-groups"];
      const tool = ["pkcs11-tool", "--module", module, "--login", "--pin", cluster.pin, "-O"];
      const env = { ...cluster.env, THSM_PKCS11_CONF: conf, THSM_PKCS11_DEBUG: "1" };
      // Ended before the module's own patience is.
      const options = { env, timeoutMs: 60_000 };
      const { code, text } = await run("setpriv", [...nobody, ...tool], options);
      expect(code, text).to.equal(1);
      expect(text)
        .to.contain("refuses the user of this process")
        .and.to.contain("CKR_DEVICE_ERROR");
      expect(await cluster.log("pkcs11d")).to.match(
        /uid 65534 \(process \d+\) is not listed under peers/,
      );
      expect((await logIn(cluster.pin)).code).to.equal(0);
    },
  );

  for (const [who, file, parameters] of [
    ["a client", "client/identity.json", [thsmProgram, "sign", "--key", "k", "document"]],
    ["a node", "nodes/n1/identity.json", [nodeProgram, "--config", "nodes/n1/node.toml"]],
    ["the daemon", "client/login.nk", [daemonProgram, "--config", "client/pkcs11d.toml"]],
  ] as const) {
    it(`${who} whose key file others can read does not start, and reports which file and what to run`, async () => {
      const path = join(cluster.dir, file);
      const absolute = parameters.map((one) =>
        one.endsWith(".toml") ? join(cluster.dir, one) : one === "document" ? document : one,
      );
      // Where it would start it is not in the way of the one that runs.
      if (who === "the daemon") await cluster.processes.stop("pkcs11d");
      chmodSync(path, 0o644);
      const { code, text } = await run(process.execPath, absolute, { env: cluster.env });
      chmodSync(path, 0o600);
      await cluster.startDaemon();
      expect(code, text).to.equal(2);
      expect(text).to.contain(`${path} has mode 644`).and.to.contain(`run: chmod 600 ${path}`);
      expect(text).to.contain("ERR_UNTRUSTED_FILE");
    });
  }

  describe("with a clock that is ten minutes off", () => {
    /** What makes a program believe that it is another time; its timers run as they should. */
    async function clock(offset: string): Promise<NodeJS.ProcessEnv> {
      const parameters = ["-m", "--exclude-monotonic", "-f", offset, "env"];
      const { text } = await succeed("faketime", parameters);
      const names = ["LD_PRELOAD", "FAKETIME", "FAKETIME_DONT_FAKE_MONOTONIC"];
      const found = names.map((name) => [name, new RegExp(`^${name}=(.*)$`, "m").exec(text)?.[1]]);
      return Object.fromEntries(found) as NodeJS.ProcessEnv;
    }

    for (const [offset, told] of [
      ["+10m", /is (59\d|60\d) s behind this host's/],
      ["-10m", /is (59\d|60\d) s ahead of this host's/],
    ] as const) {
      it(`a client whose clock is wrong by ${offset} gets nothing signed, and is told whose clock is wrong`, async () => {
        const { code, text } = await sign(await clock(offset));
        expect(code, text).to.equal(2);
        expect(text).to.contain("the client's clock is wrong").and.to.contain("ERR_EXPIRED");
        expect(text).to.match(told);
      });
    }

    it("a node whose clock is wrong refuses, signing continues, and the error and the status name it", async () => {
      const served = async (): Promise<number> =>
        (await cluster.log("n1")).split('"serving"').length;
      const before = await served();
      await cluster.kill("n1");
      const config = join(cluster.dir, "nodes/n1/node.toml");
      const env = { ...cluster.env, ...(await clock("+10m")) };
      const command = { command: process.execPath, args: [nodeProgram, "--config", config], env };
      await cluster.processes.start({ name: "n1", ...command });
      await until("n1 serves", async () => (await served()) > before);
      const others = await sign();
      expect(others.code, others.text).to.equal(0);
      // Without it there is no quorum.
      await cluster.kill("n3");
      // This call can only end at its deadline, which is 25 seconds by default.
      const impatient = join(cluster.dir, "client/impatient.toml");
      writeFileSync(
        impatient,
        `${readFileSync(cluster.env["THSM_CONFIG"] ?? "", "utf8")}timeoutMs = 8000\n`,
      );
      const [{ code, text }, status] = await Promise.all([
        sign({ THSM_CONFIG: impatient }),
        cluster.thsm("status"),
      ]);
      expect(status.text).to.match(/the clock of n1 is (59\d|60\d) s ahead of this host's/);
      expect(code, text).to.equal(2);
      expect(text).to.match(/n1 reports: .*this node's clock is wrong.*ERR_QUORUM_NOT_REACHED/);
      expect(text).to.match(/the clock of n1 is (59\d|60\d) s ahead of this host's/);
      await cluster.kill("n1");
      await cluster.up();
      const again = await sign();
      expect(again.code, again.text).to.equal(0);
    });
  });
});
