/** @module The result of `clusterStatus`, which `thsm status --json` prints. */
import type { KeyMargin } from "../../client/keys/margins.js";
import type { Role } from "../../identity/cluster.js";
import type { KeyState } from "../../keys/key-record.js";
import type { RecentEvent } from "../../keys/key-times.js";
import type { StatusFinding } from "../findings.js";
import type { ZoneStatus } from "./zone-status.js";

/** How many nodes or servers exist, how many work, and how many of those are spare. */
export interface Reserve {
  readonly total: number;
  /** How many work. Absent if unknown, like `needed` and `spare`. */
  readonly present?: number;
  readonly needed?: number;
  /** How many more may fail before signing stops. A negative value is the number that are missing. */
  readonly spare?: number;
  readonly away: readonly string[];
}

export interface NodeReserve extends Reserve {
  /** Nodes that are running but do not sign, because they refuse or are culprits. */
  readonly refusing: readonly string[];
  /** Nodes whose disk is full. */
  readonly full: readonly string[];
  /** Nodes that must read a backlog of old requests before they answer new ones. */
  readonly behind: readonly string[];
}

export interface ServerReserve extends Reserve {
  /** Servers that are still catching up with a stream. */
  readonly behind: readonly string[];
  /** Servers that run but store nothing, because JetStream shuts down when the disk is full. */
  readonly stopped: readonly string[];
  /** Servers whose copy of a stream is damaged. Absent if there are none. */
  readonly damaged?: readonly string[];
  /** Streams that have no leader, and so accept no messages. */
  readonly leaderless: readonly string[];
  /** Streams that were never created, or were deleted. */
  readonly missing: readonly string[];
  /** Streams that have reached their limit. */
  readonly full: readonly string[];
  /** Streams whose settings make them refuse messages. Absent if there are none. */
  readonly misconfigured?: readonly string[];
}

export interface Standing {
  /** `partly`: only some keys can sign. `unknown`: NATS did not admit the asking member, or a fault may stop signing. */
  readonly signing: "works" | "partly" | "fails" | "unknown";
  /** A one-line summary for the person on call. */
  readonly summary: string;
  /** The first step to take, with its fault and its host. Absent if there is no warning. The wording may change. */
  readonly next?: string;
  readonly nodes: NodeReserve;
  readonly servers: ServerReserve;
}

/** A zone with an active key that has or had a guard. */
export interface ZoneApproval {
  readonly zone: string;
  /** When the approved and signed key sets end, or have their next gap. Absent if there are none. */
  readonly approvedUntil?: string;
  /** When the name server needs the next SKR, as `thsm ceremony sign` printed it. It may use an unsigned ZSK after that. */
  readonly renewBefore?: string;
}

/** A set of custodians, `opening` of whom can restore keys without the nodes. */
export interface KeyGuard {
  readonly opening: number;
  /** Their names with fingerprint prefixes, which distinguish a custodian's successive keys. */
  readonly custodians: readonly string[];
  /** Labels of the active keys. */
  readonly keys: readonly string[];
}

/** An active key that signs only what approvers have approved. */
export interface GuardedKeyStatus {
  readonly keyId: string;
  readonly label: string;
  /** `locked`: it has no guard. `incomplete`: a node has not stored the guard, or has a share from before it. */
  readonly state: "locked" | "incomplete" | "complete";
  readonly guard?: {
    readonly id: string;
    readonly zone: string;
    readonly quorum: number;
    readonly approvers: readonly string[];
  };
}

export interface NodeStatus {
  readonly node: string;
  /** Whether a heartbeat was received during the check. */
  readonly alive: boolean;
  readonly boot?: string;
  /** The number of heartbeats since the node started, which is roughly its uptime in seconds. */
  readonly beat?: number;
  /** The number of inputs queued in the node. */
  readonly queued?: number;
  readonly activeKeys?: number;
  /** Whether its secret is sealed. Absent if it does not say. */
  readonly isSealed?: boolean;
  /** The node's software version, with the commit. */
  readonly software?: string;
  /** The number of signature shares since the node started. `sharesPerSecond` is the rate during the check. */
  readonly signed?: number;
  readonly sharesPerSecond?: number;
  /** Two processes send heartbeats as this node. */
  readonly isTwice?: true;
  /** Why it refuses to sign anything. */
  readonly halted?: string;
  /** `room`: its disk is full. `streams`: a stream does not accept its messages. */
  readonly lacks?: "room" | "streams";
  /** The node's clock minus this host's, including the transit time of the heartbeat. */
  readonly clockMs?: number;
  /** A digest of the members, tokens and `[keys]` in its cluster.toml. */
  readonly clusterDigest?: string;
  /** Requests in the stream that it has not processed yet. A client gets this figure from the node. */
  readonly lag?: number;
  /**
   * The time between the storage of a request and of the node's latest answer. A client sees only its own
   * requests.
   */
  readonly latencyMs?: number;
}

export interface BlameStatus {
  readonly node: string;
  readonly verdict: "culprit" | "suspect";
  readonly code: string;
  readonly text: string;
  readonly time: string;
  readonly by: string;
  /** The hashes of the messages that are the evidence. */
  readonly evidence: readonly string[];
  /** The sequence number of the report in THSM_AUDIT. */
  readonly seq: number;
}

