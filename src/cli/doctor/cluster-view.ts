/** @module What `thsm status` says of the others, with what to type: nodes, their clocks, the streams. */
import { clusterStatus, type ClusterStatus, type NodeStatus } from "../../client/index.js";
import { restart } from "./servers.js";
import type { Round } from "./round.js";

const mostClockMs = 1000;
const restartNode = "systemctl restart thsm-node@node";

export async function lookAtCluster(round: Round, configFile: string): Promise<void> {
  round.look(`the status of the nodes, using ${configFile}`);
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
    const way =
      "repair or replace the node before you clear it (docs/incidents.md, “A misbehaving node”)";
    round.find("NODE_REFUSES", `node ${node} is a ${verdict}: ${text}; ${way}`, command);
  }
  const { missing, stopped } = standing.servers;
  if (missing.length > 0) {
    const text = `missing streams: ${missing.join(", ")}; if they existed before, provision them and then rebuild THSM_KEY with thsm cluster recover (docs/recovery.md)`;
    round.find("STREAM_MISSING", text, "thsm provision --dir ./cluster");
  }
  for (const server of stopped) {
    const text = `the NATS server ${server} has stopped storing messages because its disk is or was full; free space, then restart it`;
    round.find("DISK_FULL", text, `ssh ${server} ${restart}`);
  }
}

function lookAtNode(round: Round, { node, alive, halted, isTwice, lacks }: NodeStatus): void {
  if (!alive) {
    round.find("NODE_AWAY", `no heartbeat from node ${node}; run this on its host`, restartNode);
  }
  if (halted !== undefined) {
    const text = `node ${node} refuses to sign: ${halted} (docs/incidents.md, “The audit log was altered”)`;
    round.find("NODE_REFUSES", text, "thsm audit verify");
  }
  if (lacks === "room") {
    const text = `the disk of node ${node} is full, and the node does not sign until space is freed; run this on its host`;
    round.find("DISK_FULL", text, "df -h /var/lib/thsm");
  }
  if (isTwice === true) {
    const text = `two processes are running as node ${node}, which must never happen; run this on the host of the copy`;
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
    const text = `this machine's clock differs from those of ${off.length} nodes by ${seconds} s`;
    round.find("CLOCK_OFF", text, sync);
    return;
  }
  for (const { node, clockMs = 0 } of off) {
    const text = `the clock of node ${node} is off by ${Math.round(clockMs / 1000)} s; run this on its host`;
    round.find("CLOCK_OFF", text, sync);
  }
}
