/**
 * Converts each warning of `thsm status` into a finding with a suggested command.
 *
 * @module
 */
import { streamNames } from "../../streams/subjects.js";
import { reportExpiries } from "./certificates.js";
import type { DoctorCode } from "../doctor-codes.js";
import { editor, onWorkstation, shellQuote } from "./fix-commands.js";
import type { DoctorRun } from "./doctor-run.js";
import { restart } from "./servers.js";
import {
  findLostStore,
  maxClockSkewMs,
  reportAltered,
  reportFull,
  reportMissing,
  reportNoConsumer,
  reportNoLeader,
  storeHint,
} from "./streams.js";
import {
  clusterStatus,
  type ClusterStatus,
  type NodeStatus,
  type StatusFinding,
  type WarningCode,
} from "../index.js";

const sync = "timedatectl set-ntp true";
const onItsHost = "thsm doctor    # on NODE";
const onServers = "thsm doctor    # on each NATS server";
const listStatements = "thsm statement list    # on the ceremony host";
const addClient = onWorkstation("thsm cluster change --dir ./cluster --token NAME=CLIENTS");
const asClient = (command: string): string =>
  `runuser -u thsm -- thsm key ${command}    # on a name server`;

/** NODE and KEY in a command stand for the warning's node and its first key. */
export const fixes: Partial<Record<WarningCode, readonly [DoctorCode, command: string]>> = {
  "server-away": ["SERVER_AWAY", onServers],
  "server-stopped": [
    "JETSTREAM_OFF",
    `thsm doctor; ${restart}    # on that server; correct its findings before the restart`,
  ],
  "agent-down": ["AGENT", onServers],
  "agent-behind": ["AGENT", onServers],
  "agent-warning": ["AGENT", onServers],
  "archive-overdue": [
    "STATUS",
    "systemctl enable --now thsm-archive.timer    # on that auditor's host",
  ],
  "server-behind": ["STATUS", onServers],
  "permission-denied": ["PERMISSION_MISSING", onServers],
  "node-away": [
    "NODE_AWAY",
    "thsm doctor    # on its host, for the cause; if it was only stopped: systemctl start thsm-node@node",
  ],
  "node-twice": [
    "NODE_TWICE",
    "systemctl disable --now thsm-node@node    # on the copy's host; then replace the node before you restart the original, whose journal lacks the copy's messages (docs/members.md, “Replace a node”)",
  ],
  "node-halted": ["NODE_REFUSES", "thsm audit verify    # as the auditor; see docs/incidents.md"],
  "node-disk-full": ["DISK_FULL", onItsHost],
  "request-lifetime": [
    "SETTING_WRONG",
    `${editor} /etc/thsm/node.toml && systemctl restart thsm-node@node    # on NODE`,
  ],
  "cluster-file-differs": [
    "SETTING_WRONG",
    "cp cluster/NAME/cluster.toml /etc/thsm/    # on the outdated host, with the file from the admin workstation; then restart thsm-node@node or thsm-pkcs11d there",
  ],
  "client-without-token": ["TOKEN_WRONG", addClient],
  "key-without-client": ["TOKEN_WRONG", addClient],
  "share-unusable": ["KEY_SHARES", onItsHost],
  "share-unrecorded": [
    "KEY_SHARES",
    "thsm audit verify    # erase nothing before you know the cause",
  ],
  "older-shares": ["KEY_SHARES", asClient("show KEY")],
  "key-needs-restore": [
    "KEY_SHARES",
    "thsm doctor    # on each of those nodes; only if their shares are gone, follow docs/backup.md",
  ],
  "key-destroyed": ["KEY_SHARES", asClient("keep KEY")],
  "key-without-quorum": ["KEY_SHARES", "thsm doctor    # on each of those nodes"],
  "key-at-risk": ["KEY_SHARES", asClient("redeal --help")],
  "key-not-moved": ["KEY_SHARES", asClient("redeal --all")],
  "redeal-unfinished": [
    "STATUS",
    "thsm key show KEY    # if nobody ordered this redeal, veto it on a node with thsm node reject, and treat the client as compromised",
  ],
  "key-unconfirmed": ["KEY_SHARES", "thsm doctor    # on each of those nodes"],
  "resharing-limit": ["STATUS", asClient("redeal KEY --dealer")],
  "key-locked": ["STATUS", "thsm key guard --help    # on the ceremony host"],
  "guard-pending": ["STATUS", "thsm node approve    # on each node; get the id from an approver"],
  "guard-incomplete": ["STATUS", listStatements],
  "veto-incomplete": ["STATUS", listStatements],
  "approvals-end": ["STATUS", "thsm ceremony plan --help    # on the ceremony host"],
  "refresh-unfinished": ["STATUS", asClient("refresh KEY")],
};

