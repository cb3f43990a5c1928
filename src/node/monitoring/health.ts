/** @module This node's report on itself: the shares that it can use, its faults, and a digest of its cluster.toml. */
import type { Cluster } from "../../identity/cluster.js";
import type { Logger } from "../../base/log.js";
import { mostGrants, type NodeHealthReport, type ShareCause } from "../../streams/wire/beats.js";
import { clusterDigest, hashGrants } from "../../streams/wire/cluster-digest.js";
import { overdueCertificate } from "../../streams/connection/renewals.js";
import { streamNames } from "../../streams/wire/subjects.js";
import { isClusterFault, withinLimits, type Fault } from "../../streams/wire/finding.js";
import type { Inventory } from "../keys/inventory.js";
import type { KeyDirectory } from "../keys/key-directory.js";
import type { KeyLog } from "../keys/key-log.js";
import type { LaneFailure, NodeOutbox } from "../storage/outbox.js";
import { ShareGapFinder, type ShareGapParts } from "../keys/share-gaps.js";
import type { ShareWatch } from "../keys/share-watch.js";
import type { RosterKeeper } from "../../identity/roster-files.js";
import { reasonOf } from "../../base/errors.js";
import { keysText } from "../../base/util/key-groups.js";
import { confirmCommand } from "../../identity/approvals/requests.js";
import type { Denials } from "./denials.js";
import type { PathWatch } from "./path-watch.js";
import type { SealWatch } from "./seal-watch.js";

/** How often the node checks itself. */
export const checkMs = 5000;
/** Any client can ask for a check, so their rate is limited. */
const minPauseMs = 500;

interface HealthParts extends ShareGapParts {
  readonly cluster: Cluster;
  readonly maxRequestLifetimeMs: number;
  readonly directory: KeyDirectory;
  readonly shares: ShareWatch;
  readonly path: PathWatch;
  readonly denials: Denials;
  readonly seal: SealWatch;
  readonly outbox: Pick<NodeOutbox, "failures">;
  readonly keyLog: Pick<KeyLog, "writeFailure">;
  readonly rosterFiles: Pick<RosterKeeper, "failure">;
  readonly inventory: Pick<Inventory, "refusal" | "locksAll">;
  readonly guardFiles: { lostOnDisk(): Promise<string[]> };
  /** The parts that continue after they have found one of their files damaged. */
  readonly damageable: readonly { readonly damage: string | undefined }[];
  readonly certFile: string | undefined;
  readonly log: Logger;
}

export class Health {
  readonly #parts: HealthParts;
  readonly #gaps: ShareGapFinder;
  #logged: ReadonlySet<string> = new Set();
  #overdue: readonly string[] = [];
  #checkedMs = -Infinity;
  #members: { readonly of: Cluster["roster"]; readonly report: MembersReport } | undefined;
  #guards: { fault: string | undefined; dueMs: number } = { fault: undefined, dueMs: 0 };

  constructor(parts: HealthParts) {
    this.#parts = parts;
    this.#gaps = new ShareGapFinder(parts);
  }

