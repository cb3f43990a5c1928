/** @module Whether a systemd service could start again: its program, its user, and its unit's overrides. */
import { existsSync } from "node:fs";
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { findProgram } from "../../../base/process/find-program.js";
import { authorsOf } from "../../../base/process/trust.js";
import { publicly } from "../public-text.js";
import type { DoctorRun } from "../doctor-run.js";
import { restartUnits, shellQuote } from "../fix-commands.js";
import { runToEnd } from "../../../base/process/run-program.js";
import { changedSince } from "./service.js";
import type { Unit } from "./unit-properties.js";

/** V8 raises SIGTRAP if it is denied memory, and a filter of system calls sends SIGSYS. */
const sandboxCrash = /^(signal|core-dump) (5|31)$/;

export async function checkNextStart(
  run: DoctorRun,
  name: string,
  unit: Unit,
  startedMs: number,
): Promise<void> {
  const fail = (fault: string, command: string): void =>
    run.add({
      code: "UNIT",
      ...publicly`${name} could not start again, because ${fault}`,
      fix: command,
      blocksRestart: true,
    });
  const [, program] = /path=(\/\S+\/(?:thsm-[\w-]+|nats-server)) /.exec(unit.ExecStart ?? "") ?? [];
  // A light run has just started from the same package and Node.js.
  const isTried = run.isLight && program?.includes("/thsm-") === true && existsSync(program);
  if (program !== undefined && !isTried && authorsOf(program).length === 0) {
    const { code, error } = await runToEnd(program, ["--version"]);
    const owner = program.endsWith("nats-server") ? "threshold-hsm-nats" : "threshold-hsm";
    if (code !== 0)
      fail(
        `${program} does not run (${error.trim().split("\n")[0] || "it crashes"})`,
        `apt-get install --reinstall ${owner}`,
      );
  }
  const getent = findProgram("getent");
  for (const [kind, database] of [
    ["User", "passwd"],
    ["Group", "group"],
  ] as const) {
    const wanted = unit[kind];
    if (!wanted || getent === undefined || (await runToEnd(getent, [database, wanted])).code !== 2)
      continue;
    fail(
      `${wanted} is no longer in the ${database} database`,
      `diff /etc/${database}- /etc/${database}    # put the line back, with the id that the service's files have`,
    );
  }
  const quoted = shellQuote(name);
  if (unit.MemoryDenyWriteExecute === "yes" && name !== "thsm-nats.service") {
    const text = publicly`${name} cannot start with MemoryDenyWriteExecute, because Node.js compiles code at run time`;
    const fix = `systemctl edit ${quoted}    # under [Service], set MemoryDenyWriteExecute=no`;
    return run.reportAs("unit-fault", "SETTING_WRONG", text, fix);
  }
  const overrides = await overridesOf(name, unit);
  if (unit.ActiveState !== "active") {
    if (overrides.length === 0 || !sandboxCrash.test(`${unit.Result} ${unit.ExecMainStatus}`))
      return;
    const text = publicly`${name} crashes with unit settings that are not the package's (${overrides.join(", ")})`;
    const fix = `systemctl cat ${quoted}    # remove the added restrictions, and start it again`;
    return run.reportAs("unit-fault", "SETTING_WRONG", text, fix);
  }
  // Only a start shows whether a service can run with settings that are not the package's.
  const changed = await changedSince(overrides, startedMs);
  if (changed.length === 0) return;
  const text = publicly`${changed.join(", ")} changed after ${name} started, so nobody knows whether it can start again: restart it while you watch, and while the status has no other warning`;
  run.report("UNIT", text, restartUnits([name], "systemctl daemon-reload"));
}

/** Includes the files that systemd has not loaded yet. */
async function overridesOf(name: string, unit: Unit): Promise<string[]> {
  const files = `${unit.FragmentPath} ${unit.DropInPaths}`.split(" ");
  for (const one of [name, name.replace(/@.*\./, "@.")]) {
    const path = `/etc/systemd/system/${one}`;
    const entries = await readdir(`${path}.d`).catch(() => []);
    files.push(
      path,
      ...entries.flatMap((entry) => (entry.endsWith(".conf") ? join(`${path}.d`, entry) : [])),
    );
  }
  return [...new Set(files)].filter((file) => /^\/(etc|run)\//.test(file));
}
