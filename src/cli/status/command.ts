/**
 * `thsm status`: reports availability, misbehaving nodes and free capacity.
 *
 * @module
 */
import { setTimeout as delay } from "node:timers/promises";
import type { Command } from "commander";
import { describeError, HsmError } from "../../errors.js";
import {
  configFile,
  print,
  printMessage,
  warnOfUnusedFlag,
  type GlobalOptions,
} from "../context.js";
import { installedViewer, isNodeOrServer, printHostStatus } from "./host.js";
import { statusMetrics, writeMetrics } from "./metrics-file.js";
import { localFindings, withLocalFaults } from "./local.js";
import { formatStatus } from "./text.js";
import { actAs, userFor } from "./user.js";
import { clusterStatus, UnseenStatusError } from "../../diagnosis/index.js";

interface StatusFlags {
  readonly as?: string;
  readonly metrics?: string;
  readonly watch?: boolean;
}

const watchMs = 2000;

export function addStatusCommand(program: Command): void {
  program
    .command("status")
    .description(
      "show whether signing works, and the state of nodes, keys, streams and NATS servers",
    )
    .option(
      "--as <file>",
      "log in with this client.toml, operator.toml or auditor.toml (default: --config, then $THSM_OPERATOR_CONFIG, $THSM_CONFIG or this host's own)",
    )
    .option("--metrics <file>", "also write Prometheus metrics to this file (docs/metrics.md)")
    .option("--watch", "repeat until interrupted, even while NATS is unreachable")
    .addHelpText(
      "after",
      `
The first line shows whether signing works, and how many more nodes and NATS
servers may fail. Only nodes that have verified their share of a key count. An
auditor sees everything. A client cannot see the sizes of the streams, and an
operator cannot see response times. On a terminal, nodes and streams are shown
as tables. Scripts should prefer --json, which has each key's margin and a code
for each warning. A client also checks its own daemon, PIN attempts, pkcs11.conf
and Knot's configuration. Root acts as the configuration's owner, and also checks
Knot's login, zones and keys. A node or a NATS server cannot see the cluster, and
shows the findings of 'thsm doctor'. See docs/monitoring.md, “Status”.

Example:
  thsm status --as cluster/workstation/operator.toml

Exit codes: 0 no warnings, 1 usage error, 2 NATS is unreachable or the
configuration is invalid, 3 there are warnings.`,
    )
    .action(async (flags: StatusFlags) => {
      const options = program.opts<GlobalOptions>();
      const isChosen = options.config !== undefined;
      if (isChosen && flags.as !== undefined) warnOfUnusedFlag("--config", "with --as");
      const standard = isChosen ? undefined : process.env["THSM_OPERATOR_CONFIG"];
      const named = flags.as ?? standard ?? options.config ?? process.env["THSM_CONFIG"];
      const viewer = named ?? installedViewer();
      // Monitoring runs are not interactive, so they can afford the full wait.
      const isQuick = flags.watch !== true && flags.metrics === undefined;
      if (viewer === undefined && isQuick && isNodeOrServer())
        return await printHostStatus(options);
      const file = viewer ?? configFile(options);
      const user = await userFor(file);
      for (;;) {
        try {
          const seen = await actAs(user, file, () => clusterStatus(file, { isQuick }));
          const local = await localFindings(file, user);
          const findings = [...seen.findings, ...local];
          const status = {
            ...seen,
            standing: withLocalFaults(seen.standing, local),
            findings,
            warnings: findings.map(({ text }) => text),
          };
          if (flags.metrics !== undefined) await writeMetrics(flags.metrics, statusMetrics(status));
          print(options, status, formatStatus(status, process.stdout.isTTY));
          process.exitCode = status.warnings.length > 0 ? 3 : 0;
        } catch (error) {
          if (error instanceof UnseenStatusError) {
            const { standing } = error;
            if (flags.metrics !== undefined) {
              await writeMetrics(flags.metrics, statusMetrics({ standing }));
            }
            print(options, { version: 1, standing }, standing.summary);
          }
          // With --watch, keep polling through an outage, so that the recovery is shown.
          if (flags.watch !== true || !isOutage(error)) throw error;
          printMessage(`${new Date().toISOString()}  ${describeError(error)}`);
        }
        if (flags.watch !== true) return;
        await delay(watchMs);
      }
    });
}

function isOutage(error: unknown): boolean {
  return error instanceof HsmError && error.code === "ERR_BROKER_UNREACHABLE";
}
