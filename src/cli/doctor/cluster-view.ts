/** @module What `thsm status` says of the others, with what to type: nodes, their clocks, the streams. */
import { clusterStatus, type ClusterStatus, type NodeStatus } from "../../client/index.js";
import { restart } from "./servers.js";
import type { Round } from "./round.js";

const mostClockMs = 1000;
const restartNode = "systemctl restart thsm-node@node";

export async function lookAtCluster(round: Round, configFile: string): Promise<void> {
  round.look(`the nodes, as ${configFile} lets them be seen`);
  let status: ClusterStatus | undefined;
  const isSeen = await round.ask("SERVER_REFUSES", "thsm status --watch", async () => {
    status = await clusterStatus(configFile);
  });
  if (!isSeen || status === undefined) return;
  const { nodes, blames, standing } = status;
  lookAtClocks(round, nodes);
  for (const node of nodes) lookAtNode(round, node);
  for (const { node, verdict, text } of blames) {
    const command = `thsm node clear ${node} --reason "memory replaced"`;
    const way = "mend or replace it first (docs/troubleshooting.md, “A node that lies”)";
    round.find("NODE_REFUSES", `node ${node} is a ${verdict}: ${text}; ${way}`, command);
  }
  const { missing, stopped } = standing.servers;
  if (missing.length > 0) {
    const text = `there is no ${missing.join(", ")}; if there was, thsm cluster recover rebuilds THSM_KEY afterwards (docs/recovery.md)`;
    round.find("STREAM_MISSING", text, "thsm provision --dir ./cluster");
  }
  for (const server of stopped) {
    const text = `the NATS server ${server} stores nothing: its disk is full, or was`;
    round.find("DISK_FULL", text, `ssh ${server} ${restart}`);
  }
}

function lookAtNode(round: Round, { node, alive, halted, isTwice, lacks }: NodeStatus): void {
  if (!alive) {
    round.find("NODE_AWAY", `node ${node} is not heard; on its machine`, restartNode);
  }
  if (halted !== undefined) {
    const text = `node ${node} signs nothing: ${halted} (docs/troubleshooting.md, “When history was changed”)`;
    round.find("NODE_REFUSES", text, "thsm audit verify");
  }
  if (lacks === "room") {
    const text = `the disk of node ${node} is full: it signs nothing until there is room; on its machine`;
    round.find("DISK_FULL", text, "df -h /var/lib/thsm");
  }
  if (isTwice === true) {
    const text = `two processes are node ${node}: it must never run beside a copy; stop the copy, on its machine`;
    round.find("NODE_TWICE", text, "systemctl disable --now thsm-node@node");
  }
}

/** When most of the others agree, the clock that is wrong is ours. */
function lookAtClocks(round: Round, nodes: readonly NodeStatus[]): void {
  const heard = nodes.filter(({ clockMs }) => clockMs !== undefined);
  const off = heard.filter(({ clockMs = 0 }) => Math.abs(clockMs) > mostClockMs);
  const sync = "timedatectl set-ntp true";
  if (off.length > 0 && 2 * off.length > heard.length) {
    const seconds = Math.round(Math.abs(off[0]?.clockMs ?? 0) / 1000);
    const text = `this machine's clock and those of ${off.length} nodes are ${seconds} s apart`;
    round.find("CLOCK_OFF", text, sync);
    return;
  }
  for (const { node, clockMs = 0 } of off) {
    const text = `the clock of node ${node} is ${Math.round(clockMs / 1000)} s off; on its machine`;
    round.find("CLOCK_OFF", text, sync);
  }
}
