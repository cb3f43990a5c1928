/** @module `thsm status`: is everything there, does somebody lie, is there room. */
import { setTimeout as delay } from "node:timers/promises";
import type { Command } from "commander";
import {
  clusterStatus,
  oneLine,
  UnseenStatusError,
  type ClusterStatus,
  type NodeStatus,
} from "../client/index.js";
import { describeError, HsmError } from "../errors.js";
import { configFile, print, say, type GlobalOptions } from "./context.js";
import { statusMetrics, writeMetrics } from "./metrics-file.js";

interface StatusFlags {
  readonly as?: string;
  readonly metrics?: string;
  readonly watch?: boolean;
}

const watchMs = 2000;

export function addStatusCommand(program: Command): void {
  program
    .command("status")
    .description("show nodes, culprits and suspects, keys, streams and the server")
    .option(
      "--as <file>",
      "client.toml, operator.toml or auditor.toml (default: $THSM_OPERATOR_CONFIG, then --config)",
    )
    .option("--metrics <file>", "also leave the figures there, for Prometheus (docs/metrics.md)")
    .option("--watch", "again and again, also while NATS is away, until it is interrupted")
    .addHelpText(
      "after",
      `
The first line says whether signing works now, and how many nodes and NATS servers may still fail.
A client does not see the streams, an operator not how long answers take; an auditor sees all.
  thsm status --as /etc/thsm/auditor.toml
Exit code: 0 no warnings, 3 there are some, 2 NATS cannot be reached or the file is wrong.`,
    )
    .action(async (flags: StatusFlags) => {
      const options = program.opts<GlobalOptions>();
      const isChosen = options.config !== undefined;
      const standard = isChosen ? undefined : process.env["THSM_OPERATOR_CONFIG"];
      const file = flags.as ?? standard ?? configFile(options);
      // Nobody waits for a monitor.
      const isQuick = flags.watch !== true && flags.metrics === undefined;
      for (;;) {
        try {
          const status = await clusterStatus(file, { isQuick });
          if (flags.metrics !== undefined) {
            const { standing, nodes, streams } = status;
            await writeMetrics(flags.metrics, statusMetrics(standing, nodes, streams));
          }
          print(options, status, formatStatus(status));
          process.exitCode = status.warnings.length > 0 ? 3 : 0;
        } catch (error) {
          if (error instanceof UnseenStatusError) {
            const { standing } = error;
            if (flags.metrics !== undefined) {
              await writeMetrics(flags.metrics, statusMetrics(standing));
            }
            print(options, { version: 1, standing }, standing.summary);
          }
          // Who watches wants to see the end of an outage, too.
          if (flags.watch !== true || !isOutage(error)) throw error;
          say(`${new Date().toISOString()}  ${describeError(error)}`);
        }
        if (flags.watch !== true) return;
        await delay(watchMs);
      }
    });
}

function isOutage(error: unknown): boolean {
  return error instanceof HsmError && error.code === "ERR_BROKER_UNREACHABLE";
}

function formatStatus(status: ClusterStatus): string {
  const { standing, nodes, blames, keys, backups, streams, server, seenBy, role, time } = status;
  const { warnings, notes } = status;
  const count = Object.entries(keys).map(([state, number]) => `${number} ${state}`);
  const lines = [
    standing.summary,
    `${time}, as ${role} ${seenBy} sees it; nats-server ${server}`,
    ...nodes.map(formatNode),
    ...blames.flatMap(({ node, verdict, code, time: since, by, text, evidence, seq }) => [
      `${verdict.toUpperCase()} ${node}, ${code}, since ${since}, says client ${by}`,
      `    ${text}`,
      `    evidence ${evidence.join(" ") || "none"}, entry ${seq} of THSM_AUDIT`,
    ]),
    `keys: ${count.join(", ")}`,
    ...backups.map(
      (one) =>
        `backup: any ${one.opening} of ${one.custodians.join(", ")} can open ${one.keys.length === 1 ? "key" : "keys"} ${one.keys.join(", ")}, refreshed or not`,
    ),
    ...(streams ?? []).map(
      ({ stream, messages, bytes, maxBytes, lastsMs }) =>
        `${stream.padEnd(10)} ${messages} messages, ${((100 * bytes) / maxBytes).toFixed(1)} % full${lasts(lastsMs)}`,
    ),
    ...notes.map((text) => `note: ${text}`),
    ...warnings.map((text) => `WARNING ${text}`),
  ];
  return lines.map(oneLine).join("\n");
}

function lasts(ms: number | undefined): string {
  const days = Math.floor((ms ?? Infinity) / 86_400_000);
  return days > 3650 ? "" : `, all of it in ${days} days`;
}

function formatNode({ node, alive, boot, beat, queued, activeKeys, ...rest }: NodeStatus): string {
  const { clockMs, lag, latencyMs, software, sharesPerSecond } = rest;
  if (!alive) return `${node}  not heard`;
  const parts = [
    `up ${beat} s`,
    `boot ${boot?.slice(0, 6)}`,
    ...(software === undefined ? [] : [`version ${software}`]),
    `${activeKeys} keys`,
    `${queued} queued`,
    ...(sharesPerSecond === undefined ? [] : [`${sharesPerSecond} shares/s`]),
    `clock ${clockMs} ms`,
    ...(latencyMs === undefined ? [] : [`last answer ${latencyMs} ms`]),
    ...(lag === undefined ? [] : [`lag ${lag}`]),
  ];
  return `${node}  ${parts.join(", ")}`;
}
