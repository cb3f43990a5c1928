/** @module The systemd units of this host: whether they start at boot, have failed, and when each timer's job last succeeded. */
import { existsSync } from "node:fs";
import { dirname, join } from "node:path";
import { renewalTimers, reportTimer, layouts } from "../../../deployment/layouts.js";
import { findProgram } from "../../../base/process/find-program.js";
import { dayMs } from "../../../base/util/durations.js";
import type { DoctorRun } from "../doctor-run.js";
import { restartUnits, shellQuote } from "../fix-commands.js";
import { checkReplaced } from "./replaced-files.js";
import { checkSeal } from "./seal-check.js";
import { runToEnd } from "../../../base/process/run-program.js";
import { checkNextStart } from "./next-start.js";
import { publicly, type Wording } from "../public-text.js";
import { statfs } from "node:fs/promises";
import { failureLineOf } from "./service-log.js";
import { properties, type Unit } from "./unit-properties.js";

/** The longest period of a timer is a day. */
const overdueMs = 3 * dayMs;
const tmpfsMagic = 0x01_02_19_94;
/** Other checks find out why these are down. */
const watched = /^thsm-(node@.*|pkcs11d|nats|agent|report)\.service$/;
/** These load the PKCS#11 module. */
const signers = ["knot.service", "named.service"];

export async function checkUnits(run: DoctorRun): Promise<void> {
  const systemctl = findProgram("systemctl");
  if (systemctl === undefined || !existsSync("/run/systemd/system")) return;
  for (const { unit, dir } of renewalTimers()) {
    run.facts.units.set(unit, "UNIT");
    // Another user's home directory may be closed.
    if (process.geteuid?.() === 0 || existsSync(dirname(dir)))
      checkRenewedDirectory(run, unit, dir);
  }
  if (run.facts.units.size === 0) return;
  for (const { role, isJoined } of run.facts.residents)
    if (isJoined) await checkPersistence(run, layouts[role].state);
  run.recordCheck("the systemd units");
  const args = [
    "show",
    "--all",
    "-p",
    properties.join(),
    "--",
    "thsm-*",
    ...signers,
    ...run.facts.units.keys(),
  ];
  const { code, out, error } = await runToEnd(systemctl, args);
  if (code !== 0) throw new Error(`systemctl show failed: ${error.trim()}`);
  const units = parseUnits(out);
  const nowMs = Number(process.hrtime.bigint() / 1_000_000n);
  judgeUnits(run, units, nowMs);
  await checkServices(run, units, nowMs);
}

/** `nowMs` is by the monotonic clock. */
export async function checkServices(
  run: DoctorRun,
  units: ReadonlyMap<string, Unit>,
  nowMs: number,
): Promise<void> {
  for (const [name, unit] of units) {
    const [state, pid] = [unit.ActiveState, Number(unit.MainPID ?? 0)];
    const startedMs = Date.now() - nowMs + Number(unit.ActiveEnterTimestampMonotonic) / 1000;
    const [, instance] = /^thsm-node@([\w-]+)\.service$/.exec(name) ?? [];
    if (instance !== undefined && state === "active" && process.geteuid?.() === 0)
      checkSeal(run, units, { instance, startedMs });
    if (watched.test(name)) {
      if (state !== "inactive")
        await run.passes(name, () => checkNextStart(run, name, unit, startedMs));
      continue;
    }
    const isForeign = signers.includes(name);
    const restart = restartUnits([name]);
    if (state === "active" && pid > 0)
      await checkReplaced(run, { name, pid, startedMs, restart, isForeign });
    if (state !== "failed" || isForeign || name.startsWith("thsm-seal-check@")) continue;
    const line = await failureLineOf(unit.InvocationID ?? "");
    run.facts.checked.add(unit.Result ?? "");
    const hasFindings = name === "thsm-archive.service" && unit.ExecMainStatus === "3";
    const text = hasFindings
      ? publicly`${name} has failed, because the audit of the archive has findings, as after the loss of its volume; it logged: ${line ?? "no error"}`
      : publicly`${name} has failed (${unit.Result}); it logged: ${line ?? "no error"}`;
    run.report(
      "UNIT",
      text,
      `journalctl -e -u ${shellQuote(name)}    # correct the cause, then: ${restart.command}`,
      name,
    );
  }
}

