/** @module `thsm dashboard`: the status as one page, served on the loopback address or written to a file. */
import { setTimeout as delay } from "node:timers/promises";
import { Option, type Command } from "commander";
import { UnseenStatusError } from "../../diagnosis/index.js";
import { checkOwnHost, statusOnHost } from "../../diagnosis/host-status.js";
import { findingsIn } from "../../diagnosis/cluster/machines.js";
import { describeError } from "../../errors.js";
import { writeFileDurably } from "../../identity/secret-file.js";
import { becomeUser } from "../../process/users.js";
import type { MachineReport } from "../../streams/machine-report.js";
import { print, type GlobalOptions } from "../context.js";
import { integerBetween } from "../parse.js";
import { viewerOf } from "../status/command.js";
import { renderDashboard, withSample, type Snapshot } from "../../reports/dashboard/page.js";
import { servePage } from "../../reports/dashboard/server.js";
import { userFor } from "../../process/service-user.js";

interface DashboardFlags {
  readonly port: number;
  readonly out?: string;
}

const pauseMs = 1000;
/** The checks of this host cost more than the status. */
const ownMs = 15_000;
const liveMs = 15_000;
/** Suits a file that is written every minute. */
const fileMs = 180_000;

export function addDashboardCommand(program: Command): void {
  program
    .command("dashboard")
    .description("show the status as a live, read-only web page")
    .option(
      "--port <port>",
      "listen on this port of 127.0.0.1; 0 chooses a free one",
      integerBetween(0, 65_535),
      8053,
    )
    .addOption(
      new Option("--out <file>", "write the page to this file once, and exit").conflicts("port"),
    )
    .addHelpText(
      "after",
      `
The page shows what 'thsm status' finds, and also deadlines, pending approvals
and recent events. It has no secret and no approval code, but every user of this
host can open it. To see it from elsewhere, forward the port with SSH. See
docs/operate/monitoring.md, “Dashboard”.

Examples:
  thsm dashboard
  ssh -L 8053:127.0.0.1:8053 ns1.example.net thsm dashboard
  thsm dashboard --out status.html

Exit codes: 0 success, 1 usage error, 2 failure, 3 the file shows warnings.`,
    )
    .action(async ({ port, out }: DashboardFlags) => {
      const options = program.opts<GlobalOptions>();
      const file = viewerOf(options, undefined);
      if (out === undefined) return await serve(options, file, port);
      const snapshot = await look(file, await checkOwnHost(file), fileMs);
      await writeFileDurably(out, renderDashboard(snapshot), 0o644);
      print(options, { version: 1, file: out }, `wrote ${out}`);
      process.exitCode = snapshot.status?.findings.length === 0 ? 0 : 3;
    });
}

async function serve(options: GlobalOptions, file: string, port: number): Promise<never> {
  // Root's checks of this host arrive with its reports.
  const user = userFor(file);
  if (user.uid !== process.geteuid?.()) becomeUser(user);
  let [own, ownAtMs] = [await checkOwnHost(file), performance.now()];
  let snapshot = await look(file, own, liveMs);
  let page = renderDashboard(snapshot);
  const url = await servePage(port, () => page);
  print(options, { version: 1, url }, `the dashboard is at ${url}; press Ctrl-C to stop it`);
  for (;;) {
    await delay(pauseMs);
    const startMs = performance.now();
    if (startMs - ownAtMs > ownMs) [own, ownAtMs] = [await checkOwnHost(file), startMs];
    const next = await look(file, own, liveMs).catch((error: unknown) =>
      unseen(error, own, liveMs),
    );
    // A large cluster takes longer, and its page is not stale for that.
    snapshot = withSample(
      { ...next, freshMs: Math.max(liveMs, 3 * (performance.now() - startMs)) },
      snapshot,
    );
    page = renderDashboard(snapshot);
  }
}

/** @throws as `statusOnHost`, unless NATS is unreachable */
async function look(
  file: string,
  own: readonly MachineReport[],
  freshMs: number,
): Promise<Snapshot> {
  try {
    const status = await statusOnHost(file, own, false);
    return {
      status,
      standing: status.standing,
      findings: status.findings,
      timeMs: Date.now(),
      freshMs,
      samples: [],
    };
  } catch (error) {
    if (error instanceof UnseenStatusError) return unseen(error, own, freshMs);
    throw error;
  }
}

function unseen(error: unknown, own: readonly MachineReport[], freshMs: number): Snapshot {
  const standing =
    error instanceof UnseenStatusError
      ? error.standing
      : ({ signing: "unknown", summary: "CANNOT SEE WHETHER SIGNING WORKS" } as const);
  const findings = [
    { code: "no-signing", text: describeError(error) } as const,
    ...own.flatMap(findingsIn),
  ];
  return { standing, findings, timeMs: Date.now(), freshMs, samples: [] };
}
