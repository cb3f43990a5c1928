/** @module `thsm-pkcs11d --check` finds what would stop the daemon, and says what it is. */
import { expect } from "chai";
import {
  appendFileSync,
  chmodSync,
  cpSync,
  mkdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { createIdentityFile } from "../../src/identity/identity-file.js";
import type { CheckResult } from "../../src/pkcs11-bridge/check.js";
import { startCluster, type TestCluster } from "../support/cluster.js";
import { run } from "../support/run.js";

const root = fileURLToPath(new URL("../../../", import.meta.url));
const daemon = fileURLToPath(new URL("../../programs/thsm-pkcs11d.js", import.meta.url));

describe("thsm-pkcs11d --check, the daemon's check of its configuration,", function () {
  this.timeout(120_000);
  let cluster: TestCluster;
  let config: string;

  before(async () => {
    cluster = await startCluster();
    const { text } = await createIdentityFile(join(cluster.dir, "alice.json"), "alice", "1234");
    const members = join(cluster.dir, "cluster.toml");
    const old = cluster.key("alice").publicKey.text;
    writeFileSync(members, readFileSync(members, "utf8").replace(old, text));
  });
  after(() => cluster.stop());
  beforeEach(async () => {
    await cluster.clientConfig("alice");
    mkdirSync(join(cluster.dir, "run"), { recursive: true, mode: 0o700 });
    config = join(cluster.dir, "pkcs11d.toml");
    writeDaemonConfig("alice.toml");
  });

  function writeDaemonConfig(client: string, directory = "run"): void {
    const socket = join(cluster.dir, directory, "socket");
    writeFileSync(config, `version = 1\nclient = "${client}"\nsocket = "${socket}"\n`);
  }

  async function check(): Promise<{ code: number; findings: CheckResult[] }> {
    const all = [daemon, "--config", config, "--check", "--json"];
    const { code, stdout } = await run(process.execPath, all);
    return { code, findings: JSON.parse(stdout.toString("utf8")) as CheckResult[] };
  }

  /** What is wrong, after how much that is good. */
  async function expectBad(good: number, what: CheckResult["what"], text: RegExp): Promise<void> {
    const { code, findings } = await check();
    const bad = findings.filter(({ isGood }) => !isGood);
    expect(bad).to.have.length(1);
    expect(bad[0]?.what).to.equal(what);
    expect(bad[0]?.text).to.match(text);
    expect(findings).to.have.length(good + 1);
    expect(code).to.equal(2);
  }

  it("passes a working configuration", async () => {
    const { code, findings } = await check();
    expect(findings.map(({ what, isGood }) => [what, isGood])).to.deep.equal(
      ["configuration", "socket", "client", "login", "cluster", "keys"].map((what) => [what, true]),
    );
    expect(findings.at(-1)?.text).to.contain("thsm key generate --token zones");
    expect(code).to.equal(0);
  });

  it("prints the same result as text as it does as JSON", async () => {
    const { text } = await run(process.execPath, [daemon, "--config", config, "--check"]);
    expect(text).to.match(/^good {2}configuration .*\n(good .*\n){5}$/);
  });

  it("reports an unknown setting", async () => {
    writeFileSync(config, 'version = 1\nsokcet = "/run/thsm/pkcs11d.sock"\n');
    await expectBad(0, "configuration", /pkcs11d\.toml: .*sokcet/);
  });

  it("explains how to get a configuration if there is none", async () => {
    rmSync(config);
    await expectBad(0, "configuration", /pkcs11d\.toml: the file does not exist\. .*thsm join/);
  });

  it("reports that nobody could log in if the daemon cannot count wrong PINs", async () => {
    const path = join(cluster.dir, "alice.toml");
    appendFileSync(path, '\npinAttemptsFile = "state/pin.attempts"\n');
    await expectBad(5, "login", /login is impossible.*install -d -m 700 -o \d+ \S+state/);
    // Nobody may write there, root neither.
    writeFileSync(path, readFileSync(path, "utf8").replace("state/", "/sys/"));
    await expectBad(5, "login", /login is impossible.*pinAttemptsFile in client\.toml/);
  });

  it("reports that nobody could log in if the client's identity has no PIN", async () => {
    await cluster.clientConfig("bob");
    writeDaemonConfig("bob.toml");
    await expectBad(5, "login", /bob\.json is not protected by a PIN/);
  });

  it("reports a socket directory that is missing or world-writable", async () => {
    writeDaemonConfig("alice.toml", "gone");
    await expectBad(5, "socket", /create it, or enable thsm-pkcs11d\.socket/);
    writeDaemonConfig("alice.toml");
    chmodSync(join(cluster.dir, "run"), 0o777);
    await expectBad(5, "socket", /is world-writable/);
    chmodSync(join(cluster.dir, "run"), 0o700);
  });

  it("reports that peer credentials are unavailable, which also keeps the daemon from starting", async () => {
    // An installation whose addon was not built.
    const broken = join(cluster.dir, "broken");
    const filter = (file: string): boolean => !file.endsWith(".node");
    cpSync(join(root, "dist/programs"), join(broken, "dist/programs"), { recursive: true, filter });
    cpSync(join(root, "package.json"), join(broken, "package.json"));
    const program = join(broken, "dist/programs/thsm-pkcs11d.js");
    const start = (...more: string[]): ReturnType<typeof run> =>
      run(process.execPath, [program, "--config", config, ...more]);
    const checked = await start("--check");
    expect(checked.code, checked.text).to.equal(2);
    expect(checked.text).to.match(/^BAD +socket +cannot load the native addon that identifies/m);
    const started = await start();
    expect(started.code, started.text).to.equal(2);
    expect(started.text).to.contain("npm run build").and.to.contain('peers = "modes"');
    appendFileSync(config, 'peers = "modes"\n');
    const trusting = await start("--check");
    expect(trusting.code, trusting.text).to.equal(0);
  });

  it("reports a module configuration with which applications would find no token, or reach another daemon", async () => {
    const file = join(cluster.dir, "pkcs11.conf");
    const socket = join(cluster.dir, "run/socket");
    process.env["THSM_PKCS11_CONF"] = file;
    try {
      writeFileSync(file, `socket = "${socket}\ntoken = zones\n`);
      await expectBad(6, "module", /no token: \S+pkcs11\.conf line 1: the quotes .* do not match/);
      writeFileSync(file, "socket = /other\ntoken = zones\n");
      await expectBad(6, "module", /socket = \/other, but the daemon listens on/);
      writeFileSync(file, `socket = ${socket}\ntoken = zones\ntoken = zone\n`);
      await expectBad(6, "module", /token = zone, but this client's tokens are zones/);
      writeFileSync(file, `\ufeffSocket = '${socket}' # ours\r\nToken = "zones"\r\n`);
      expect((await check()).findings[4]).to.include({ what: "module", isGood: true });
    } finally {
      delete process.env["THSM_PKCS11_CONF"];
    }
  });

  it("reports an allowed peer that is not a known user", async () => {
    appendFileSync(config, 'peers = ["is-no-user"]\n');
    await expectBad(5, "socket", /there is no user "is-no-user"/);
  });

  it("reports a secret file that other users can read", async () => {
    chmodSync(join(cluster.dir, "alice.json"), 0o644);
    await expectBad(2, "client", /alice\.json.*ERR_UNTRUSTED_FILE/);
    chmodSync(join(cluster.dir, "alice.json"), 0o600);
  });

  it("reports an identity file that belongs to another member", async () => {
    await cluster.clientConfig("eve");
    const eve = join(cluster.dir, "eve.toml");
    const text = `version = 1\nname = "alice"\ncluster = "cluster.toml"\nidentityFile = "eve.json"\nloginFile = "alice.nk"\n`;
    writeFileSync(eve, text);
    writeDaemonConfig("eve.toml");
    await expectBad(2, "client", /eve\.json is not the identity/);
  });

  it("reports a rejected NATS login, and an unreachable server", async () => {
    const path = join(cluster.dir, "alice.toml");
    const head = `version = 1\nname = "alice"\nidentityFile = "alice.json"`;
    writeFileSync(path, `${head}\ncluster = "cluster.toml"\nloginFile = "stranger.nk"\n`);
    const seed = "SUAMK2FG4MI6UE3ACF3FK3OIQBCEIEZV7NSWFFEW63UXMRLFM2XLAXK4GY";
    writeFileSync(join(cluster.dir, "stranger.nk"), seed, { mode: 0o600 });
    await expectBad(4, "cluster", /Authorization Violation/i);
    await cluster.clientConfig("alice");
    await cluster.server.stop();
    await expectBad(4, "cluster", /NATS does not answer at nats:.*ERR_BROKER_UNREACHABLE/);
    await cluster.server.restart();
  });
});
