/** @module Root's part of a service's checks: its processes, their limits, and its journal. */
import { readdir } from "node:fs/promises";
import { adviceFor } from "../../../base/error-advice.js";
import { findProgram } from "../../../base/process/find-program.js";
import type { Owner } from "../../../base/process/users.js";
import type { DoctorCode, PartName } from "../../faults.js";
import { reportHalted } from "../cluster-view.js";
import type { DoctorRun } from "../doctor-run.js";
import { publicly } from "../public-text.js";
import { processesOf, readProc, readSystemFile } from "./processes.js";
import { checkReplaced } from "./replaced-files.js";
import { eventsOf, fatalLineOf, noteProblems, readLog } from "./service-log.js";
import { restartOf, type Outage, type Service } from "./service.js";

export const daemonConfig = "/etc/thsm/pkcs11d.toml";
const minFileBytes = 2 ** 30;

/** For each program: the code and the part of its outage, and its unit for a configuration's path. */
const programs: Record<Service["program"], [DoctorCode, PartName, RegExp, string]> = {
  "thsm-node": ["NODE_AWAY", "nodeProcess", /^\/etc\/thsm\/([\w.-]+)\.toml$/, "thsm-node@$1"],
  "thsm-pkcs11d": ["DAEMON", "daemonProcess", /^\/etc\/thsm\/pkcs11d\.toml$/, "thsm-pkcs11d"],
  "nats-server": ["SERVER_AWAY", "serverProcess", /^\/etc\/nats\/server\.conf$/, "thsm-nats"],
  "thsm-agent": ["AGENT", "server", /^\/etc\/nats\/agent\.toml$/, "thsm-agent"],
};

/** The service runs as the first of `users` who has such a process, or else as the first. */
export async function findService(
  program: Service["program"],
  configFile: string,
  users: readonly [Owner, ...Owner[]],
): Promise<Service> {
  const [, , packaged, name] = programs[program];
  const hasUnit = packaged.test(configFile) && findProgram("systemctl") !== undefined;
  const all = await processesOf(
    program,
    configFile,
    program === "thsm-pkcs11d" ? daemonConfig : undefined,
  );
  const user = all.find((one) => users.some(({ uid }) => uid === one.user.uid))?.user ?? users[0];
  const running = all.filter((one) => [0, user.uid].includes(one.user.uid));
  return {
    program,
    configFile,
    unit: hasUnit ? configFile.replace(packaged, name) : undefined,
    user,
    running,
  };
}

/** Reports a frozen process, or the outage that the service's user has found. Otherwise checks that it can keep running. */
export async function checkService(
  run: DoctorRun,
  service: Service,
  outage: Outage | undefined,
): Promise<void> {
  const { program, configFile, unit, running } = service;
  const [code, part] = programs[program];
  const frozen = running.find(({ isFrozen }) => isFrozen);
  if (frozen !== undefined) {
    const text = publicly`${program} (process ${frozen.pid}) was stopped by a signal, and does nothing`;
    return run.of(part).report(code, text, `kill -CONT ${frozen.pid}`, configFile);
  }
  if (outage !== undefined) {
    const error = outage.lastError ?? fatalLineOf(await readLog(unit, undefined));
    const text = [outage.text, error && `its last error was: ${error}`, adviceFor(error ?? "")];
    return run
      .of(part)
      .report(code, text.filter(Boolean).join("; "), restartOf(service), configFile);
  }
  const [first] = running;
  if (first === undefined) return;
  await checkReplaced(run, { ...first, name: program, restart: restartOf(service) });
  await checkLimits(run, service, first.pid);
  if (unit !== undefined)
    run.facts.units.set(`${unit}.${program === "thsm-pkcs11d" ? "socket" : "service"}`, code);
  // A service's own reports tell the status, and an agent saves its present warnings.
  if (run.isLight || program === "thsm-agent") return;
  const events = eventsOf(await readLog(unit, first.pid), first.startedMs);
  noteProblems(run, program, events);
  const history = events.findLast(({ event }) => /^history-(broken|is-whole)/.test(event));
  if (history?.event === "history-broken")
    reportHalted(run, configFile, `the node refuses to sign: ${history.text}`);
}

async function checkLimits(run: DoctorRun, { program, unit }: Service, pid: number): Promise<void> {
  run.recordCheck(`the limits of ${program} (process ${pid})`);
  const [code] = programs[program];
  const limits = await readProc(pid, "limits");
  const limitOf = (name: string): number =>
    Number(new RegExp(`^Max ${name}\\s+(\\d+)`, "m").exec(limits)?.[1] ?? Infinity);
  const fix = (command: string, setting: string): string =>
    unit === undefined
      ? command
      : `${command} && systemctl edit ${unit}    # under [Service], set ${setting}`;
  const open = (await readdir(`/proc/${pid}/fd`).catch(() => [])).length;
  if (open >= 0.9 * limitOf("open files")) {
    const text = publicly`${program} (process ${pid}) has nearly reached its limit of open files`;
    run.report(code, text, fix(`prlimit --pid ${pid} --nofile=16384`, "LimitNOFILE=16384"));
  }
  if (limitOf("file size") < minFileBytes) {
    const text = publicly`${program} (process ${pid}) may not write large files`;
    run.report(code, text, fix(`prlimit --pid ${pid} --fsize=unlimited`, "LimitFSIZE=infinity"));
  }
  // Only these have secrets of a key in their memory.
  if (limits === "" || (program !== "thsm-node" && program !== "thsm-pkcs11d")) return;
  if (limitOf("core file size") !== 0) {
    const text = `${program} (process ${pid}) may write its memory to disk if it crashes`;
    run.report("CORE_DUMPS", text, fix(`prlimit --pid ${pid} --core=0:0`, "LimitCORE=0"));
  }
  // The first line is a heading.
  const hasSwap = (await readSystemFile("/proc/swaps")).trim().includes("\n");
  const [, group = ""] = /^0::(.*)$/m.exec(await readProc(pid, "cgroup")) ?? [];
  if (hasSwap && (await readSystemFile(`/sys/fs/cgroup${group}/memory.swap.max`)).trim() !== "0") {
    const text = `the memory of ${program} (process ${pid}) may be swapped to disk`;
    run.report("SWAP", text, fix("swapoff -a", "MemorySwapMax=0"));
  }
}
