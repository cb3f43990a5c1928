/** @module The warnings of `thsm status` with their codes, for programs. */
import { groupKeys, keysText, type NamedKey } from "../util/key-groups.js";

/** The codes that a warning of `thsm status` can have. */
export const warningCodes = [
  "no-signing",
  "server-away",
  "server-stopped",
  "server-behind",
  "agent-down",
  "agent-behind",
  "agent-warning",
  "replica-damaged",
  "stream-missing",
  "stream-leaderless",
  "stream-full",
  "stream-filling",
  "stream-misconfigured",
  "archive-overdue",
  "archive-behind",
  "archiving-ended",
  "consumer-missing",
  "permission-denied",
  "cannot-publish",
  "node-away",
  "node-twice",
  "node-halted",
  "node-disk-full",
  "node-behind",
  "node-stalled",
  "node-files",
  "node-fault",
  "node-blamed",
  "clock-off",
  "request-lifetime",
  "cluster-file-differs",
  "roster-differs",
  "client-without-token",
  "share-unusable",
  "share-unrecorded",
  "older-shares",
  "key-needs-restore",
  "key-at-risk",
  "key-without-quorum",
  "key-without-client",
  "key-not-moved",
  "redeal-unfinished",
  "refresh-unfinished",
  "restore-in-progress",
  "certificate-ends",
  "daemon-away",
  "pin-wrong",
  "pin-locked",
  "login-impossible",
  "module-config",
  "socket-closed",
  "knot-fault",
  "knot-setup",
  "key-destroyed",
  "key-unconfirmed",
  "resharing-limit",
  "key-locked",
  "guard-pending",
  "guard-incomplete",
  "veto-incomplete",
  "approvals-end",
  "variable-time",
  "report-missing",
  "unit-fault",
  "machine-fault",
  "backup-missing",
  "backup-not-copied",
  "key-lacks-tags",
  "key-lacks-shares",
  "rollover-blocked",
  "keys-run-out",
  "backup-for-other-custodians",
  "custodians-unapproved",
  "unchecked",
  "restart-needed",
  "cannot-unseal",
  "sealing-mixed",
  "zone-failing",
  "zone-expiring",
  "zone-unchecked",
  "zone-check-fails",
  "zone-foreign",
] as const;

/** The kind of a warning. Later releases may add codes. */
export type WarningCode = (typeof warningCodes)[number];

/** A warning of `thsm status`. */
export interface StatusFinding {
  readonly code: WarningCode;
  /** What is wrong and what to do. The wording may change between releases. */
  readonly text: string;
  /** The node on whose host the cause lies, if there is one. */
  readonly node?: string;
  /** The ids of the affected keys. */
  readonly keys?: readonly string[];
  /** The affected zones. */
  readonly zones?: readonly string[];
  /** The affected streams. */
  readonly streams?: readonly string[];
  /** The member or NATS server that has reported this of its own host, or has stopped reporting. */
  readonly machine?: string;
  /** A finer code, such as `ca` for `certificate-ends`. For a finding in a machine's report, it is the code of `thsm doctor`. */
  readonly cause?: string;
}

/** These faults of a host stop every application on it. */
export const stoppingCodes: readonly WarningCode[] = [
  "daemon-away",
  "pin-locked",
  "login-impossible",
];
/** These may stop only some applications, or none. */
export const doubtfulCodes: readonly WarningCode[] = [
  "pin-wrong",
  "module-config",
  "socket-closed",
  "knot-fault",
  "zone-check-fails",
];
/** The codes that a machine may give its own findings. */
export const hostCodes: readonly WarningCode[] = [
  ...stoppingCodes,
  ...doubtfulCodes,
  "knot-setup",
  "keys-run-out",
  "unit-fault",
  "machine-fault",
  "certificate-ends",
  "node-away",
  "server-away",
  "agent-warning",
  "unchecked",
  "restart-needed",
  "cannot-unseal",
];

/** A check of the cluster that could not run or finish. `what` is its subject, and `why` is no guess. */
export function unchecked(what: string, why: string = "NATS did not answer"): StatusFinding {
  return { code: "unchecked", text: `could not check ${what}: ${why}` };
}

/** `textOf` returns what follows the names of the keys, or undefined for a key that is not affected. */
export function findingsByKeys<T extends NamedKey>(
  code: WarningCode,
  keys: readonly T[],
  textOf: (key: T) => string | undefined,
): StatusFinding[] {
  return groupKeys(keys, textOf).map(([text, group]) => ({
    code,
    text: `${keysText(group)}${text}`,
    keys: group.map(({ keyId }) => keyId),
  }));
}
