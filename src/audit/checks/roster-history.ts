/** @module Reports each change of the roster, and each invalid attempt at one. */
import { HsmError, unlessRefused } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { listApprovers } from "../../identity/roster.js";
import { describeChange } from "../../identity/roster-text.js";
import type { RosterTracker } from "../../keys/roster-tracker.js";
import { readSender, type ClusterEvent } from "../../streams/wire/cluster-events.js";
import type { Read } from "./admit.js";
import type { FindingCode, Reporter } from "./findings.js";

export function checkRosterEvent(
  cluster: Cluster,
  rosters: RosterTracker,
  { message, body }: Read<ClusterEvent>,
  report: Reporter,
): void {
  const found = (code: FindingCode, text: string): void =>
    report({ code, stream: "THSM_KEY", seq: [message.seq], text });
  const before = rosters.inForce;
  const { role, name } = readSender(body);
  try {
    rosters.take(body);
  } catch (error) {
    if (!(error instanceof HsmError)) throw error;
    found(
      "AUDIT_ROSTER_INVALID",
      `${role} ${name} published ${body.type} at ${body.time}, but ${error.message}`,
    );
    return;
  }
  const after = rosters.inForce;
  if (body.type !== "roster-adopted") return;
  if (before === undefined || after === undefined) {
    found(
      "AUDIT_ROSTER_INVALID",
      `${role} ${name} published a roster at ${body.time}, but this auditor's cluster.toml has no section [roster]`,
    );
  } else if (after !== before) {
    const changes = describeChange(before, after)
      .map((line) => line.replace(/ +/, " "))
      .join("; ");
    const start = `roster ${after.version} took effect at ${body.time}`;
    if (after.change?.byHand === true)
      found("AUDIT_ROSTER_BY_HAND", `${start} without approvals: ${changes}`);
    else
      found(
        "AUDIT_ROSTER_CHANGED",
        `${start}, approved by ${listApprovers(after).join(", ")}: ${changes}`,
      );
  } else {
    const rival = cluster.rosters
      .flatMap((one) => unlessRefused(() => one.successor(body, "untrusted")) ?? [])
      .at(0);
    if (rival === undefined || cluster.rosters.some(({ hash }) => hash === rival.hash)) return;
    found(
      "AUDIT_ROSTER_INVALID",
      `${listApprovers(rival).join(", ")} have approved a second roster ${rival.version}, which ${role} ${name} published at ${body.time}`,
    );
  }
}
