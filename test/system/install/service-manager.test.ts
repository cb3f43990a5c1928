/** @module The daemon under systemd: a socket that it did not make, and units that load. */
import { expect } from "chai";
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { copyFileSync, existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { DaemonProbe } from "../../../src/health/host/token/daemon-probe.js";
import { inheritedSocket } from "../../../src/pkcs11-bridge/service-manager.js";
import { run } from "../../support/run.js";
import { RawModule } from "../../pkcs11-bridge/raw-module.js";
import { testProgram } from "../../support/test-programs.js";

const fakeDaemon = testProgram("fake-daemon");
const units = fileURLToPath(new URL("../../../../packaging/systemd", import.meta.url));

describe("the daemon under systemd", function () {
  this.timeout(60_000);
  let directory: string;
  const children: ChildProcess[] = [];

  before(() => {
    directory = mkdtempSync(join(tmpdir(), "thsm-sd-"));
  });
  after(() => {
    for (const child of children) child.kill("SIGKILL");
    rmSync(directory, { recursive: true, force: true });
  });

  /** Listens on `path`, and starts the daemon at the first connection. */
  async function activate(path: string, configured: string): Promise<ChildProcess> {
    const options = JSON.stringify({ socket: configured, tokens: ["dns"], isInherited: true });
    const child = spawn("systemd-socket-activate", [
      `--listen=${path}`,
      process.execPath,
      fakeDaemon,
      options,
    ]);
    children.push(child);
    // It says so on stderr once it listens.
    await once(child.stderr, "data");
    return child;
  }

  it("accepts a passed socket only if it is meant for this process, and does not advertise it to child processes", () => {
    const environment = { LISTEN_PID: String(process.pid), LISTEN_FDS: "1", LISTEN_FDNAMES: "a" };
    expect(inheritedSocket(environment)).to.equal(3);
    expect(environment).to.deep.equal({});
    expect(inheritedSocket({ LISTEN_PID: "1", LISTEN_FDS: "1" })).to.equal(undefined);
    expect(inheritedSocket({})).to.equal(undefined);
    const two = { LISTEN_PID: String(process.pid), LISTEN_FDS: "2" };
    expect(() => inheritedSocket(two)).to.throw("one ListenStream=");
  });

  it("serves clients that connected before it started, and leaves the socket to systemd", async () => {
    const path = join(directory, "good");
    const child = await activate(path, path);
    const module = await RawModule.open(path);
    module.socket.destroy();
    const ended = once(child, "exit");
    child.kill("SIGTERM");
    expect(await ended).to.deep.equal([0, null]);
    // Who connects while the daemon restarts must find it.
    expect(existsSync(path)).to.equal(true);
  });

  it("tells each connection that systemd created the socket, so that thsm status ignores the setting socketMode", async () => {
    const path = join(directory, "probed");
    await activate(path, path);
    for (const connection of ["that starts the daemon", "to the running daemon"]) {
      using probe = await DaemonProbe.connect(path);
      expect(probe.isActivated, connection).to.equal(true);
    }
  });

  it("refuses a socket whose path differs from the configured one", async () => {
    const path = join(directory, "other");
    const child = await activate(path, join(directory, "configured"));
    const said: Buffer[] = [];
    child.stderr?.on("data", (chunk: Buffer) => said.push(chunk));
    const module = await RawModule.dial(path);
    const [code] = (await once(child, "close")) as [number];
    module.socket.destroy();
    expect(code).not.to.equal(0);
    expect(Buffer.concat(said).toString("utf8")).to.contain(`listens on ${path}, `);
  });

  it("can write the identity file, so that applications can change the PIN", () => {
    const unit = readFileSync(join(units, "thsm-pkcs11d.service"), "utf8");
    const configured = /--config (\S+)\//.exec(unit)?.[1];
    expect(unit)
      .to.match(/^ProtectSystem=strict$/m)
      .and.include(`ReadWritePaths=-${configured}\n`);
  });

  it("shares no state directory with a node, and can still write to the state directory of release 0.2.0", () => {
    const unit = readFileSync(join(units, "thsm-pkcs11d.service"), "utf8");
    expect(unit.match(/^StateDirectory=.*/gm)).to.deep.equal(["StateDirectory=thsm-pkcs11d"]);
    expect(unit).to.match(/^ReadWritePaths=-\/var\/lib\/thsm$/m);
    const node = readFileSync(join(units, "thsm-node@.service"), "utf8");
    expect(node.match(/^StateDirectory=.*/gm)).to.deep.equal(["StateDirectory=thsm"]);
  });

  it("has swap and core dumps disabled, as do nodes and containers", () => {
    const services = readdirSync(units).filter((name) => name.endsWith(".service"));
    expect(services).to.have.lengthOf(11);
    for (const name of services) {
      expect(readFileSync(join(units, name), "utf8"), name)
        .to.match(/^MemorySwapMax=0$/m)
        .and.match(/^LimitCORE=0$/m);
    }
    for (const name of ["compose.yaml", "cluster.yaml"]) {
      const compose = readFileSync(join(units, "../../compose", name), "utf8");
      expect(compose, name).to.match(
        /mem_limit: (\w+)\n(?: +#.*\n)* +memswap_limit: \1\n(?: +#.*\n)* +ulimits: \{ core: 0,/,
      );
      const [, containers = ""] = /^services:\n([^]*?)^(?:networks|volumes):/m.exec(compose) ?? [];
      const all = containers.match(/^ {2}[\w-]+:$/gm) ?? [];
      expect(all, name).to.have.length.above(8);
      // The other templates are made of the first.
      const templates = compose.match(/^x-\w+: &\w+\n {2}<<: \*(?:hardened|thsm)$/gm) ?? [];
      expect(compose.match(/^x-/gm), name).to.have.lengthOf(templates.length + 1);
      const hardened = containers.match(/^ {2}[\w-]+:\n {4}<<: \*\w+$/gm);
      expect(hardened, name).to.have.lengthOf(all.length);
    }
  });

  it("has valid units that need no privileges", async () => {
    const names = readdirSync(units);
    for (const name of names) copyFileSync(join(units, name), join(directory, name));
    // The programs of the units need to exist.
    const replace = `s|^ExecStart=/usr/|ExecStart=${process.execPath} |`;
    await run("sed", ["-i", replace, ...names.map((name) => join(directory, name))]);
    const instances = names.map((name) => join(directory, name.replace("@.", "@node.")));
    for (const template of names.filter((name) => name.includes("@")))
      copyFileSync(join(directory, template), join(directory, template.replace("@.", "@node.")));
    const verified = await run("systemd-analyze", ["verify", "--man=no", ...instances]);
    expect(verified.text).not.to.match(new RegExp(`${directory}|thsm`));
    expect(verified.code).to.equal(0);
    for (const unit of instances.filter((name) => name.endsWith(".service"))) {
      // The report runs as root, to check each service as that service's user.
      const threshold = unit.endsWith("thsm-report.service") ? 40 : 20;
      const parameters = ["security", "--offline=true", `--threshold=${threshold}`, unit];
      const { code, text } = await run("systemd-analyze", parameters);
      expect(code, text).to.equal(0);
    }
  });
});
