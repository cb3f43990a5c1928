/** @module Knot DNS signs a zone through the module while parts of the cluster die. */
import { expect } from "chai";
import { TestCluster } from "../../support/dev-cluster.js";
import { Knot } from "../../support/knot.js";
import type { FrameProxy } from "../../support/frame-proxy.js";
import { fixture, procedure } from "../../support/steps.js";
import { until } from "../../support/until.js";
import { startServing } from "../../support/new-nodes.js";
import { smallZone } from "../../support/small-zone.js";
import { proxyDaemon, startKnot } from "../../support/watched-module.js";

/** About 100 signatures. */
const delegations = 40;
/** In seconds: no call gives up while a busy machine restarts a process. */
const patient = { THSM_PKCS11_TIMEOUT: "120" };

describe("Knot with the module", function () {
  this.timeout(600_000);
  let cluster: TestCluster;
  let knot: Knot;
  let proxy: FrameProxy;
  let throughProxy: NodeJS.ProcessEnv;

  before(async () => {
    cluster = await TestCluster.start();
    knot = await Knot.create(cluster, { ...smallZone(delegations), kskSize: 2048 });
    ({ proxy, env: throughProxy } = await proxyDaemon(cluster));
  });
  after(async () => {
    await cluster.close();
    proxy.close();
  });

  /** The first load generates the keys that all tests use. Returns the number of signatures. */
  const firstLoad = fixture(async () => {
    await cluster.processes.stop("pkcs11d");
    const moduleLog = startKnot(cluster, knot, patient);
    await until("the module misses the daemon", () =>
      moduleLog().includes("cannot connect to the daemon's socket"),
    );
    expect(knot.isRunning).to.equal(true);
    await cluster.startDaemon();
    return await knot.finishSigning();
  });

  /** Starts whatever an earlier test killed, and then a new knotd behind the proxy. */
  async function restart(env: NodeJS.ProcessEnv): Promise<() => string> {
    await firstLoad();
    await mend();
    await knot.stop();
    const moduleLog = startKnot(cluster, knot, { ...throughProxy, ...env });
    await knot.waitFor(/DNSSEC, next signing/);
    await knot.validate();
    return moduleLog;
  }

  async function mend(): Promise<void> {
    const { processes } = cluster;
    const pids = await Promise.all((await processes.known()).map((name) => processes.find(name)));
    if (pids.includes(undefined)) await cluster.up();
  }

  it("loads and signs its zone if the daemon starts after knotd", async () => {
    expect(await firstLoad()).to.be.greaterThan(delegations);
    const keys = await cluster.thsmJson<{ modulusBits: number }[]>("key", "list");
    expect(keys.map(({ modulusBits }) => modulusBits)).to.have.members([1024, 2048]);
  });

  describe("continues signing, and every signature is valid, after kill -9 of", () => {
    let moduleLog: () => string;
    before(async () => {
      moduleLog = await restart(patient);
    });
    beforeEach(mend);

    /**
     * Kills the next process at every tenth request for a signature, before the proxy forwards that request. Signing
     * therefore cannot have finished. `restore` is what the operator's service manager does.
     */
    async function sign(names: readonly string[], restore?: () => Promise<void>): Promise<void> {
      const pids = await Promise.all(names.map((name) => cluster.pidOf(name)));
      const earlier = moduleLog().length;
      let requests = 0;
      let loggedAtLastKill = "";
      proxy.hooks = {
        onRequest: (op) => {
          const pid = op === "sign" && ++requests % 10 === 0 ? pids.shift() : undefined;
          if (pid === undefined) return;
          process.kill(pid, "SIGKILL");
          loggedAtLastKill = knot.logged;
        },
      };
      await knot.beginSigning();
      await until("all are killed", () => pids.length === 0);
      // This waits until each process is gone.
      for (const name of names) await cluster.kill(name);
      expect(loggedAtLastKill).to.not.match(/successfully signed/);
      if (names.includes("pkcs11d")) {
        await until("the module waits", () => moduleLog().includes("calls wait up to", earlier));
      }
      await restore?.();
      expect(await knot.finishSigning()).to.be.greaterThan(delegations);
    }

    it("the daemon", () => sign(["pkcs11d"], () => cluster.startDaemon()));

    it("nats-server", () => sign(["nats"], () => cluster.up()));

    it("two nodes, one after the other", () => sign(["n2", "n4"]));
  });

  describe("with three of five nodes dead", () => {
    const step = procedure();

    step("logs the failure, keeps running, and resumes when a node returns", async () => {
      // The operator's choice: how long an application waits for a signature.
      await restart({ THSM_PKCS11_TIMEOUT: "5" });
      for (const name of ["n1", "n3", "n5"]) await cluster.kill(name);
      await knot.beginSigning();
      await knot.waitFor(/error: .*sign/i);
      expect(knot.isRunning).to.equal(true);
      expect((await knot.ctl("status")).code).to.equal(0);
      await until("the daemon logs why", async () =>
        /needs 3 of 5 nodes[^"]*\(ERR_QUORUM_NOT_REACHED\)/.test(await cluster.log("pkcs11d")),
      );
      await startServing(cluster, "n3");
      // Knot tries again by itself. The served zone is still signed, so it may find nothing to do, even before n3 is back.
      await knot.waitFor(
        /error: [^]*DNSSEC, (successfully signed|zone is up-to-date)[^]*next signing/,
      );
      await knot.beginSigning();
      expect(await knot.finishSigning()).to.be.greaterThan(delegations);
    });

    step("can be stopped in the middle of the outage", async () => {
      await cluster.kill("n3");
      const requests = (): number => proxy.requests.get("sign") ?? 0;
      const earlier = requests();
      await knot.beginSigning();
      await until("knotd waits for a signature", () => requests() > earlier);
      await knot.ctl("stop");
      await until("knotd has ended", () => !knot.isRunning);
    });
  });
});
