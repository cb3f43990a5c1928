/** @module Turns the view into the result of `thsm status`: the rules' findings, the verdict, the next step and the figures. Pure. */
import { rosterFingerprint } from "../../identity/roster-text.js";
import { addressOf } from "../../streams/connection/greetings.js";
import { receiptMs } from "../../streams/topics/receipts.js";
import { clusterDigest } from "../../streams/wire/cluster-digest.js";
import { faults } from "../faults.js";
import type { StatusFinding } from "../findings.js";
import { listAgents } from "./agents.js";
import { listGuardedZones } from "./approvals.js";
import { judgeCluster, judgeStanding } from "./health.js";
import { listMachines } from "./machines.js";
import { nextStep } from "./next-step.js";
import { listMargins } from "./reserves.js";
import { listCustodians } from "./rules/backups.js";
import { listGuardedKeys } from "./rules/guards.js";
import { rules } from "./rules/index.js";
import { listOlderShares } from "./rules/keys.js";
import { describeProposals } from "./rules/nodes.js";
import { applyRules, listAnswering } from "./rules/rule.js";
import { judgeSafety } from "./safety.js";
import { describeStreams } from "./stream-status.js";
import type { ClusterStatus, Deadline } from "./types.js";
import type { View } from "./view.js";
import { listZones } from "./zones.js";

export function judge(view: View): ClusterStatus {
  const { cluster, role, records, history } = view;
  const { findings, notes } = applyRules(rules, view);
  findings.push(...pageForOutage(view, findings));
  const keys = { proposed: 0, active: 0, abandoned: 0, destroyed: 0 };
  for (const { state } of records) keys[state] += 1;
  const names = new Map(records.map(({ keyId, name }) => [keyId, name]));
  const imported = new Set(
    records.flatMap(({ keyId, proposal }) => (proposal.imported ? keyId : [])),
  );
  const [zones, guardedKeys] = [listZones(view), listGuardedKeys(view)];
  const approvals = listGuardedZones(view).map(({ approval }) => approval);
  const status: ClusterStatus = {
    version: 1,
    standing: judgeStanding(view, findings),
    cluster: cluster.name,
    ...(view.developmentDir !== undefined && { developmentDir: view.developmentDir }),
    ...(zones.length > 0 && { zones }),
    time: new Date(view.nowMs).toISOString(),
    seenBy: view.name,
    role: role === "provisioner" ? "operator" : role,
    keys,
    margins: listMargins(view).map((one) => {
      const backupTime = one.hasBackup && history.backups.get(one.keyId)?.time;
      return Object.assign(
        one,
        backupTime && { backupTime },
        imported.has(one.keyId) && { isImported: true },
        { safety: judgeSafety(one, view) },
      );
    }),
    clusterDigest: clusterDigest(cluster),
    ...(cluster.roster && {
      roster: { version: cluster.roster.version, fingerprint: rosterFingerprint(cluster.roster) },
      machines: listMachines(view),
    }),
    tokens: cluster.tokens.map(({ name, clients }) => ({ name, clients })),
    ...(cluster.dealers && { dealers: cluster.dealers }),
    deadlines: listDeadlines(view),
    proposals: describeProposals(view),
    events: history.events.toReversed().map(({ seq: _seq, ...event }) => {
      const name = names.get(event.keyId ?? "");
      return name ? Object.assign({ name }, event) : event;
    }),
    olderShares: listOlderShares(view),
    backups: listCustodians(view),
    ...(guardedKeys.length > 0 && { guardedKeys, approvals }),
    nodes: view.nodes,
    blames: view.blames ?? [],
    server: view.serverVersion ?? "unknown",
    ...(role !== "client" && { streams: describeStreams(view) }),
    agents: listAgents(view),
    ...(view.tracker && { hasRoundTags: findings.every(({ code }) => code !== "key-lacks-tags") }),
    warnings: findings.map(({ text }) => text),
    findings,
    notes,
  };
  const next = nextStep(status);
  return next === undefined ? status : { ...status, standing: { ...status.standing, next } };
}

/** If the cluster may be unable to sign, something must page for that. A ticket does not, nor does a page for a zone or an archive. */
function pageForOutage(view: View, findings: readonly StatusFinding[]): StatusFinding[] {
  const { signing } = judgeCluster(view, findings);
  if (signing === "works" || findings.some(({ code }) => faults[code].isOutage)) return [];
  const fails =
    listMargins(view).length === 0 ? "a new key could not sign" : "not every key can sign";
  const fault = signing === "unknown" ? "status cannot confirm that the keys sign" : fails;
  const text = `${fault}: follow the other warnings, or run thsm doctor on the NATS servers`;
  return [{ code: "no-signing", text, runOn: listAnswering(view) }];
}

function listDeadlines(view: View): Deadline[] {
  const all = new Map<string, Deadline>();
  const add = (kind: string, subject: string, ms: number, machine?: string): void => {
    const time: string | null = new Date(ms).toJSON();
    if (time)
      all.set(`${kind} ${subject} ${time}`, { kind, subject, time, ...(machine && { machine }) });
  };
  for (const { kind, subject, endsMs } of view.expiries) {
    if (kind === "ca") add(kind, view.cluster.name, endsMs);
    else add(kind, subject === view.certFile ? view.name : addressOf(subject), endsMs);
  }
  for (const { name, deadlines } of view.reports)
    for (const { kind, subject, time } of deadlines) add(kind, subject, Date.parse(time), name);
  for (const { auditor, receipt, sinceMs } of view.archives ?? [])
    if (receipt) add("archive", auditor, sinceMs + receiptMs);
  for (const { approval } of listGuardedZones(view))
    add("skr", approval.zone, Date.parse(approval.renewBefore ?? ""));
  for (const { stream, unarchived, lastsMs = NaN } of describeStreams(view))
    if (!unarchived) add("stream", stream, view.nowMs + lastsMs);
  return [...all.values()].toSorted((a, b) => Date.parse(a.time) - Date.parse(b.time));
}
