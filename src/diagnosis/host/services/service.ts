/** @module A node, daemon or NATS server as a service of this machine: whether it runs, and why it last exited. */
import { readdir, stat } from "node:fs/promises";
import { setTimeout as delay } from "node:timers/promises";
import { adviceFor } from "../../../error-advice.js";
import { failureFileOf, recoveredMs } from "../../../process/last-failure.js";
import { readSmallFile } from "../../../util/small-file.js";
import type { DoctorCode } from "../../faults.js";
import { chain, lasting, runAs, shellQuote, type Fix } from "../fix-commands.js";
import { asOwner, type Owner } from "../../../process/users.js";
import { checkMemory, ownProcesses, processesOf, readProc, type Running } from "./processes.js";
import { natsServerFor } from "./programs.js";
import { publicly } from "../public-text.js";
import type { DoctorRun } from "../doctor-run.js";
import { checkReplaced, startMarginMs } from "./replaced-files.js";
import { fatalLineOf, readLog } from "./service-log.js";
import { resolvePath, statOf } from "../../../process/trust.js";
import { findProgram } from "../../../process/find-program.js";

export interface Service {
  readonly program: "thsm-node" | "thsm-pkcs11d" | "nats-server";
  readonly configFile: string;
  /** Undefined unless systemctl is installed and the configuration is where the unit expects it. */
  readonly unit: string | undefined;
  readonly running: readonly Running[];
}

const daemonConfig = "/etc/thsm/pkcs11d.toml";
const codes: Record<Service["program"], DoctorCode> = {
  "thsm-node": "NODE_AWAY",
  "thsm-pkcs11d": "DAEMON",
  "nats-server": "SERVER_AWAY",
};
const minFileBytes = 2 ** 30;

export async function findService(
  program: Service["program"],
  configFile: string,
): Promise<Service> {
  const [, instance] = /^\/etc\/thsm\/([\w.-]+)\.toml$/.exec(configFile) ?? [];
  const units = {
    "thsm-node": instance && `thsm-node@${instance}`,
    "thsm-pkcs11d": configFile === daemonConfig ? program : undefined,
    "nats-server": configFile.startsWith("/etc/nats/") ? "thsm-nats" : undefined,
  };
  const unit = findProgram("systemctl") === undefined ? undefined : units[program];
  const byDefault = program === "thsm-pkcs11d" ? daemonConfig : undefined;
  return { program, configFile, unit, running: await processesOf(program, configFile, byDefault) };
}

/** The service without other users' processes, and the user as whom it is checked: see `ownProcesses`. */
export function ownService(
  run: DoctorRun,
  found: Service,
  reader: Owner,
  packaged: Owner | undefined,
  filesOwner: Owner | undefined,
): { service: Service; owner: Owner } {
  const { program, configFile, unit } = found;
  const { running, user } = ownProcesses(run, program, found.running, reader, [
    packaged,
    filesOwner,
  ]);
  if (unit !== undefined && packaged && packaged.uid !== user.uid && running.length === 0) {
    run.note(
      `checked ${configFile} as ${user.name}, who can modify it; if ${unit} runs as ${packaged.name}, that user must own it (docs/reference/hosts.md, “Units”)`,
    );
  }
  return { service: { ...found, running }, owner: user };
}

export function sandboxOf({
  running: [first],
  unit,
}: Service): { pid: number; unit: string | undefined } | undefined {
  return first && { pid: first.pid, unit };
}

function executable(program: Service["program"]): string {
  return shellQuote((program === "nats-server" && natsServerFor()) || program);
}

export function startCommand(
  { program, configFile, unit, running }: Service,
  owner: Owner,
): string {
  if (unit !== undefined) {
    return `systemctl restart ${program === "thsm-pkcs11d" ? `${unit}.socket ` : ""}${unit}`;
  }
  const start = `${runAs(owner)}${executable(program)} --config ${shellQuote(configFile)}`;
  const [first] = running;
  return first === undefined ? start : `kill ${first.pid}    # and when it has exited: ${start}`;
}

/**
 * The command that makes a running service read its files again. A node first checks its files, because it may have
 * a share only in memory.
 */
export function applyCommand(service: Service, owner: Owner): Fix | undefined {
  const { program, configFile, running } = service;
  if (running.length === 0) return undefined;
  const flags = program === "nats-server" ? "-t -c" : "--check-files --config";
  const check = `${runAs(owner)}${executable(program)} ${flags} ${shellQuote(configFile)}`;
  return chain(program === "thsm-pkcs11d" ? "" : check, startCommand(service, owner));
}

/**
 * The error with which the service last exited, unless it has recovered. A service that has only just been restarted is
 * watched until it recovers or fails again.
 */
