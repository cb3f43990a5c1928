/** @module The doctor runs as root, and must not lend root's rights to the users whose files and processes it reads. */
import { execFileSync, spawn, type ChildProcess, type SpawnOptions } from "node:child_process";
import { once } from "node:events";
import * as fs from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { expect } from "chai";
import { findUsers } from "../../src/health/host/config-users.js";
import { run as runCommand } from "../support/run.js";
import { thsmProgram } from "../support/commands.js";
import { examineKnot } from "../../src/health/host/signers.js";
import { examine, type DoctorOptions } from "../../src/health/host/examine.js";
import { asOwner, userNamed, userWith } from "../../src/base/process/users.js";
import { runProgram } from "../../src/base/process/run-program.js";
import { DoctorRun } from "../../src/health/host/doctor-run.js";
import { readLog } from "../../src/health/host/services/service-log.js";
import { need, root as asRoot, skipWithout } from "../support/needs.js";
import { statusOnHost } from "../../src/health/host-status.js";
import { faults } from "../../src/health/faults.js";
import { remedy } from "../../src/health/remedies.js";
import { wrongMode } from "../../src/identity/secret-file.js";
import { userFor } from "../../src/base/process/service-user.js";

const [nobody, other] = [65_534, 54_321];

describe("thsm doctor's advice", () => {
  it("for an unfinished redeal mentions thsm node reject, and never an approval", () => {
    const name = faults["redeal-unfinished"].remedy ?? "status";
    expect(remedy(name)).to.include("thsm node reject").and.not.include("approve");
  });

  it("never copies a command from an error message, but builds the command itself with the path quoted", async () => {
    const round = new DoctorRun();
    for (const error of [
      new Error("the server says no; run: echo chosen"),
      new Error("the server says so; run: chmod 600 /absent/file"),
      wrongMode("/absent/a;b", "has mode 644", "600"),
    ])
      await round.attempt("DAEMON", "thsm status", () => Promise.reject(error));
    expect(round.findings.map(({ command }) => command)).to.deep.equal([
      "thsm status",
      "thsm status",
      "chmod 600 '/absent/a;b'",
    ]);
  });
});

