/** @module Processes that run replaced code, nodes that could not unseal again, and checks that give no verdict. */
import { hash } from "node:crypto";
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { copyFileSync, mkdirSync, mkdtempSync, rmSync, utimesSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { expect } from "chai";
import { sealCredential, sealDropIn } from "../../src/deployment/layouts.js";
import { reportWarnings } from "../../src/health/host/cluster-view.js";
import { DoctorRun } from "../../src/health/host/doctor-run.js";
import { loadModule } from "../../src/health/host/services/programs.js";
import { checkReplaced } from "../../src/health/host/services/replaced-files.js";
import { restartUnits } from "../../src/health/host/fix-commands.js";
import { checkServerConf } from "../../src/health/host/roles/server.js";
import { checkService } from "../../src/health/host/services/supervision.js";
import { restartOf, type Service } from "../../src/health/host/services/service.js";
import { currentUser } from "../../src/base/process/users.js";
import { checkSeal } from "../../src/health/host/services/seal-check.js";
import { checkServices, judgeUnits, parseUnits } from "../../src/health/host/services/units.js";

const warningsOf = (run: DoctorRun): string[] =>
  run.warnings.map(({ warning, code }) => `${warning} ${code}`);

describe("thsm doctor's check of running services", () => {
  let root: string;
  let child: ChildProcess | undefined;
  const natsServer = process.env["THSM_NATS_SERVER"];
  beforeEach(() => {
    root = mkdtempSync(join(tmpdir(), "thsm-restarts-"));
  });
  afterEach(() => {
    child?.kill();
    if (natsServer === undefined) delete process.env["THSM_NATS_SERVER"];
    else process.env["THSM_NATS_SERVER"] = natsServer;
    rmSync(root, { recursive: true });
  });

  function put(path: string, text = ""): string {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), text, { mode: 0o755 });
    return join(root, path);
  }

  /** Resolves when the program has printed something, and so is loaded. */
  async function start(program: string, ...args: string[]): Promise<number> {
    const started = spawn(program, args);
    child = started;
    started.stdin.write("\n");
    await once(started.stdout, "data");
    return started.pid!;
  }

  async function unitsNeedingRestart(pid: number): Promise<string[]> {
    const found = [];
    for (const name of ["thsm-monitor.service", "knot.service"]) {
      const run = new DoctorRun("report");
      const unit = `Id=${name}\nActiveState=active\nMainPID=${pid}\nActiveEnterTimestampMonotonic=0`;
      await checkServices(run, parseUnits(unit), 0);
      found.push(...warningsOf(run).map((one) => `${name} ${one}`));
    }
    return found;
  }

  for (const [file, units] of [
    ["cat", ["thsm-monitor.service"]],
    ["libthsm-pkcs11.so", ["thsm-monitor.service", "knot.service"]],
  ] as const) {
    it(`advises restarting ${units.join(" and ")} once the loaded file ${file} is replaced on disk`, async () => {
      copyFileSync("/bin/cat", join(root, file));
      const pid = await start(join(root, file));
      expect(await unitsNeedingRestart(pid)).to.deep.equal([]);
      rmSync(join(root, file));
      copyFileSync("/bin/cat", join(root, file));
      expect(await unitsNeedingRestart(pid)).to.deep.equal(
        units.map((name) => `${name} restart-needed RESTART_NEEDED`),
      );
    });
  }

  it("advises a restart if a service's script is newer than its process, except when it is looking for the cause of a failure", async () => {
    const pid = await start(
      process.execPath,
      put("thsm-node.js", "process.stdin.pipe(process.stdout)"),
    );
    const after = async (startedMs: number, run = new DoctorRun()): Promise<string[]> => {
      await checkReplaced(run, { name: "thsm-node", pid, startedMs, restart: "restart" });
      return warningsOf(run);
    };
    expect(await after(Date.now())).to.deep.equal([]);
    expect(await after(Date.now() - 60_000)).to.deep.equal(["restart-needed RESTART_NEEDED"]);
    expect(await after(Date.now() - 60_000, new DoctorRun("failure"))).to.deep.equal([]);
  });

  it("gives one warning, which says not to restart, if the PKCS#11 module that Knot has loaded was deleted", async () => {
    const file = join(root, "libthsm-pkcs11.so");
    copyFileSync("/bin/cat", file);
    const pid = await start(file);
    rmSync(file);
    const run = new DoctorRun("report");
    await loadModule(run.of("module"), file);
    await checkServices(run, parseUnits(`Id=knot.service\nActiveState=active\nMainPID=${pid}`), 0);
    expect(warningsOf(run)).to.deep.equal(["module-config MODULE"]);
    expect(run.findings[0]?.text).to.include("do not restart");
  });

  it("withdraws its advice to restart Knot if the PIN is locked, but not if a setting is merely risky", () => {
    const [run, restart] = [new DoctorRun(), restartUnits(["knot.service"])];
    run.reportAs("restart-needed", "RESTART_NEEDED", "replaced", restart);
    run.report("KNOT_ZONE", "late", restart);
    run.reportRisk("SETTING_WRONG", "risky", "edit");
    const commands = (): string[] => run.findings.map(({ command }) => command.split("    #")[0]!);
    expect(commands()).to.deep.equal([restart.command, restart.command, "edit"]);
    run.report("PIN_LOCKED", "locked", "unlock");
    expect(commands()).to.deep.equal(["thsm doctor", "thsm doctor", "edit", "unlock"]);
    expect(warningsOf(run).join()).not.to.include("restart-needed");
  });

  it("names the units that need a restart in a field, unless another fault makes that unsafe", () => {
    const run = new DoctorRun();
    const needsRestart = (program: Service["program"], unit?: string): void => {
      const service = {
        program,
        configFile: put("service.toml"),
        unit,
        user: currentUser(),
        running: [{ pid: 1 }],
      };
      const fix = restartOf(service as unknown as Service);
      run.report("RESTART_NEEDED", `${program} ${unit}`, fix);
    };
    needsRestart("thsm-node", "thsm-node@node");
    needsRestart("thsm-pkcs11d", "thsm-pkcs11d");
    needsRestart("thsm-node");
    run.report("RESTART_NEEDED", "knot", restartUnits(["knot.service"]));
    expect(run.findings.map(({ units }) => units)).to.deep.equal([
      ["thsm-node@node.service"],
      ["thsm-pkcs11d.socket", "thsm-pkcs11d.service"],
      [],
      ["knot.service"],
    ]);
    run.report("PIN_LOCKED", "locked", "unlock");
    expect(run.findings.map(({ units }) => units)).to.deep.equal([[], [], [], [], undefined]);
  });

  it("advises restarting a node, but not a DNSSEC signer, while too few nodes can sign", () => {
    const run = new DoctorRun();
    run.of("signer").report("KNOT_ZONE", "late", restartUnits(["knot.service"]));
    run.of("nodeProcess").report("NODE_AWAY", "down", restartUnits(["thsm-node@node.service"]));
    reportWarnings(run, { findings: [{ code: "key-without-quorum", text: "too few" }] });
    expect(run.findings[0]?.command).to.match(/^thsm doctor /);
    expect(run.findings[1]?.command).to.match(/^systemctl /);
  });

  for (const [settings, cause] of [
    ["MemoryDenyWriteExecute=yes", "MemoryDenyWriteExecute"],
    ["Result=signal\nExecMainStatus=31\nDropInPaths=/etc/strict.conf", "/etc/strict.conf"],
  ] as const) {
    it(`blames ${cause} for a node's crashes, and advises no useless restart`, async () => {
      const [run, unit] = [new DoctorRun(), "thsm-node@node.service"];
      const service: Service = {
        program: "thsm-node",
        configFile: "",
        unit: "thsm-node@node",
        user: currentUser(),
        running: [],
      };
      await checkService(run, service, { text: "down", lastError: "" });
      await checkServices(run, parseUnits(`Id=${unit}\nActiveState=failed\n${settings}`), 0);
      expect(run.findings[0]?.command).to.match(/^thsm doctor /);
      expect(run.findings[1]?.text).to.include(cause);
    });
  }

  it("does not advise restarting a unit with new settings while its node has lost files", () => {
    const run = new DoctorRun();
    run.of("node").report("NODE_DATA", "the secret is gone", "thsm status");
    run.report(
      "UNIT",
      "new settings",
      restartUnits(["thsm-node@node.service"], "systemctl daemon-reload"),
    );
    expect(run.findings[1]?.command).to.match(/^thsm doctor /);
  });

  it("advises unmasking a service before its restart", () => {
    const [run, unit] = [new DoctorRun(), "thsm-pkcs11d.service"];
    run.of("daemonProcess").report("DAEMON", "down", restartUnits([unit]));
    run.facts.units.set(unit, "UNIT");
    judgeUnits(run, parseUnits(`Id=${unit}\nLoadState=masked\nUnitFileState=masked`), 0);
    expect(run.findings.map(({ command }) => command.split(" ", 2).join(" "))).to.deep.equal([
      "thsm doctor",
      "systemctl unmask",
    ]);
  });

  it("names the path of a nats-server that is not on the PATH", () => {
    const program = (process.env["THSM_NATS_SERVER"] = put("nats-server"));
    const service = {
      program: "nats-server",
      configFile: put("server.conf"),
      user: currentUser(),
      running: [{}],
    };
    expect(restartOf(service as unknown as Service).command).to.include(`${program} -t`);
  });

  it("does not quote a job's success message as the reason for its failure", async () => {
    put("journalctl", "#!/bin/sh\necho the latest audit had 2 findings\necho backups copied: 1");
    const [run, path] = [new DoctorRun(), process.env["PATH"]];
    process.env["PATH"] = root;
    const unit = "Id=thsm-archive.service\nActiveState=failed\nInvocationID=1\nExecMainStatus=3";
    await checkServices(run, parseUnits(unit), 0).finally(() => (process.env["PATH"] = path));
    expect(run.findings[0]?.text).to.include("2 findings").and.not.include("backups copied");
  });

  it("reports whether the TPM would unseal a node, or that this is unknown", () => {
    const timer = "Id=thsm-seal-check@node.timer\nActiveState=active\n\n";
    const failed = (result: string, status: number): string =>
      `${timer}Id=thsm-seal-check@node.service\nActiveState=failed\nResult=${result}\nExecMainStatus=${status}`;
    const verdict = (units: string): string => {
      const run = new DoctorRun("report");
      checkSeal(run, parseUnits(units), { instance: "node", startedMs: Date.now() }, root);
      return warningsOf(run).join();
    };
    const [fails, unknown] = ["cannot-unseal NODE_DATA", "unchecked UNCHECKED"];
    expect(verdict(failed("exit-code", 1)), "no longer sealed").to.equal("");
    put("/run/credentials/thsm-node@node.service/thsm-seal");
    const credential = put(sealCredential("node"));
    expect(verdict(timer), "without the drop-in").to.equal(fails);
    put(sealDropIn("thsm-node@node.service"));
    expect(verdict(timer)).to.equal("");
    expect(verdict(failed("exit-code", 1))).to.equal(fails);
    expect(verdict(failed("exit-code", 203))).to.equal(unknown);
    expect(verdict(failed("timeout", 15))).to.equal(unknown);
    expect(verdict(""), "without the timer").to.equal(unknown);
    utimesSync(credential, new Date(), new Date(Date.now() + 60_000));
    expect(verdict(timer), "another credential").to.equal(unknown);
    rmSync(credential);
    expect(verdict(timer), "no credential").to.equal(fails);
  });

  it("reports a fault if nats-server crashes while checking server.conf, but only a skipped check if it is killed", async () => {
    const after = async (signal: string): Promise<string[]> => {
      process.env["THSM_NATS_SERVER"] = put(signal, `#!/bin/sh\nulimit -c 0\nkill -${signal} $$`);
      const run = new DoctorRun();
      await run.passes("it", () =>
        checkServerConf(
          run,
          join(root, "server.conf"),
          `# Checksum of the lines above: ${hash("sha256", "")}\n`,
        ),
      );
      return warningsOf(run);
    };
    expect(await after("SEGV")).to.deep.equal(["machine-fault PROGRAM_UNREADABLE"]);
    expect(await after("KILL")).to.deep.equal(["unchecked UNCHECKED"]);
  });

  it("does not mistake a lack of file descriptors for a wrong setting", async () => {
    const run = new DoctorRun();
    const cause = Object.assign(new Error("too many open files"), { code: "EMFILE" });
    await run
      .of("pinCounter")
      .attempt("SETTING_WRONG", "edit", () => Promise.reject(new Error("cannot read", { cause })));
    expect(warningsOf(run)).to.deep.equal(["unchecked UNCHECKED"]);
  });
});