async function checkPersistence(run: DoctorRun, dir: string): Promise<void> {
  if ((await statfs(dir).catch(() => undefined))?.type !== tmpfsMagic) return;
  run.facts.checked.add(dir);
  const text = publicly`${dir} is on a tmpfs, so its contents are lost at the next reboot: move them to a disk`;
  run.report("UNIT", text, `findmnt -T ${dir}`);
}

function checkRenewedDirectory(run: DoctorRun, unit: string, dir: string): void {
  if (existsSync(join(dir, "plan.toml"))) return;
  const text = publicly`${unit} renews the certificates from ${dir}, which has no plan.toml: put the cluster's directory back, or enable the timer for its new path (docs/operate/credentials.md)`;
  run.report(
    "UNIT",
    text,
    `systemctl disable --now ${shellQuote(unit)}    # only after you have enabled the new timer`,
    dir,
  );
}

/** The output of `systemctl show`, by unit. */
export function parseUnits(text: string): Map<string, Unit> {
  const units = text
    .split("\n\n")
    .map((block): Unit =>
      Object.fromEntries(
        Array.from(block.matchAll(/^(\w+)=(.*)$/gm), ([, key, value]) => [key, value]),
      ),
    );
  return new Map(units.map((unit) => [unit.Id ?? "", unit]));
}

/** `nowMs` is by the monotonic clock, which stands still while a workstation is suspended. */
export function judgeUnits(run: DoctorRun, units: ReadonlyMap<string, Unit>, nowMs: number): void {
  for (const [name, code] of run.facts.units) {
    const [unit, quoted] = [units.get(name), shellQuote(name)];
    const [boot, load] = [unit?.UnitFileState, unit?.LoadState];
    // A restart of a masked unit fails.
    const blocksRestart = load === "masked" && watched.test(name.replace(".socket", ".service"));
    const report = (text: Wording, command: string): void =>
      run.add({ warning: "unit-fault", code, ...text, fix: command, blocksRestart }, name);
    // The programs may run under another service manager.
    if (unit === undefined || load === "not-found") continue;
    if (boot === "disabled" || boot === "masked") {
      const now = name.endsWith(".service") ? "" : "--now ";
      report(
        publicly`${name} is ${boot}, so it will not start after a reboot`,
        `systemctl unmask ${quoted} && systemctl enable ${now}${quoted}`,
      );
    } else if (load !== "loaded") {
      report(
        publicly`${name} cannot be loaded (${load}), so it will not start again`,
        `systemctl status ${quoted}; systemctl cat ${quoted}`,
      );
    } else if (!name.endsWith(".service") && unit.ActiveState === "inactive") {
      report(publicly`${name} is stopped`, `systemctl start ${quoted}`);
    } else if (name.endsWith(".timer") && name !== reportTimer) {
      judgeJob(run, unit, units.get(unit.Unit ?? ""), nowMs);
    }
  }
}

function msOf(microseconds: string = "0"): number {
  return Number(microseconds) / 1000;
}

function judgeJob(run: DoctorRun, timer: Unit, service: Unit | undefined, nowMs: number): void {
  const name = timer.Unit ?? "";
  if (service?.LoadState === "masked") {
    run.report(
      "UNIT",
      `${name} is masked, so its timer cannot start it`,
      `systemctl unmask ${shellQuote(name)}`,
      name,
    );
  }
  const [next] = /\d{4}-\d\d-\d\d/.exec(timer.NextElapseUSecRealtime ?? "") ?? [];
  if (Date.parse(next ?? "") - Date.now() > overdueMs) {
    const text = `${name} must run at least daily, but its timer starts it next on ${next}`;
    run.report("UNIT", text, `systemctl cat ${shellQuote(timer.Id ?? "")}`, name);
  }
  // A failure has a finding of its own.
  if (service?.ActiveState !== "inactive") return;
  const endedMs = msOf(service.ExecMainExitTimestampMonotonic);
  if (endedMs > 0)
    run.facts.jobs.push({ kind: "unit", subject: name, timeMs: Date.now() - (nowMs - endedMs) });
  const idleMs = nowMs - Math.max(endedMs, msOf(timer.ActiveEnterTimestampMonotonic));
  if (idleMs <= overdueMs) return;
  const text = `${name} has not run for ${Math.floor(idleMs / dayMs)} days, although its timer is active`;
  run.report(
    "UNIT",
    text,
    `systemctl list-timers 'thsm-*'; systemctl status ${shellQuote(name)}`,
    name,
  );
}
