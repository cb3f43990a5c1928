/** @module Gives a host's files to its service's user, and starts its systemd units. */
import { existsSync } from "node:fs";
import { HsmError } from "../../base/errors.js";
import { requireArithmetic } from "../../node/index.js";
import { printMessage } from "../../base/process/terminal.js";
import { ownerOf } from "../../base/process/trust.js";
import { type Host, asHost } from "./host.js";
import { layouts, reportTimer } from "../../deployment/layouts.js";
import { runProgram, runSystemTool } from "../../base/process/run-program.js";

const reportService = "thsm-report.service";
/** The users of the DNS servers that Debian packages. */
const applicationUsers = ["knot", "bind", "pdns", "opendnssec"];

/** Call this before anything is written. @throws HsmError `ERR_INVALID_ARGUMENT`, `ERR_INVALID_CONFIG` */
export async function requireServices(
  { role, dir }: Host,
  state: string | undefined,
): Promise<void> {
  const layout = layouts[role];
  if (layout.user === undefined) return;
  if (role === "node") requireArithmetic();
  if (process.geteuid?.() !== 0) refuse("run this command as root");
  if (dir !== layout.dir) refuse(`the units of this role use ${layout.dir}: move ${dir} there`);
  if (state !== undefined && state !== layout.state)
    refuse(`the units of this role use ${layout.state}`);
  if (!existsSync("/run/systemd/system")) refuse("systemd is not running");
  if (!(await succeeds("systemctl", "cat", ...layout.units)))
    refuse(
      `install the package threshold-hsm${role === "server" ? "-nats" : ""}, which has ${layout.units.join(" and ")}`,
    );
}

/** Returns whether it has changed an owner, a group or the state of a unit. @throws HsmError `ERR_INVALID_CONFIG` */
export async function startServices({ role, dir }: Host, restarts: boolean): Promise<boolean> {
  const { user, units, state } = layouts[role];
  if (user === undefined) return false;
  const states = (): Promise<string> =>
    runSystemTool(
      "systemctl",
      "show",
      "--property=ActiveState,UnitFileState",
      ...units,
      reportTimer,
    );
  const before = await states();
  let changed = ownerOf([dir])?.name !== user || !existsSync(state);
  // chown changes the directory last, so a repetition after a crash still gets here. -P follows no link.
  for (const one of role === "node" && existsSync(state) ? [state, dir] : [dir])
    if (ownerOf([one])?.name !== user)
      await runSystemTool("chown", "-R", "-P", `${user}:`, `${one}/`);
  // chmod may follow a link that appears while it runs. The doctor reports a file that the user cannot change.
  await asHost(dir, () => runProgram("chmod", ["-R", "go-w", `${dir}/`]));
  if (!existsSync(state))
    await runSystemTool("install", "-d", "-o", user, "-g", user, "-m", "700", state);
  // Debian's unit would keep the port.
  if (role === "server" && (await succeeds("systemctl", "cat", "nats-server.service")))
    await runSystemTool("systemctl", "disable", "--now", "nats-server.service");
  for (const name of role === "client" ? applicationUsers : []) {
    const groups: string = await runSystemTool("id", "-nG", name).catch(() => user);
    if (groups.trim().split(" ").includes(user)) continue;
    await runSystemTool("usermod", "-aG", user, name);
    changed = true;
    printMessage(
      `added the user ${name} to the group ${user}, so that it can reach the daemon after its next restart`,
    );
  }
  await succeeds("systemctl", "reset-failed", ...units);
  // The socket stays open, so that applications only wait.
  const services = units.filter((unit) => unit.endsWith(".service"));
  if (restarts && services.length > 0) await runSystemTool("systemctl", "try-restart", ...services);
  await runSystemTool("systemctl", "enable", "--now", ...units);
  await runSystemTool("systemctl", "enable", "--now", reportTimer);
  return changed || before !== (await states());
}

/** Until its next report, `thsm status` would show the faults that a host had before it joined. A failed report shows as missing. */
export async function reportAgain(hosts: readonly Host[]): Promise<void> {
  if (hosts.every(({ role }) => layouts[role].user === undefined)) return;
  // A run that is in progress may have read the earlier files.
  await succeeds("systemctl", "restart", reportService);
}

function succeeds(program: string, ...words: string[]): Promise<boolean> {
  return runSystemTool(program, ...words).then(
    () => true,
    () => false,
  );
}

function refuse(text: string): never {
  throw new HsmError(
    "ERR_INVALID_ARGUMENT",
    `${text}. To only write the files, specify --no-services`,
  );
}
