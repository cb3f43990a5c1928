/** @module What `thsm status` derives from the state of all keys, whether or not their nodes are running. Pure. */
import { nodesWithShare } from "../../keys/dealing.js";
import { retentionOf } from "../../keys/destruction.js";
import { guardInForce } from "../../keys/guard-record.js";
import type { KeyTimes } from "../../keys/key-times.js";
import type { KeyRecord, KeyState } from "../../keys/key-record.js";
import { needsRecord, type KeySummary } from "../../keys/key-summary.js";
import { replacesWithoutProofs, unconfirmedNodes } from "../../keys/settlement.js";
import type { NamedKey } from "../../util/key-groups.js";
import type { KeyNames } from "../key-names.js";
import { approvalsOf, type Approvals } from "./approvals.js";
import {
  currentBackupsOf,
  whereaboutsOf,
  type CopyView,
  type Whereabouts,
} from "./backup-copies.js";
import { custodyOf, type KeyCustody } from "./backups.js";
import { deletionNotesOf } from "./deletions.js";
import { withNewestProofs } from "./joint-keys.js";
import type { KeysRead } from "./key-state.js";
import { notesOnProposals } from "./rosters.js";
import type { OlderShares, RecentEvent } from "./types.js";
import type { Cluster } from "../../identity/cluster.js";

export type NamedRecord = KeyRecord & Pick<NamedKey, "name">;

export const noKeys: Readonly<Record<KeyState, number>> = {
  proposed: 0,
  active: 0,
  abandoned: 0,
  destroyed: 0,
};

export interface KeyOverview {
  readonly counts: Record<KeyState, number>;
  /** Most are outlines. */
  readonly records: readonly NamedRecord[];
  readonly summaries: readonly KeySummary[];
  readonly times: Pick<KeyTimes, "backups" | "deleted">;
  /** The newest first. */
  readonly events: readonly RecentEvent[];
  readonly deletions: readonly string[];
  readonly proposals: readonly string[];
  readonly older: readonly OlderShares[];
  readonly custody: KeyCustody;
  readonly whereabouts: Whereabouts;
  readonly approvals: Approvals;
}

export function overviewOf(
  keys: KeysRead,
  names: KeyNames,
  cluster: Cluster,
  machines: Pick<CopyView, "reports" | "current">,
): KeyOverview {
  const { tracker, history } = keys;
  const rosterMs = Date.parse(history.events.findLast(({ kind }) => kind === "roster")?.time ?? "");
  const whereabouts = whereaboutsOf(currentBackupsOf(keys), {
    ...machines,
    cluster,
    rosterMs: rosterMs || 0,
  });
  const counts = { ...noKeys };
  const summaries = Array.from(tracker.table.keys, ({ summary }) => summary);
  const outlines = withNewestProofs(tracker.table.outlines(needsRecord), (keyId) =>
    tracker.get(keyId),
  );
  const records = outlines.map((record, i): NamedRecord => {
    const { id, zone, token = "" } = summaries[i] ?? {};
    const name = names.nameOf({
      id,
      zone,
      guard: guardInForce(record)?.statement,
      isUser: (client) => cluster.mayUse(client, token),
    });
    return name === undefined ? record : Object.assign({ name }, record);
  });
  for (const { state } of records) counts[state] += 1;
  const named = new Map(records.map(({ keyId, name }) => [keyId, name]));
  const nowMs = Date.now();
  return {
    counts,
    records,
    summaries,
    times: history,
    events: history.events.toReversed().map((event) => {
      const name = named.get(event.keyId ?? "");
      return name === undefined ? event : Object.assign({ name }, event);
    }),
    deletions: deletionNotesOf(
      records,
      (node) => tracker.settingsOf(node)?.destroyDelaySeconds,
      cluster.isProduction,
    ),
    proposals: notesOnProposals(tracker.rosters),
    older: records.filter(({ state }) => state === "active").flatMap(olderSharesOf),
    custody: custodyOf(records, nowMs, (keyId) => whereabouts.copies.get(keyId)?.length === 0),
    whereabouts,
    approvals: approvalsOf(records, nowMs),
  };
}

function olderSharesOf(record: NamedRecord): OlderShares[] {
  const { keyId, label, name, dealing, others } = record;
  return others.flatMap((one) => {
    const nodes = one.state === "proposed" ? [] : nodesWithShare(one);
    if (nodes.length === 0) return [];
    const keeping = nodes.filter((node) => retentionOf(record, node, one.hash) !== undefined);
    const extras = { ...(name !== undefined && { name }), ...(keeping.length > 0 && { keeping }) };
    return {
      keyId,
      label,
      epoch: one.epoch,
      nodes,
      unconfirmed: unconfirmedNodes(dealing),
      ...extras,
      ...(replacesWithoutProofs(dealing, one) && { isUnproven: true }),
    };
  });
}
