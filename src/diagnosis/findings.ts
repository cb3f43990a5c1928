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