describe("thsm doctor, run on a host with untrusted users,", function () {
  this.timeout(60_000);
  let root = "";
  const children: ChildProcess[] = [];
  const at = (path: string): string => join(root, path);

  before(function () {
    skipWithout(this, asRoot);
  });
  beforeEach(() => {
    root = fs.mkdtempSync(join(tmpdir(), "thsm-trust-"));
    fs.chmodSync(root, 0o755);
    fs.mkdirSync(at("theirs"), 0o755);
    fs.chownSync(at("theirs"), nobody, nobody);
  });
  afterEach(() => {
    for (const child of children.splice(0)) child.kill("SIGKILL");
    fs.rmSync(root, { recursive: true, force: true });
  });

  function put(path: string, text: string, uid = 0, mode = 0o644): string {
    fs.mkdirSync(dirname(at(path)), { recursive: true, mode: 0o755 });
    fs.writeFileSync(at(path), text, { mode });
    fs.chownSync(at(path), uid, uid);
    return at(path);
  }

  /** A node whose cluster.toml is missing, so that it connects to nothing. */
  function putNode(folder: string, uid: number, login = "login.nk", data = "data"): string {
    for (const name of ["login.nk", "identity.json"]) put(`${folder}/${name}`, "", uid, 0o600);
    const text = `version = 1\nname = "n1"\ncluster = "cluster.toml"\nidentityFile = "identity.json"\nloginFile = "${login}"\ndataDir = "${data}"\n`;
    return put(`${folder}/node.toml`, text, uid);
  }

  function knotText(pin: string, module = "/absent/libthsm-pkcs11.so"): string {
    return `server:\n  user: root\nkeystore:\n  - id: hsm\n    backend: pkcs11\n    config: "pkcs11:token=dns;${pin} ${module}"\npolicy:\n  - id: p\n    keystore: hsm\n`;
  }

  function putModuleConfig(folder: string, uid: number): string {
    return put(`${folder}/pkcs11.conf`, `socket = ${at(`${folder}/s`)}\ntoken = dns\n`, uid);
  }

  /** A shell that waits for its input. */
  async function start(args: string[], options: SpawnOptions, shell = "sh"): Promise<number> {
    const child = spawn(shell, ["-s", "--", ...args], { cwd: "/", ...options });
    children.push(child);
    // The event "spawn" can come before /proc shows the new command line.
    child.stdin!.write("echo\n");
    await once(child.stdout!, "data");
    return child.pid ?? expect.fail("no process");
  }

  async function report(paths: string[], options: DoctorOptions = {}): Promise<string> {
    const { findings, notes, looked } = await examine(paths, options);
    const lines = findings.map(({ code, text, command }) => `${code} ${text} → ${command}`);
    return [...lines, ...notes, ...looked].join("\n");
  }

  it("starts a child process for a user without root's user id or environment", async () => {
    process.env["ROOT_SECRET"] = "hidden";
    const { out } = await asOwner(userWith(nobody, nobody), () =>
      runProgram("cat", ["/proc/self/status", "/proc/self/environ"]),
    ).finally(() => delete process.env["ROOT_SECRET"]);
    expect(out)
      .to.match(/^Uid:(\t65534){4}$/m)
      .and.match(/^CapPrm:\t0+$/m);
    expect(out).to.include("PATH=").and.not.include("ROOT_SECRET");
  });

  it("loads no library that another user can replace", async () => {
    const [ours, theirs] = [put("thsm.so", "text"), put("theirs/thsm.so", "text", nobody)];
    const module = putModuleConfig(".", 0);
    const xml = `<Repository name="a"><Module>${put("theirs/libthsm-pkcs11.so", "", nobody)}</Module></Repository>`;
    const files = [
      put("theirs/knot.conf", knotText("pin-value=1", theirs), nobody),
      put("theirs/conf.xml", xml, nobody),
      put("knot.conf", knotText("pin-value=1", theirs)),
    ];
    for (const file of files) {
      const text = await report([file, module]);
      expect(text)
        .to.include("did not load")
        .and.not.match(/can load \S+\/thsm\.so/);
    }
    const wished = await report([at("knot.conf"), module], { module: theirs });
    expect(wished).not.to.include("did not load");
    const roots = await report([put("knot.conf", knotText("pin-value=1", ours)), module]);
    expect(roots).to.include(`MODULE applications cannot load ${ours}`);
  });

  it("runs Knot's tools as knotd's user, even if that user's file, included by knot.conf, sets the user to root", async function () {
    const knot = userNamed("knot");
    skipWithout(this, need(knot !== undefined, "the user knot"));
    const { uid, gid } = knot!;
    const conf = put("knot.conf", `include: ${put("part", "server:\n  user: root\n", uid)}\n`);
    await start(["--config", conf], { argv0: "knotd", uid, gid });
    const found = await examineKnot(
      new DoctorRun(),
      [conf],
      { saved: new Map(), settings: {} },
      {},
    );
    expect(found?.user.uid).to.equal(uid);
  });

  it("finds a Knot that runs as the user whom root's configuration names, and ignores one that is still root", async function () {
    skipWithout(this, need(userNamed("knot") !== undefined, "the user knot"));
    const installedKnot = put("knot.conf", "server:\n  user: nobody\n");
    fs.copyFileSync("/bin/sh", at("knotd"));
    const userAfter = async (uid: number): Promise<string | undefined> => {
      await start(["--config", installedKnot], { uid, gid: uid }, at("knotd"));
      const watch = { saved: new Map(), settings: {} };
      return (await examineKnot(new DoctorRun(), [installedKnot], watch, { installedKnot }))?.user
        .name;
    };
    expect(await userAfter(0)).to.equal("knot");
    expect(await userAfter(nobody)).to.equal("nobody");
  });

  it("suggests editing a user's file as that user", async () => {
    expect(await report([put("theirs/operator.toml", "", nobody)])).to.include(
      `→ runuser --pty -u nobody -- \${EDITOR:-vi} ${at("theirs/operator.toml")}`,
    );
  });

  it("checks the other services if a user kills the process that checks its own", async () => {
    const pipe = at("theirs/operator.toml");
    execFileSync("mkfifo", ["-m", "666", pipe]);
    fs.chmodSync(pipe, 0o644);
    const looking = report([pipe, putNode("node", 0)]);
    // The open returns once the check reads the pipe.
    await using writer = await fs.promises.open(pipe, "w");
    const ours = fs
      .readFileSync(`/proc/self/task/${process.pid}/children`, "utf8")
      .trim()
      .split(" ");
    const statusOf = (pid: string): string => fs.readFileSync(`/proc/${pid}/status`, "utf8");
    const readers = ours.filter((pid) => /^Uid:(\t65534){4}$/m.test(statusOf(pid)));
    expect(readers, `with descriptor ${writer.fd} open`).to.have.length(1);
    // Only root has access to the memory of a process that cannot dump core.
    expect(fs.statSync(`/proc/${readers[0]}/mem`).uid).to.equal(0);
    process.kill(Number(readers[0]), "SIGKILL");
    expect(await looking)
      .to.match(/^UNCHECKED could not check \S+operator\.toml/m)
      .and.include("node n1 is not running");
  });

  it("never runs thsm status as root on a configuration that another user can modify", async () => {
    for (const login of [put("root.nk", "", 0, 0o600), at("absent")])
      expect(userFor(putNode("theirs", nobody, login)).uid).to.equal(nobody);
    expect(userFor(put("theirs/bad.toml", "?", nobody)).uid).to.equal(nobody);
    const refusal = (file: string): Promise<unknown> => statusOnHost(file, [], true).catch(String);
    expect(await refusal(put("theirs/b.toml", "", other))).to.include("namei -l");
    const roots = putNode("roots", 0);
    expect(userFor(roots).uid).to.equal(0);
    put("roots/cluster.toml", "", nobody);
    expect(await refusal(roots)).to.match(/nobody can modify or replace \S+cluster\.toml/);
    const closed = put("theirs/closed.toml", "", 0, 0o600);
    const reading = statusOnHost(closed, [], true);
    expect(await reading.catch(String)).to.include("a directory that only root can modify");
  });

  it("does not mistake an arbitrary .conf file in a user's directory for Knot's configuration", async () => {
    put("theirs/x.conf", knotText("pin-value=1"), nobody);
    putModuleConfig("theirs", nobody);
    expect(await report([at("theirs")])).not.to.include("x.conf");
  });

  it("reads a PIN file with the rights of the user who wrote the configuration that names the file", async () => {
    const secret = put("secret", "12345678", 0, 0o600);
    const conf = put("theirs/knot.conf", knotText(`pin-source=${secret}`), nobody);
    const text = await report([conf, putModuleConfig(".", 0)]);
    expect(text).to.match(/nobody lacks access to \S+secret, .* → namei -l /);
  });

  it("does not read root's file through a user's link", async () => {
    put("closed", "confidential = 1\n", 0, 0o600);
    fs.symlinkSync(at("closed"), at("theirs/agent.toml"));
    const text = await report([at("theirs")]);
    expect(text)
      .to.match(/nobody lacks access to .* → namei -l /)
      .and.not.include("confidential");
  });

  it("sends no PIN to a socket that a third user has chosen", async () => {
    const module = putModuleConfig("theirs", nobody);
    let connections = 0;
    const server = createServer((socket) => {
      connections += 1;
      socket.destroy();
    });
    await once(server.listen(at("theirs/s")), "listening");
    try {
      const conf = put("knot.conf", knotText("pin-value=12345678"), 0, 0o600);
      const ours = put("pkcs11.conf", fs.readFileSync(module, "utf8"));
      for (const file of [module, ours])
        expect(await report([conf, file])).to.include("nobody can choose who receives the PIN");
      expect(connections).to.equal(0);
    } finally {
      server.close();
    }
  });

  it("ignores another user's process that looks like the service", async () => {
    const conf = putNode("node", 0);
    const pid = await start(["--config", conf], { argv0: "thsm-node", uid: nobody, gid: nobody });
    const text = await report([conf]);
    expect(text).to.not.include(`process ${pid}`).and.not.include("chown");
    expect(text).to.include("node n1 is not running");
  });

  it("advises giving a node's files to the node's user, not to root, even while root runs the node", async () => {
    const conf = putNode("theirs", nobody);
    await start(["--config", conf], { argv0: "thsm-node" });
    put("theirs/data/journal", "");
    fs.chownSync(at("theirs/data"), nobody, nobody);
    const text = await report([conf]);
    expect(text).to.include(`→ chown -hR --from=root nobody ${at("theirs/data")}`);
    expect(text).not.to.match(/chown root|is not running/);
  });

  it("suggests no chown, chmod or copy for another owner's file that a user's configuration names or links to", async () => {
    const [secret, others] = [put("etc/secret", "", 0, 0o600), put("etc/key", "", other, 0o600)];
    fs.symlinkSync(secret, at("theirs/link"));
    fs.linkSync(secret, at("theirs/hard"));
    fs.mkdirSync(at("theirs/third"));
    fs.chownSync(at("theirs/third"), other, other);
    const cases = [
      [secret, at("etc")],
      [others, at("etc/new")],
      ["link", at("etc")],
      ["hard", at("etc")],
      [put("theirs/third/key", "", other, 0o600), at("theirs/third")],
      [at("etc/absent"), at("etc")],
    ];
    for (const [login, data] of cases) {
      const text = await report([putNode("theirs", nobody, login, data)]);
      const changes = text
        .split("\n")
        .filter((line) => /→ .*\b(chown|chmod|chgrp|install|cp|sh) /.test(line))
        .filter((line) => !line.includes("→ runuser -u nobody -- "));
      expect(changes).to.deep.equal([]);
      expect(text).to.include("check who can choose this path");
    }
  });

  it("does not wait for a pipe in a user's directory", async () => {
    execFileSync("mkfifo", [at("theirs/a.toml")]);
    putNode("theirs", nobody);
    expect(await report([at("theirs")])).to.include("node n1 is not running");
  });

  it("does not have root read a missing file that any user could create", async () => {
    fs.chmodSync(root, 0o1777);
    const run = new DoctorRun();
    expect(findUsers(run, [at("absent/knot.conf")])).to.deep.equal([]);
    expect(run.findings.map(({ code }) => code)).to.deep.equal(["FILE_MODE"]);
  });

  it("runs Knot's tools as Knot's user on a file that the packaged Knot's process has named, even after its end", async function () {
    skipWithout(this, need(userNamed("knot") !== undefined, "the user knot"));
    const installedKnot = put("knot.conf", "server:\n  user: root\n");
    const watch = { saved: new Map(), settings: {} };
    const found = await examineKnot(new DoctorRun(), [installedKnot], watch, { installedKnot });
    expect(found?.user.name).to.equal("knot");
  });

  it("takes no client from the directory of the NATS server", async () => {
    put("etc/passwd", fs.readFileSync("/etc/passwd", "utf8"));
    put("etc/group", fs.readFileSync("/etc/group", "utf8"));
    for (const name of ["agent.toml", "client.toml"]) put(`etc/nats/${name}`, "", nobody);
    const script = 'mount --bind "$0" /etc && exec "$1" "$2" doctor';
    const words = ["--mount", "sh", "-c", script, at("etc"), process.execPath, thsmProgram];
    const { text } = await runCommand("unshare", words);
    expect(text).to.include("/etc/nats/agent.toml").and.not.include("client.toml");
  });

  it("does not call a PIN good that nothing could test", async () => {
    const pinSource = put("pin", "12345678", 0, 0o600);
    expect(await report([putNode("node", 0)], { pinSource })).to.match(
      /^UNCHECKED could not check the PIN/m,
    );
  });

  it("changes the mode of a user's file as that user", async () => {
    const conf = putNode("theirs", nobody);
    fs.chmodSync(at("theirs/login.nk"), 0o644);
    expect(await report([conf])).to.match(/→ runuser -u nobody -- chmod 600 \S+login\.nk$/m);
  });

  it("does not check the files in one user's configuration if another user's pkcs11d.toml points to that configuration", async () => {
    const client = putNode("node", other);
    const conf = put(
      "theirs/pkcs11d.toml",
      `socket = "${at("s")}"\nclient = "${client}"\n`,
      nobody,
    );
    const text = await report([conf]);
    expect(text).to.include(`nobody and ${other} can modify`).and.not.include("login.nk");
  });

  it("shows a log or a last error only if the service wrote it", async () => {
    const log = put("log", "confidential", 0, 0o600);
    const linesWith = async (flags: string): Promise<string[]> => {
      const fd = fs.openSync(log, flags);
      const pid = await start([], { stdio: ["pipe", "pipe", fd], uid: nobody, gid: nobody });
      fs.closeSync(fd);
      return await readLog(undefined, pid);
    };
    expect(await linesWith("r")).to.deep.equal([]);
    expect(await linesWith("a")).to.deep.equal(["confidential"]);
    fs.symlinkSync(log, at("theirs/thsm-node.last-error"));
    expect(await report([putNode("node", 0, "login.nk", at("theirs"))])).not.to.include(
      "confidential",
    );
  });
});