/** The shares of an earlier epoch that remain after a redeal or refresh. */
export interface OlderShares {
  readonly keyId: string;
  readonly label: string;
  /** As in `KeyMargin`. */
  readonly name?: string;
  readonly epoch: number;
  readonly nodes: readonly string[];
  /** The nodes that have not confirmed their new shares. The erasure waits for them. */
  readonly unconfirmed: readonly string[];
  /** Those of `nodes` that keep the share on purpose, for their deletion delay or until `thsm node erase`. */
  readonly keeping?: readonly string[];
  /** The newer shares have no proofs, so the nodes keep these. Absent if false. */
  readonly isUnproven?: boolean;
}

export interface StreamStatus {
  readonly stream: string;
  readonly messages: number;
  readonly bytes: number;
  readonly maxBytes: number;
  /** True if the stream evicts its oldest entries when it is full. */
  readonly evicts?: boolean;
  /** True if it republishes its messages, until the agents have removed that setting. */
  readonly republishes?: boolean;
  /** The time until the stream is full at its average growth rate. Absent if unknown. */
  readonly lastsMs?: number;
  /** The entries that an archiving auditor lacks, and an estimate of their fraction of the capacity. Only for trimmed streams. */
  readonly unarchived?: { readonly messages: number; readonly fraction: number };
  /** How many entries it has evicted after the last one that an auditor has archived. */
  readonly lost?: number;
  /** True if it denies purging, so that only a temporary limit can trim it. */
  readonly deniesPurge?: boolean;
  /** The NATS servers that should have a replica, but are down or unreachable. */
  readonly away?: readonly string[];
}

/** What is known of a member's or a NATS server's host from its own reports. */
export interface MachineStatus {
  readonly name: string;
  readonly role: Role | "server";
  /**
   * `missing`: its report is overdue. `awaited`: the same, in the minute after a boot. `offline`: the same, for a host that
   * may be off. `unknown`: it has never reported.
   */
  readonly state: "reporting" | "missing" | "awaited" | "offline" | "unknown";
  /** The name of its host, as that host reports it. Machines with the same name share a host. */
  readonly host?: string;
  /** Of its latest report. */
  readonly time?: string;
  readonly software?: string;
  /** When each of its timers' services last succeeded. */
  readonly jobs?: readonly { readonly unit: string; readonly succeeded: string }[];
}

export interface Deadline {
  /** `rrsig`, `skr`, `keys`, `certificate`, `ca`, `archive` or `stream`. Later releases may add kinds. */
  readonly kind: string;
  /** A zone, file, server, auditor or stream. */
  readonly subject: string;
  readonly time: string;
  /** The machine that has reported it. */
  readonly machine?: string;
}

export type { RecentEvent };

export interface ClusterStatus {
  readonly version: 1;
  /** Whether signing works, and how many more failures it tolerates. */
  readonly standing: Standing;
  /** The cluster's name. */
  readonly cluster?: string;
  /** Only for a development cluster: its directory. */
  readonly developmentDir?: string;
  /** The zones that the name servers watch, the most urgent first. Absent if there are none. */
  readonly zones?: readonly ZoneStatus[];
  readonly time: string;
  readonly seenBy: string;
  /** `server`: the agent of a NATS server. */
  readonly role: Role | "server";
  readonly server: string;
  readonly nodes: readonly NodeStatus[];
  /** The version and the common settings of each agent that was heard. */
  readonly agents?: readonly {
    readonly server: string;
    readonly software: string;
    readonly whenFull?: "evict" | "refuse";
    readonly retention?: string | undefined;
    readonly storage?: number;
    readonly keyStorage?: number;
  }[];
  /** Whether all present and future ECDSA keys require round tags. Absent if THSM_KEY cannot be read. */
  readonly hasRoundTags?: boolean;
  /** The NATS servers and members. */
  readonly machines?: readonly MachineStatus[];
  /** What expires or is due, the earliest first. */
  readonly deadlines?: readonly Deadline[];
  /** The changes of the roster that await approval. */
  readonly proposals?: readonly string[];
  /** The last ten restores, rehearsals, destructions, revivals and changes of the roster each, the newest first. */
  readonly events?: readonly RecentEvent[];
  readonly blames: readonly BlameStatus[];
  /** The number of keys in each state. */
  readonly keys: Readonly<Record<KeyState, number>>;
  /** One entry for each active key. */
  readonly margins: readonly KeyMargin[];
  /** A digest of the members, tokens and `[keys]` in this host's cluster.toml, to compare with each node's. */
  readonly clusterDigest: string;
  /** This host's newest roster. */
  readonly roster?: { readonly version: number; readonly fingerprint: string };
  readonly tokens?: readonly { readonly name: string; readonly clients: readonly string[] }[];
  /** The clients that may deal keys. Absent if all may. */
  readonly dealers?: readonly string[];
  /** Remaining shares of earlier dealings. Any k shares of one dealing reveal the key. */
  readonly olderShares: readonly OlderShares[];
  /** The custodians who can restore keys without the nodes. */
  readonly backups: readonly KeyGuard[];
  /** The locked and guarded keys, and how long the signed key sets of their zones last. Both are absent without such keys. */
  readonly guardedKeys?: readonly GuardedKeyStatus[];
  readonly approvals?: readonly ZoneApproval[];
  /** Absent for a client, which may not see them. */
  readonly streams?: readonly StreamStatus[];
  /** Problems that need attention. */
  readonly warnings: readonly string[];
  /** The same warnings in the same order, with their codes. Never empty unless every key can sign. */
  readonly findings: readonly StatusFinding[];
  /** Information that is no reason for an alarm. */
  readonly notes: readonly string[];
}
