/** @module How far a change of the roster has come, for the operator who proposed it. */
import { holderNames } from "../../keys/dealing.js";
import { needsRecord } from "../../keys/key-summary.js";
import { successionOf, whyNotAutomatic } from "../../keys/replacement.js";
import { silentLogger } from "../../base/log.js";
import type { OpenMember } from "../../streams/members/member.js";
import { listenForHeartbeats, reportsOf } from "../../streams/channels/heartbeats.js";
import { StreamReader } from "../../streams/access/read.js";
import { clientSnapshotFile } from "../../streams/files/snapshot-file.js";
import { isRejected } from "../../keys/roster-tracker.js";
import { KeyRecords, type KeysSnapshotFile } from "./key-records.js";

export interface RosterProgress {
  /** The nodes that have approved the proposal, while it is open. */
  readonly approved: readonly string[];
  /** The nodes that have rejected it, once the others are too few. */
  readonly endedBy: readonly string[];
  /** The nodes that do not report the newest roster. */
  readonly behind: readonly string[];
  /** How many keys a daemon has yet to move from a replaced node. */
  readonly moving: number;
}

export class RosterWatch {
  readonly #member: Pick<OpenMember, "cluster" | "connection">;
  readonly #keys: KeyRecords;

  private constructor(member: Pick<OpenMember, "cluster" | "connection">, keys: KeyRecords) {
    this.#member = member;
    this.#keys = keys;
  }

  static async open(
    member: Pick<OpenMember, "name" | "cluster" | "connection">,
  ): Promise<RosterWatch> {
    const { name, cluster, connection } = member;
    listenForHeartbeats(cluster, connection, () => undefined);
    const snapshot: KeysSnapshotFile | undefined = await clientSnapshotFile(name, cluster);
    return new RosterWatch(
      member,
      new KeyRecords(cluster, connection, new StreamReader(connection), silentLogger, snapshot),
    );
  }

  /** Also brings the member's cluster to the newest roster. During an outage of NATS, it reports what it has read so far. */
  async progress(proposal: string): Promise<RosterProgress> {
    const { cluster, connection } = this.#member;
    await this.#keys.catchUp().catch(() => undefined);
    const reports = reportsOf(connection);
    const moving = this.#keys.table.outlines(needsRecord).filter((record) => {
      const { state, owner, dealing, others } = record;
      if (
        state !== "active" ||
        owner !== undefined ||
        whyNotAutomatic(cluster, record) !== undefined
      )
        return false;
      // The old dealing stays active until all new holders have confirmed their shares.
      const isRetired = (node: string): boolean =>
        cluster.find("node", node)?.replacedBy !== undefined;
      const isUnconfirmed =
        dealing.confirmed.size < dealing.parties.length &&
        others.some((one) => one.state === "active" && holderNames(one).some(isRetired));
      return isUnconfirmed || successionOf(cluster, record) !== undefined;
    });
    const { inForce, proposals } = this.#keys.rosters;
    const open = proposals.get(proposal);
    return {
      approved: [...(open?.approvals.keys() ?? [])],
      endedBy: inForce && open && isRejected(inForce, open) ? [...open.rejections] : [],
      behind: cluster.parties.flatMap(({ name }) =>
        reports.get(name)?.rosterHash === (cluster.roster?.hash ?? "") ? [] : name,
      ),
      moving: moving.length,
    };
  }

  close(): Promise<void> {
    return this.#keys.close();
  }
}
