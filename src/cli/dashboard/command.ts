/** @module `thsm dashboard`: the status as one page, served together with the cluster's metrics, or written to a file. */
import { isIP } from "node:net";
import { InvalidArgumentError } from "commander";
import { readLastAudit } from "../../audit/index.js";
import { installedRoleOf } from "../../deployment/layouts.js";
import { UnseenStatusError } from "../../health/index.js";
import { checkOwnHost, statusOnHost } from "../../health/host-status.js";
import { findingsIn } from "../../health/cluster/machines.js";
import { readMachine } from "../../health/cluster/viewer.js";
import { codeOf, describeError } from "../../base/errors.js";
import { writeFileDurably } from "../../identity/secret-file.js";
import { repeatIfPaused } from "../../base/process/paused.js";
import { becomeUser } from "../../base/process/users.js";
import type { MachineReport } from "../../streams/channels/machine-report.js";
import { integerBetween } from "../parse.js";
import { viewerOf } from "../status/command.js";
import { renderDashboard } from "../../health/views/dashboard/page.js";
import { serveDashboard } from "../../health/views/dashboard/server.js";
import { pathsIn, userFor } from "../../base/process/service-user.js";
import { printMessage } from "../../base/process/terminal.js";
import { accountForKsks } from "../../admin/auditing/ksk-accounting.js";
import { keepKeyState } from "../../health/cluster/key-state.js";
import { Monitor, unknown, type Check } from "./monitor.js";
import { command, type Context, type Row } from "../row.js";

/** The checks of this host cost more than the status. */
const ownMs = 15_000;
/** Suits a file that is written every minute. */
const fileMs = 180_000;

export const dashboardCommand: Row = command({
  description: "show the status as a live, read-only web page, and serve its metrics",
  flags: {
    "--listen <address>": {
      help: "listen on this IP address",
      parse: ipAddress,
      default: "127.0.0.1",
    },
    "--port <port>": {
      help: "listen on this port; 0 chooses a free one",
      parse: integerBetween(0, 65_535),
      default: 8053,
    },
    "--out <file>": {
      help: "write the page to this file once, and exit",
      conflicts: ["port", "listen"],
      writes: "file",
    },
  },
  help: `
The page shows what 'thsm status' finds, and also deadlines, pending approvals
and recent events. It has no secret and no approval code, but every user of this
host can open it. To see it from elsewhere, forward the port with SSH. With
--listen, anyone who can reach that address can open it.

Prometheus finds the cluster's metrics at /metrics. thsm-monitor.service runs
this command. On an auditor, it also accounts for the KSKs' signatures: see
'thsm audit ksk'.
See docs/operate/monitoring.md, “Dashboard”.

Example:
  ssh -L 8053:127.0.0.1:8053 ns1.example.net thsm dashboard`,
  exitCodes: { 3: "the file shows warnings" },
  async run({ listen, port, out }, context) {
    const file = viewerOf(context, undefined);
    if (out === undefined) return await serve(context, file, listen, port);
    const snapshot = {
      ...(await look(file, await checkOwnHost(file), true)),
      freshMs: fileMs,
      samples: [],
    };
    await writeFileDurably(out, renderDashboard(snapshot), 0o644);
    const isClean = snapshot.status?.findings.length === 0;
    return { value: { version: 1, file: out }, text: `wrote ${out}`, isClean };
  },
});

function ipAddress(text: string): string {
  if (isIP(text) === 0) throw new InvalidArgumentError("expected an IP address, such as 10.0.0.5");
  return text;
}

async function serve(
  context: Context,
  file: string,
  address: string,
  port: number,
): Promise<never> {
  // Root's checks of this host arrive with its reports.
  const user = userFor(file);
  if (user.uid !== process.geteuid?.()) becomeUser(user);
  const { role } = await readMachine(file);
  keepKeyState();
  const monitor = new Monitor(checksOf(file));
  const url = await serveDashboard(address, port, monitor);
  await monitor.update();
  context.report({
    value: { version: 1, url },
    text: `the dashboard is at ${url}; press Ctrl-C to stop it`,
  });
  if (role !== "auditor") return await monitor.repeat();
  const accounting = accountForKsks(file, printMessage, (report) => (monitor.ksks = report));
  return await Promise.race([monitor.repeat(), accounting]);
}

/** Only the first check throws, so that a mistake in the command ends it, and a later fault does not. */
function checksOf(file: string): () => Promise<Check> {
  // These roles sign nothing, and the sandbox of thsm-monitor.service would make other services look broken.
  const isWatcher = ["auditor", "operator"].includes(installedRoleOf(file) ?? "");
  let [own, ownAtMs]: [MachineReport[], number] = [[], -Infinity];
  let logged: string | undefined;
  const check = async (): Promise<Check> => {
    if (!isWatcher && performance.now() - ownAtMs > ownMs)
      [own, ownAtMs] = [await repeatIfPaused(() => checkOwnHost(file)), performance.now()];
    const seen = await repeatIfPaused(() => look(file, own, false));
    const [archive] = pathsIn(file, "archive");
    const audit =
      archive === undefined ? undefined : await readLastAudit(archive).catch(() => undefined);
    logged = "";
    return { ...seen, audit };
  };
  return () =>
    check().catch((error: unknown) => {
      if (logged === undefined) throw error;
      // The message may quote a file, so only the log has it.
      if (logged !== describeError(error)) printMessage((logged = describeError(error)));
      return unseen(
        unknown,
        `the check has failed with ${codeOf(error) || "an error"}: run thsm status on the dashboard's host`,
        own,
      );
    });
}

/** @throws as `statusOnHost`, unless NATS is unreachable */
async function look(file: string, own: readonly MachineReport[], isQuick: boolean): Promise<Check> {
  try {
    const status = await statusOnHost(file, own, isQuick);
    return { status, standing: status.standing, findings: status.findings, timeMs: Date.now() };
  } catch (error) {
    if (error instanceof UnseenStatusError)
      return unseen(error.standing, describeError(error), own);
    throw error;
  }
}

function unseen(standing: Check["standing"], text: string, own: readonly MachineReport[]): Check {
  const findings = [{ code: "no-signing", text } as const, ...own.flatMap(findingsIn)];
  return { standing, findings, timeMs: Date.now() };
}