export async function lastFailureOf(service: Service, owner: Owner): Promise<string | undefined> {
  const { program, configFile, unit, running } = service;
  const file =
    program === "nats-server"
      ? undefined
      : await asOwner(owner, () => Promise.resolve(failureFileOf(program, configFile)));
  const read = async (): Promise<string | undefined> => {
    if (file === undefined) return undefined;
    // The service writes a regular file, never a link or a pipe.
    if (
      statOf(file)?.isFile() !== true ||
      resolvePath(file).linkControllers.some((uid) => uid !== owner.uid)
    )
      return undefined;
    const bytes = await asOwner(owner, () => readSmallFile(file, 1 << 16)).catch(() => undefined);
    return bytes?.toString("utf8").trim();
  };
  const saved = await read();
  const [first] = running;
  if (first === undefined) return saved ?? fatalLineOf(await readLog(unit, undefined));
  if (saved === undefined || first.isFrozen) return undefined;
  for (const endMs = performance.now() + recoveredMs; performance.now() < endMs; await delay(200)) {
    const now = await read();
    if (now !== saved) return now;
  }
  return undefined;
}

/** `state` describes the failure. `isExplained` means that an earlier finding may be the cause. */
export function reportDown(
  run: DoctorRun,
  service: Service,
  owner: Owner,
  state: string,
  failure: string | undefined,
  isExplained: boolean,
  subject: string = service.configFile,
): void {
  const advice = adviceFor(failure ?? "");
  const text = [
    state,
    ...(failure === undefined ? [] : [`its last error was: ${failure}`]),
    ...(isExplained ? ["correct the findings above before you start it"] : []),
    ...(advice === undefined || isExplained ? [] : [advice]),
  ].join("; ");
  run.report(codes[service.program], text, startCommand(service, owner), subject);
}

/** Returns whether a process is frozen. */
export function findFrozen(run: DoctorRun, { program, configFile, running }: Service): boolean {
  const frozen = running.find(({ isFrozen }) => isFrozen);
  if (frozen === undefined) return false;
  const text = publicly`${program} (process ${frozen.pid}) was stopped by a signal, and does nothing`;
  run.report(codes[program], text, `kill -CONT ${frozen.pid}`, configFile);
  return true;
}

/**
 * `files` are those that the service reads only when it starts. A restart is suggested only if `isUsable`, which means
 * that the doctor could log in with their present contents.
 */
export async function checkChangedFiles(
  run: DoctorRun,
  service: Service,
  owner: Owner,
  files: readonly string[],
  isUsable: boolean,
): Promise<void> {
  const [first] = service.running;
  if (first === undefined) return;
  const changed = await changedSince(files, first.startedMs + startMarginMs);
  if (changed.length === 0) return;
  const text = `${changed.join(", ")} changed after ${service.program} (process ${first.pid}) started, so it still uses the earlier contents`;
  if (isUsable) {
    const care = service.program === "thsm-node" ? ", one node at a time" : "";
    const remedy = `if the new contents are the right ones, restart it${care}`;
    run.report("RESTART_NEEDED", `${text}; ${remedy}`, startCommand(service, owner));
  } else {
    run.note(
      `${text}. That change may be the cause of the findings: do not restart it before they are gone`,
    );
  }
}

/** Checks that a running service can keep running, and will start again after a reboot. */
export async function checkRunningService(
  run: DoctorRun,
  service: Service,
  owner: Owner,
): Promise<void> {
  const {
    program,
    unit,
    running: [first],
  } = service;
  if (first === undefined) return;
  const { pid } = first;
  await checkReplaced(run, {
    ...first,
    name: program,
    restart: applyCommand(service, owner) ?? "",
  });
  if (program !== "nats-server") await checkMemory(run, program, pid, unit);
  const limits = await readProc(pid, "limits");
  const limitOf = (name: string): number =>
    Number(new RegExp(`^Max ${name}\\s+(\\d+)`, "m").exec(limits)?.[1] ?? Infinity);
  const open = (await readdir(`/proc/${pid}/fd`).catch(() => [])).length;
  if (open >= 0.9 * limitOf("open files")) {
    const text = publicly`${program} (process ${pid}) has ${open} files open, and its limit is ${limitOf("open files")}`;
    const raise = `prlimit --pid ${pid} --nofile=16384`;
    run.report(codes[program], text, lasting(raise, unit, "LimitNOFILE=16384"));
  }
  if (limitOf("file size") < minFileBytes) {
    const text = publicly`${program} (process ${pid}) may not write files larger than ${limitOf("file size")} bytes`;
    const raise = `prlimit --pid ${pid} --fsize=unlimited`;
    const restart = unit === undefined ? "" : `systemctl restart ${unit}`;
    run.report(codes[program], text, chain(lasting(raise, unit, "LimitFSIZE=infinity"), restart));
  }
  if (unit !== undefined)
    run.facts.units.set(
      `${unit}.${program === "thsm-pkcs11d" ? "socket" : "service"}`,
      codes[program],
    );
}

/** A light run leaves out a service's own check of its files, which is slow, while it runs with these very files. */
export async function needsCheck(
  run: DoctorRun,
  { running: [first] }: Service,
  files: readonly string[],
): Promise<boolean> {
  return (
    !run.isLight || first === undefined || (await changedSince(files, first.startedMs)).length > 0
  );
}

export async function changedSince(files: readonly string[], timeMs: number): Promise<string[]> {
  const stats = await Promise.all(files.map((file) => stat(file).catch(() => undefined)));
  // Ignore times in the future: they come from another machine's clock, and a restart would not clear them.
  return files.filter((_, i) => {
    const changedMs = stats[i]?.mtimeMs ?? 0;
    return changedMs > timeMs && changedMs <= Date.now();
  });
}