  get report(): NodeHealthReport {
    const { path, cluster } = this.#parts;
    // Only a roster changes the members of a running node.
    if (this.#members === undefined || this.#members.of !== cluster.roster)
      this.#members = { of: cluster.roster, report: membersReport(cluster) };
    return {
      ...this.#members.report,
      lifetimeMs: this.#parts.maxRequestLifetimeMs,
      lag: path.lag,
      ...this.#gaps.gaps,
      findings: withinLimits(this.faults),
    };
  }

  get unusableShares(): ReadonlyMap<string, ShareCause> {
    return this.#gaps.unusable;
  }

  get serversDown(): number | undefined {
    return this.#parts.path.serversDown;
  }

  get faults(): Fault[] {
    const { path, denials, outbox, shares, keyLog, rosterFiles, inventory } = this.#parts;
    const { refusal, locksAll } = inventory;
    const faults: Fault[] = [];
    if (refusal !== undefined)
      faults.push({ code: "node-files", stops: locksAll ? "signing" : "nothing", text: refusal });
    faults.push(
      ...denials.faults.filter(({ stops }) => stops !== "rounds" || this.#hasRounds),
      ...path.faults,
      ...outbox.failures.flatMap(faultsOfLane),
    );
    for (const text of this.#overdue)
      faults.push({ code: "certificate-ends", stops: "nothing", text });
    faults.push(...this.#parts.seal.faults);
    const files = [
      shares.secretFault,
      keyLog.writeFailure,
      rosterFiles.failure,
      this.#guards.fault,
    ];
    for (const { damage } of this.#parts.damageable)
      if (damage)
        files.push(
          `${damage}. The node still signs. Check its disk, and restart it to end this warning`,
        );
    for (const text of files)
      if (text !== undefined) faults.push({ code: "node-files", stops: "nothing", text });
    return faults;
  }

  /** Resolves with false at once if a check has just started. Never rejects. A routine check may spare NATS. */
  async check(isRoutine: boolean = false): Promise<boolean> {
    const { shares, path, denials, certFile } = this.#parts;
    if (performance.now() - this.#checkedMs < minPauseMs) return false;
    this.#checkedMs = performance.now();
    // A slow command must not delay the other checks.
    void this.#parts.seal.check();
    await Promise.all([
      denials.probe(this.#hasRounds),
      shares.check(),
      isRoutine && path.mayRest ? undefined : path.check(),
      this.#checkGuards(),
    ]);
    if (certFile) this.#overdue = await overdueCertificate(certFile).catch(() => []);
    this.#logChanges();
    return true;
  }

  /** Looks for lost files of guards. With many guards, it pauses for a hundred times as long as the last check took. */
  async #checkGuards(): Promise<void> {
    const startMs = performance.now();
    if (startMs < this.#guards.dueMs) return;
    const fault = await this.#parts.guardFiles.lostOnDisk().then(
      (keys) =>
        keys.length === 0
          ? undefined
          : `it has lost its file in guards/ for ${keysText(keys.map((keyId) => ({ keyId })))}, and locks the key at its next start: put the file back, or restart the node and run ${confirmCommand}`,
      (error: unknown) => `it cannot read its files in guards/: ${reasonOf(error)}`,
    );
    this.#guards = {
      fault,
      dueMs: startMs + Math.min(60_000, 100 * (performance.now() - startMs)),
    };
  }

  get #hasRounds(): boolean {
    return this.#parts.directory.active.some(({ outline }) => outline.proposal.algorithm !== "rsa");
  }

  #logChanges(): void {
    // The outbox logs its own failures.
    const own = this.faults.filter((one) => !isClusterFault(one) && one.code !== "cannot-publish");
    for (const { code, stops, text } of own.filter((one) => !this.#logged.has(one.text))) {
      this.#parts.log.error(
        { event: "self-check-failed", code, stops, error: text },
        "the node's check of itself has found a fault",
      );
    }
    if (own.length === 0 && this.#logged.size > 0) {
      this.#parts.log.info(
        { event: "self-check-passed" },
        "the node's check of itself no longer finds a fault",
      );
    }
    this.#logged = new Set(own.map(({ text }) => text));
  }
}

type MembersReport = Pick<NodeHealthReport, "cluster" | "rosterVersion" | "rosterHash" | "grants">;

function membersReport(cluster: Cluster): MembersReport {
  const grants = hashGrants(cluster);
  return {
    cluster: clusterDigest(cluster),
    rosterVersion: cluster.roster?.version,
    rosterHash: cluster.roster?.hash,
    grants: grants.length > mostGrants ? undefined : grants,
  };
}

function faultsOfLane({ stream, error, cause, isBlocked }: LaneFailure): Fault[] {
  const stops = isBlocked && stream === streamNames.shares ? "signing" : "nothing";
  const own: Fault = {
    code: "cannot-publish",
    stops,
    text: `it cannot publish to ${stream}: ${error}`,
  };
  if (cause !== "stream-full" && cause !== "stream-refuses") return [own];
  const code = cause === "stream-full" ? cause : "stream-misconfigured";
  return [own, { code, stops: "signing", stream, text: error }];
}
