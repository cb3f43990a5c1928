/** @module The status of a cluster, as `api/` exports it. */
export { clusterStatus, UnseenStatusError } from "./cluster/status.js";
export type { StatusOptions } from "./cluster/observe.js";
export type {
  BlameStatus,
  ClusterStatus,
  Deadline,
  MachineStatus,
  RecentEvent,
  NodeStatus,
  OlderShares,
  StreamStatus,
  ZoneApproval,
  GuardedKeyStatus,
  KeyGuard,
  NodeReserve,
  Reserve,
  ServerReserve,
  Standing,
} from "./cluster/types.js";
export { warningCodes, type WarningCode } from "./faults.js";
export type { StatusFinding } from "./findings.js";
export type { ZoneStatus } from "./cluster/zone-status.js";

export { isBackedUp, isLoss, signersOf } from "../client/keys/margins.js";