export async function checkCluster(run: DoctorRun, configFile: string): Promise<void> {
  run.recordCheck(`the status of the nodes and keys, using ${configFile}`);
  const status = await clusterStatus(configFile);
  checkClocks(run, status.nodes);
  for (const { node, verdict, text } of status.blames) {
    const command = `thsm node clear ${shellQuote(node)} --reason "memory replaced"    # as the operator`;
    const remedy =
      "repair or replace the node before you clear it (docs/incidents.md, “A misbehaving node”)";
    run.report("NODE_REFUSES", `node ${node} is a ${verdict}: ${text}; ${remedy}`, command);
  }
  for (const finding of status.findings) relay(run, finding, status);
}

function relay(run: DoctorRun, finding: StatusFinding, status: ClusterStatus): void {
  const { code, text, node, keys: [key = "KEY"] = [] } = finding;
  const stream = Object.values(streamNames).find((name) => text.startsWith(name)) ?? text;
  const has = (one: DoctorCode): boolean => run.findings.some((found) => found.code === one);
  // Other checks have already reported these in more detail.
  if (code === "clock-off" || code === "node-blamed") return;
  if (code === "server-away" && has("SERVER_AWAY")) return;
  if (code === "client-without-token" && has("TOKEN_WRONG")) return;
  if (code === "permission-denied" && node === undefined && has("PERMISSION_MISSING")) return;
  if (code === "no-signing" && run.findings.some((one) => one.code !== "SERVER_OLD")) return;
  const isStoreGone = status.standing.servers.missing.length > 0;
  const isLimited = run.findings.some((one) => one.text.includes("has max_payload"));
  const isStopped = status.standing.servers.stopped.length > 0;
  if (code === "server-stopped" && isLimited) return;
  if (code === "cannot-publish" && (isStoreGone || isLimited || isStopped)) return;
  if (code === "key-destroyed" && run.has("KNOT_ZONE", key)) return;
  // The findings on the nodes already name the cause.
  if (
    code === "key-without-quorum" &&
    status.findings.some((one) => one.code === "request-lifetime")
  )
    return;
  if (code === "node-halted" && isStoreGone && findLostStore(run, node ?? "", text)) return;
  if (code === "stream-missing") reportMissing(run, status.standing.servers.missing);
  else if (code === "stream-leaderless") reportNoLeader(run, text);
  else if (code === "stream-misconfigured") reportAltered(run, stream, text);
  else if (code === "stream-full" || code === "stream-filling") reportFull(run, stream, text);
  else if (code === "consumer-missing") reportNoConsumer(run, node ?? text, text);
  else if (code === "certificate-ends" && node === undefined) reportExpiries(run, [text]);
  else {
    // A guard forbids the dealer that this command would use.
    const isForbidden =
      code === "resharing-limit" && status.guardedKeys?.some(({ keyId }) => keyId === key) === true;
    const [found, command] = (isForbidden ? undefined : fixes[code]) ?? [
      "STATUS",
      node ? onItsHost : "thsm status",
    ];
    const isOurFileOld = status.findings.some(
      (one) => one.code === "cluster-file-differs" && !one.node,
    );
    const caveat =
      code === "node-away" && isOurFileOld
        ? "; it may have been retired, if this host's cluster.toml is outdated"
        : "";
    const subject = code === "node-away" || code === "node-halted" ? node : undefined;
    const filled = command.replaceAll(/\b(NODE|KEY)\b/g, (name) =>
      shellQuote(name === "KEY" ? key : (node ?? name)),
    );
    run.report(
      found,
      text + caveat + (code === "node-halted" ? storeHint(text) : ""),
      filled,
      subject,
    );
  }
}

/** If most nodes appear to be off, this machine's clock is the wrong one. */
function checkClocks(run: DoctorRun, nodes: readonly NodeStatus[]): void {
  const heard = nodes.filter(({ clockMs }) => clockMs !== undefined);
  const off = heard.filter(({ clockMs = 0 }) => Math.abs(clockMs) > maxClockSkewMs);
  const isServerOff = run.has("CLOCK_OFF", "server");
  if (heard.length > 0) run.withdraw("CLOCK_OFF", "server");
  if (off.length > 0 && 2 * off.length > heard.length) {
    const seconds = Math.round(Math.abs(off[0]?.clockMs ?? 0) / 1000);
    const text = `this machine's clock differs from those of ${off.length} nodes by ${seconds} s`;
    run.report("CLOCK_OFF", text, sync);
    return;
  }
  if (isServerOff && heard.length > 0) {
    const text =
      "the clock of a NATS server differs from those of this machine and the nodes; run this on the NATS servers";
    run.report("CLOCK_OFF", text, sync);
  }
  for (const { node, clockMs = 0 } of off) {
    const text = `the clock of node ${node} is off by ${Math.round(clockMs / 1000)} s; run this on its host`;
    run.report("CLOCK_OFF", text, sync);
  }
}
