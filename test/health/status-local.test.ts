/** @module What `thsm status` finds on a name server although the cluster works. */
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { chmod, chown, mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { createServer, type Server } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { HsmError } from "../../src/base/errors.js";
import { checkOwnKnot } from "./own-knot.js";
import { readOpenDnssec } from "../../src/health/host/token/applications.js";
import { DoctorRun } from "../../src/health/host/doctor-run.js";
import { userWith } from "../../src/base/process/users.js";
import { commonOffsetMs } from "../../src/client/clocks.js";
import { createWholeCluster } from "../support/cluster-files.js";
import { root as asRoot, skipWithout } from "../support/needs.js";
import { checkOwnHost } from "../../src/health/host-status.js";
import { findingsIn } from "../../src/health/cluster/machines.js";
import { faultOf } from "../../src/health/faults.js";
import { examine } from "../../src/health/host/examine.js";

const welcome = Buffer.concat([
  Buffer.from([0, 0, 0, 15]),
  Buffer.from("thsm-p11"),
  Buffer.from([0, 2, 0, 0, 0, 0, 0]),
]);

describe("thsm status on a name server", function () {
  this.timeout(60_000);
  const moduleConfig = process.env["THSM_PKCS11_CONF"];
  let root = "";
  let daemon: Server;
  let answer = welcome;
  const at = (path: string): string => join(root, path);
  const put = (path: string, text: string): Promise<void> =>
    writeFile(at(path), text, { mode: 0o600 });

  function setSocketMode(mode: string): Promise<void> {
    const text = `version = 1\nclient = "client.toml"\nsocket = "${at("socket")}"\nsocketMode = "${mode}"\n`;
    return put("client/pkcs11d.toml", text);
  }

  async function codes(file = "client/client.toml"): Promise<string[]> {
    return [...new Set((await checkOwnHost(at(file))).flatMap(findingsIn).map(({ code }) => code))];
  }

  before(async () => {
    root = await mkdtemp(join(tmpdir(), "thsm-local-"));
    await createWholeCluster({
      dir: root,
      folderOf: (part) => (part.role === "node" || part.role === "server" ? part.name : part.role),
      name: "zones",
      parties: 2,
      threshold: 2,
      token: "dns",
      hosts: ["127.0.0.1"],
      port: 4222,
      natsDir: at("nats"),
      natsStoreDir: at("nats/store"),
      dataDir: "data",
      memberDir: ({ role }) => at(role),
      socket: at("socket"),
      pinAttemptsFile: at("state/attempts"),
      tls: false,
    });
  });
  beforeEach(async () => {
    answer = welcome;
    daemon = createServer((socket) => socket.on("error", () => undefined).end(answer));
    await once(daemon.listen(at("socket")), "listening");
    await chmod(at("socket"), 0o660);
    await setSocketMode("0660");
    await chmod(at("client"), 0o755);
    await mkdir(at("state"), 0o700);
    await put("client/pkcs11.conf", `socket = ${at("socket")}\ntoken = dns\n`);
    await chmod(at("client/pkcs11.conf"), 0o644);
    process.env["THSM_PKCS11_CONF"] = at("client/pkcs11.conf");
  });
  afterEach(async () => {
    if (moduleConfig === undefined) delete process.env["THSM_PKCS11_CONF"];
    else process.env["THSM_PKCS11_CONF"] = moduleConfig;
    daemon.close();
    await rm(at("state"), { recursive: true, force: true });
  });
  after(() => rm(root, { recursive: true }));

  it("reports the host as unchecked if its checks fail to run, but not if the user can read no configuration", async () => {
    const after = async (failure: Error): Promise<string[]> => {
      const own = await checkOwnHost(at("client/client.toml"), true, () => Promise.reject(failure));
      return own.flatMap(findingsIn).map(({ code }) => code);
    };
    expect(await after(new Error("EMFILE"))).to.deep.equal(["unchecked"]);
    expect(await after(new HsmError("ERR_INVALID_ARGUMENT", "none"))).to.deep.equal([]);
  });

  it("keeps a finding of the accounting for KSKs on a host that has not joined", async () => {
    const own = await checkOwnHost(at("client/client.toml"), true, async (...settings) => {
      const run = await examine(...settings);
      run.report("KSK_FINDING", "the accounting for KSKs has open findings", "thsm audit ksk");
      return run;
    });
    expect(own.flatMap(findingsIn).map((one) => faultOf(one).urgency)).to.deep.equal(["page"]);
    expect(own.flatMap(findingsIn).map(({ code }) => code)).to.deep.equal(["ksk-finding"]);
  });

  it("has no finding when all is well, without a daemon, or for an operator", async () => {
    expect(await codes()).to.deep.equal([]);
    answer = Buffer.alloc(0);
    expect(await codes("operator/operator.toml")).to.deep.equal([]);
    daemon.close();
    expect(await codes()).to.deep.equal([]);
  });

  it("warns of a daemon that does not answer", async () => {
    answer = Buffer.alloc(0);
    expect(await codes()).to.deep.equal(["daemon-away"]);
  });

  it("warns of a wrong and of a locked PIN", async () => {
    await put("state/attempts", '{"version":1,"wrong":1}');
    expect(await codes()).to.deep.equal(["pin-wrong"]);
    await put("state/attempts", '{"version":1,"wrong":1000}');
    expect(await codes()).to.deep.equal(["pin-locked"]);
  });

  it("warns when PIN attempts cannot be counted", async () => {
    await put("state/attempts", "damaged");
    expect(await codes()).to.deep.equal(["login-impossible"]);
    await rm(at("state"), { recursive: true });
    expect(await codes()).to.deep.equal(["login-impossible"]);
  });

  it("warns root of a directory in which the daemon cannot count PIN attempts", async function () {
    skipWithout(this, asRoot);
    const nobody = userWith(65_534, 65_534);
    await Promise.all([chmod(root, 0o755), chmod(at("state"), 0o755)]);
    execFileSync("chown", ["-R", "65534", at("client")]);
    try {
      expect(await codes()).to.include("login-impossible");
      await chown(at("state"), nobody.uid, nobody.gid);
      expect(await codes()).not.to.include("login-impossible");
    } finally {
      execFileSync("chown", ["-R", "0", at("client")]);
    }
  });

  it("does not mistake SoftHSM for our module", async () => {
    const [soft, ours] = ["/absent/libsofthsm2.so", "/absent/libthsm-pkcs11.so"];
    const run = new DoctorRun();
    async function modulesOf(...modules: string[]): Promise<unknown[]> {
      const stores = modules.map(
        (module, id) =>
          `  - id: s${id}\n    backend: pkcs11\n    config: "pkcs11:token=dns;pin-source=/etc/thsm/pin ${module}"\n`,
      );
      await put("two-knot.conf", `keystore:\n${stores.join("")}`);
      const { applications } = await checkOwnKnot(run, at("two-knot.conf"));
      return applications.map((one) => one.module);
    }
    expect(await modulesOf(soft)).to.deep.equal([]);
    expect(await modulesOf(soft, ours)).to.deep.equal([ours]);
    expect(run.findings[0]?.command).to.match(/ conf-check && systemctl restart knot$/);
    await put("conf.xml", `<Repository name="a"><Module>${soft}</Module></Repository>`);
    expect((await readOpenDnssec(at("conf.xml"))).applications).to.deep.equal([]);
  });

  it("warns of a pkcs11.conf that is wrong, or closed to the socket's users", async () => {
    await chmod(at("client/pkcs11.conf"), 0o600);
    expect(await codes()).to.deep.equal(["module-config"]);
    await chmod(at("socket"), 0o600);
    await setSocketMode("0600");
    expect(await codes()).to.deep.equal([]);
    for (const text of [
      `socket = ${at("other")}\ntoken = dns\n`,
      `socket = ${at("socket")}\ntoken = dnz\n`,
      "nonsense\n",
    ]) {
      await put("client/pkcs11.conf", text);
      expect(await codes(), text).to.deep.equal(["module-config"]);
    }
  });

  it("warns if the daemon's socket has another mode than the configured one", async () => {
    await setSocketMode("0600");
    expect(await codes()).to.deep.equal(["socket-closed"]);
  });

  it("warns of a wrong token, module or PIN file in knot.conf", async () => {
    async function faults(token: string, module: string): Promise<string> {
      const config = `pkcs11:token=${token};pin-source=${at("absent.pin")} ${module}`;
      await put(
        "wrong-knot.conf",
        `server:\nkeystore:\n  - id: a\n    backend: pkcs11\n    config: "${config}"\n`,
      );
      const files = ["client/client.toml", "client/pkcs11d.toml", "wrong-knot.conf"];
      const { warnings } = await examine(files.map(at), {}, "status");
      return warnings
        .flatMap(({ warning, text }) => (warning === "knot-fault" ? text : []))
        .join("\n");
    }
    expect(await faults("dnssec", at("libthsm-pkcs11.so")))
      .to.include("asks for the token dnssec")
      .and.include("libthsm-pkcs11.so does not exist")
      .and.include("absent.pin does not exist");
    expect(await faults("other", "/absent/libsofthsm2.so")).to.equal("");
  });
});

describe("the clock of the host that runs thsm status", () => {
  it("is reported as wrong only if several nodes agree that it is wrong", () => {
    const cases = [[600_000, 600_100], [600_000], [600_000, 0], [600_000, -600_000], [10, 20]];
    const offsets = cases.map((all) => commonOffsetMs(all.map((clockMs) => ({ clockMs }))));
    expect(offsets).to.deep.equal([600_000, undefined, undefined, undefined, undefined]);
  });
});
