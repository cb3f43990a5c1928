/**
 * @module Everything that one run of `thsm status` has observed. `observe.ts` fills it, and all conclusions are pure functions
 * of it. A field's default means that nothing was observed.
 */
import type { ConsumerInfo, JetStreamAccountStats, StreamInfo } from "@nats-io/jetstream";
import type { BackupWish } from "../../client/api.js";
import type { ClientConfig } from "../../client/config.js";
import type { CommonSettings } from "../../deployment/server-settings.js";
import type { Cluster, Role } from "../../identity/cluster.js";
import type { CurrentBackup } from "../../keys/current-backups.js";
import type { KeyRecord } from "../../keys/key-record.js";
import type { KeySummary } from "../../keys/key-summary.js";
import { newTimes, type KeyTimes } from "../../keys/key-times.js";
import type { KeyTracker } from "../../keys/key-tracker.js";
import type { MemberConfig } from "../../streams/members/member.js";
import type { AgentBeat } from "../../streams/channels/agent-beats.js";
import type { MachineReport } from "../../streams/channels/machine-report.js";
import type { Expiry } from "../../streams/connection/certificates.js";
import type { Greeting } from "../../streams/connection/greetings.js";
import type { StoredReceipt } from "../../streams/topics/receipts.js";
import type { NodeHealthReport } from "../../streams/wire/beats.js";
import type { NamedKey } from "../../base/util/key-groups.js";
import type { BlameStatus, NodeStatus } from "./types.js";

export type NamedRecord = KeyRecord & Pick<NamedKey, "name">;

export interface StreamView {
  readonly stream: string;
  /** `hidden`: NATS does not let this login ask, although its role may. */
  readonly state: "led" | "leaderless" | "missing" | "hidden";
  /** Absent for a client, and unless the stream is led. */
  readonly info?: StreamInfo;
  /** Only for THSM_KEY: the time until it reaches its reserve. */
  readonly lastsMs?: number | undefined;
  /** The fraction of its capacity after the lowest receipt, by bytes. Only auditors may read the entries for that. */
  readonly afterReceipts?: number | undefined;
  /** The least by which the clock of its server is ahead. NaN before nats-server 2.10. */
  readonly clockMs?: number;
}

export interface ConsumerView {
  readonly node: string;
  readonly info: ConsumerInfo | "absent" | "unanswered";
}

export interface Archive {
  readonly auditor: string;
  readonly receipt?: StoredReceipt["event"];
  /** The time of that receipt, or else of the first entry of THSM_KEY. */
  readonly sinceMs: number;
}

export class View {
  readonly cluster: Cluster;
  /** By the nodes' clocks, if this host's is off. */
  readonly nowMs: number = Date.now();

  // The asking machine.
  readonly name: string = "";
  readonly role: Role | "server" | "provisioner" = "operator";
  readonly config: Pick<MemberConfig, "acceptKeyLoss" | "acceptCustodians"> | undefined;
  /** The directory of the development cluster to which it belongs. */
  readonly developmentDir: string | undefined;
  readonly client: ClientConfig | undefined;
  /** How that client backs up new keys. */
  readonly backup: BackupWish | undefined;
  /** The servers' settings according to the admin workstation. */
  readonly plan: CommonSettings | undefined;
  readonly clockLimitMs: number | undefined;
  readonly certFile: string | undefined;
  /** Its certificate and CA, and the servers' certificates. */
  readonly expiries: readonly Expiry[] = [];
  readonly overdueRenewals: readonly string[] = [];

  // NATS.
  readonly greetings: readonly Greeting[] = [];
  readonly serverVersion: string | undefined;
  /** The latest heartbeats, by the name of the server. */
  readonly agents: ReadonlyMap<string, AgentBeat> = new Map();
  /** NATS allows fewer subscriptions than a node needs. */
  readonly isLimited: boolean = false;
  /** What NATS does not permit the asking client, although signing needs it. */
  readonly denied: readonly string[] = [];
  readonly account: JetStreamAccountStats | "disabled" | "unanswered" | undefined;
  readonly streams: readonly StreamView[] = [];
  readonly consumers: readonly ConsumerView[] = [];
  readonly archives: readonly Archive[] | undefined;

  // The nodes.
  readonly nodes: readonly NodeStatus[] = [];
  /** Of those that are alive. */
  readonly nodeReports: ReadonlyMap<string, NodeHealthReport> = new Map();
  readonly blames: readonly BlameStatus[] | undefined;

  // THSM_KEY. Without `tracker`, it could not be read.
  readonly tracker: Pick<KeyTracker, "rosters" | "settingsOf"> | undefined;
  /** Most are outlines. */
  readonly records: readonly NamedRecord[] = [];
  readonly summaries: readonly KeySummary[] = [];
  readonly history: KeyTimes = newTimes();
  readonly backups: readonly CurrentBackup[] = [];

  // The machines' reports.
  /** An agent has passed them on. */
  readonly isAnswered: boolean = false;
  readonly reports: readonly MachineReport[] = [];
  /** The names of this host's members and servers, whose reports were made just now. */
  readonly own: readonly string[] = [];
  /** By client: for how many milliseconds no agent has heard its daemon. Lacks the daemons that none has ever heard. */
  readonly silences: ReadonlyMap<string, number> = new Map();
  /** Some machine publishes reports regularly. In a cluster of containers, none does. */
  readonly expectsReports: boolean = false;
  /** This host has seen a report with a zone's keys, now or earlier. */
  readonly hadZones: boolean = false;

  constructor(cluster: Cluster, observed: Partial<View>) {
    Object.assign(this, observed);
    this.cluster = cluster;
  }
}

/** For a conclusion that several rules need, and that is slow with thousands of keys or zones. */
export function oncePerView<T>(conclude: (view: View) => T): (view: View) => T {
  const known = new WeakMap<View, T>();
  return (view) => known.getOrInsertComputed(view, conclude);
}
