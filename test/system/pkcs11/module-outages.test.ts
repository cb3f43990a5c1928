/** @module The PKCS#11 module while its daemon dies, hangs or is out of reach. The daemon is real, the HSM behind it a fake. */
import { expect } from "chai";
import { once } from "node:events";
import { chmodSync, statSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";
import { Bench, buildModule, finished, modulePath, pin } from "../../pkcs11-bridge/harness.js";
import { isSlow } from "../../support/slow.js";

describe("the PKCS#11 module without its daemon", function () {
  this.timeout(isSlow ? 600_000 : 180_000);
  let bench: Bench;

  before(buildModule);
  beforeEach(() => {
    bench = new Bench();
  });
  afterEach(() => bench.close());

  it("continues after the daemon was killed in the middle of signing, and leaks nothing", async () => {
    // A loaded machine takes long to start the next daemon, and its kills come between many signatures.
    bench.environment["THSM_PKCS11_TIMEOUT"] = "60";
    await bench.startDaemon({ signDelayMs: 3 });
    const kills = isSlow ? 100 : 3;
    bench.programTimeoutMs = 60_000 + kills * 2400;
    const child = bench.spawnScenario("endurance", String(kills * 1200));
    const outcome = finished(child);
    await once(child.stdout ?? child, "data");
    for (let i = 0; i < kills; i++) {
      await delay(200);
      await bench.stopDaemon(i % 2 === 0 ? "SIGKILL" : "SIGTERM");
      await delay(100);
      await bench.startDaemon({ signDelayMs: 3 });
    }
    const { code, stderr } = await outcome;
    expect(code, stderr).to.equal(0);
    expect(stderr).to.contain("the daemon answers again");
  });

  it("waits for the daemon only once per outage, not in every call, and signs as soon as the outage is over", async () => {
    bench.environment["THSM_PKCS11_TIMEOUT"] = "5";
    await bench.startDaemon();
    const outages = isSlow ? 5 : 1;
    const child = bench.spawnScenario("outage", String(outages));
    const outcome = finished(child);
    for (let round = 0; round < outages; round++) {
      await once(child.stdout ?? child, "data");
      const startedAt = Date.now();
      await bench.stopDaemon();
      child.stdin?.write("\n");
      // A thousand calls of five seconds each would be ended with their program.
      await Promise.race([once(child.stdout ?? child, "data"), outcome]);
      expect(Date.now() - startedAt, "the first one waits").to.be.at.least(5000);
      // It listens before it has found its cluster: that is no reason to fail as before.
      await bench.startDaemon({ connectDelayMs: 1200 });
      child.stdin?.write("\n");
    }
    const { code, stderr } = await outcome;
    expect(code, stderr).to.equal(0);
    expect(stderr.match(/fail immediately until the daemon answers/g), stderr).to.have.length(
      outages,
    );
  });

  it("finds the keys that it generated, although the daemon has restarted and cannot reach the cluster", async () => {
    await bench.startDaemon();
    const child = bench.spawnScenario("new-keys");
    const outcome = finished(child);
    for (let keys = 0; keys < 2; keys++) {
      await once(child.stdout ?? child, "data");
      await bench.stopDaemon();
      await bench.startDaemon({ connectDelayMs: 1200 });
      child.stdin?.write("\n");
    }
    const { code, stderr } = await outcome;
    expect(code, stderr).to.equal(0);
  });

  it("keeps retrying one call, however often the daemon crashes during it", async () => {
    const { traceFile } = bench;
    const deaths = isSlow ? 20 : 4;
    bench.programTimeoutMs = deaths * 20_000;
    await bench.startDaemon({ traceFile, keygenDelayMs: 600_000 });
    const making = bench.pkcs11Tool("--keypairgen", "--key-type", "rsa:1024", "--id", "07");
    for (let begun = 1; begun <= deaths; begun++) {
      await bench.begun("key", begun);
      await bench.stopDaemon();
      await bench.startDaemon({ traceFile, keygenDelayMs: begun < deaths ? 600_000 : 0 });
    }
    const { code, stderr } = await making;
    expect(code, stderr).to.equal(0);
    const { stdout } = await bench.pkcs11Tool("--list-objects", "--type", "privkey");
    expect(stdout.match(/Private Key Object/g)).to.have.length(1);
  });

  it("times out if the daemon is running but does not answer", async () => {
    bench.environment["THSM_PKCS11_TIMEOUT"] = "2";
    await bench.startDaemon();
    bench.pauseDaemon();
    const startedAt = Date.now();
    const { code, stderr } = await bench.scenario("asan", "hostile");
    bench.resumeDaemon();
    expect(code, stderr).to.equal(0);
    expect(Date.now() - startedAt).to.be.at.least(3500);
  });

  it("fails long before its timeout if it lacks permission for the daemon's socket, and prints that reason", async () => {
    bench.environment["THSM_PKCS11_TIMEOUT"] = "3600";
    await bench.startDaemon();
    // Root gets through before the daemon has set the mode.
    while ((statSync(bench.socket).mode & 0o777) === 0) await delay(10);
    chmodSync(bench.socket, 0);
    // Root may connect to anything, unless it is root in name only.
    const nobody = process.getuid?.() === 0 ? ["setpriv", "--bounding-set=-all"] : ["env"];
    const [program, ...parameters] = [...nobody, "pkcs11-tool", "--module", modulePath];
    const startedAt = Date.now();
    const { code, stderr } = await bench.run(program, [
      ...parameters,
      "--login",
      "--pin",
      pin,
      "-O",
    ]);
    expect(code, stderr).to.equal(1);
    expect(stderr).to.contain("may not connect to the daemon's socket");
    expect(Date.now() - startedAt).to.be.at.least(5000);
  });
});
