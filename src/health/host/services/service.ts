/** @module One of our programs as a service of this machine, and what its own user can find out about it. */
import { readdir, stat } from "node:fs/promises";
import { basename, join } from "node:path";
import {
  failureFileOf,
  recoveredMs,
  type ServiceProgram,
} from "../../../base/process/last-failure.js";
import { othersAmong, resolvePath, statOf } from "../../../base/process/trust.js";
import type { Owner } from "../../../base/process/users.js";
import { readSmallFile } from "../../../base/util/small-file.js";
import { poll } from "../../../base/util/waiting.js";
import type { DoctorRun } from "../doctor-run.js";
import { restartUnits, runAs, shellQuote, type Restart } from "../fix-commands.js";
import { describeProcess, readProc, readSystemFile, type Running } from "./processes.js";
import { findNatsServer } from "./programs.js";

export interface Service {
  readonly program: ServiceProgram | "nats-server" | "thsm-agent";
  readonly configFile: string;
  /** Undefined unless systemctl is installed and the configuration is where the unit expects it. */
  readonly unit: string | undefined;
  readonly user: Owner;
  /** The processes of that user and of root. */
  readonly running: readonly Running[];
}

/** A service does not work. Root reports that, because only root can read the journal. */
export interface Outage {
  readonly text: string;
  readonly lastError?: string | undefined;
}

/** /proc gives a start time to about a second. */
export const startMarginMs = 2000;

/** A running service first checks its files. A node may have a share only in memory. */
const checkFlags: Partial<Record<Service["program"], string>> = {
  "thsm-node": "--check-files ",
  "nats-server": "-t ",
};

export function restartOf({ program, configFile, unit, user, running: [first] }: Service): Restart {
  const path = (program === "nats-server" && findNatsServer()) || program;
  const command = (flag: string): string =>
    `${runAs(user)}${shellQuote(path)} ${flag}--config ${shellQuote(configFile)}`;
  const flag = checkFlags[program];
  const check = first && flag && command(flag);
  if (unit !== undefined) {
    const socket = program === "thsm-pkcs11d" ? [`${unit}.socket`] : [];
    return restartUnits([...socket, `${unit}.service`], check);
  }
  if (first === undefined) return { command: command(""), units: [] };
  const stop = `${check ? `${check} && ` : ""}kill ${first.pid}`;
  return { command: `${stop}    # and when it has exited: ${command("")}`, units: [] };
}

/**
 * The error with which the service last exited, unless it has recovered. A service that has only just been restarted is
 * watched until it recovers or fails again.
 */
export async function readLastError(
  program: ServiceProgram,
  { configFile, running: [first] }: Service,
): Promise<string | undefined> {
  const file = failureFileOf(program, configFile);
  const read = async (): Promise<string | undefined> => {
    if (file === undefined || othersAmong(resolvePath(file).linkControllers).length > 0)
      return undefined;
    return (await readSmallFile(file, 1 << 16).catch(() => undefined))?.toString().trim();
  };
  const saved = await read();
  if (first === undefined || saved === undefined) return saved;
  const latest = await poll(read, (text) => text !== saved, { everyMs: 200, limitMs: recoveredMs });
  return latest === saved ? undefined : latest;
}

/** Ignores times in the future: they come from another machine's clock, and a restart would not clear them. */
export async function changedSince(files: readonly string[], timeMs: number): Promise<string[]> {
  const stats = await Promise.all(files.map((file) => stat(file).catch(() => undefined)));
  return files.filter((_, i) => {
    const changedMs = stats[i]?.mtimeMs ?? 0;
    return changedMs > timeMs && changedMs <= Date.now();
  });
}

/** A light run leaves out a service's own check of its files, which is slow, while it runs with these very files. */
export async function needsCheck(
  run: DoctorRun,
  { running: [first] }: Service,
  files: readonly string[],
): Promise<boolean> {
  return !run.isLight || !first || (await changedSince(files, first.startedMs)).length > 0;
}

/** The service reads `files` only when it starts. `isUsable`: the doctor could log in with their present contents. */
export async function checkChangedFiles(
  run: DoctorRun,
  service: Service,
  files: readonly string[],
  isUsable: boolean,
): Promise<void> {
  const changed = await changedSince(
    files,
    (service.running[0]?.startedMs ?? Infinity) + startMarginMs,
  );
  if (changed.length === 0) return;
  const text = `${changed.join(", ")} changed after ${service.program} started, so it still uses the earlier contents`;
  const advice = "if the new contents are the right ones, restart it, one machine at a time";
  if (isUsable) run.report("RESTART_NEEDED", `${text}; ${advice}`, restartOf(service));
  else
    run.note(
      `${text}. That change may be the cause of the findings: do not restart it before they are gone`,
    );
}

/** Reports a foreign or frozen process that holds one of our locks in the directory. */
export async function checkLocks(run: DoctorRun, directory: string): Promise<void> {
  const locks = await readSystemFile("/proc/locks");
  for (const name of await readdir(directory).catch(() => [])) {
    const found = /lock\.\d+$/.test(name) ? statOf(join(directory, name)) : undefined;
    if (found === undefined) continue;
    const minor = (found.dev & 0xff).toString(16).padStart(2, "0");
    const pid = Number(
      new RegExp(`FLOCK +\\S+ +WRITE +(\\d+) \\S*${minor}:${found.ino} `).exec(locks)?.[1],
    );
    const holder = await describeProcess(pid);
    const argv = (await readProc(pid, "cmdline")).split("\0");
    const isOurs = argv.some((one) => /^thsm(-node|-pkcs11d)?(\.js)?$|^node$/.test(basename(one)));
    if (holder === undefined || (isOurs && !holder.isFrozen)) continue;
    const text = `process ${pid} (${argv[0]}) ${holder.isFrozen ? "is frozen, and " : ""}holds the lock ${join(directory, name)}, so no other process can work there; do not delete the file`;
    run.report("LOCK_HELD", text, `${runAs()}kill ${holder.isFrozen ? "-CONT " : ""}${pid}`);
  }
}
