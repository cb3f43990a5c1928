/** @module When keys were backed up and deleted, and the latest grave events. THSM_KEY has the times, but no key record does. Pure. */
import type { Cluster } from "../identity/cluster.js";
import { describeChange } from "../identity/roster-text.js";
import type { StoredMessage } from "../streams/wire/envelope.js";
import type { KeyEvent } from "../streams/wire/keys.js";
import { presentBackup } from "./backups.js";
import { exposuresOf, rehearsedReason } from "./exposure.js";
import type { KeyRecord } from "./key-record.js";
import type { KeySummary } from "./key-summary.js";

/** How many recent events are kept. The limit is per kind, so that many destructions do not hide a restore. */
const mostEvents = 10;

export interface RecentEvent {
  readonly kind: "restore" | "rehearsal" | "destruction" | "revival" | "roster";
  /** By the clock of NATS. */
  readonly time: string;
  readonly keyId?: string;
  readonly label?: string;
  readonly name?: string;
  readonly text: string;
}

/** Where and when NATS has stored an event. */
export type Stored = Pick<StoredMessage, "seq" | "time">;

export interface KeyTimes {
  /** By key: the present backup, the client that has recorded it, and when the key was first seen active with it. */
  readonly backups: Map<string, { hash: string; client: string; time: string; activeAt?: string }>;
  /** By key: when it was last destroyed, or an application last deleted it. `thsm key keep` removes the entry. */
  readonly deleted: Map<string, string>;
  /** By key: the client that last cancelled that deletion. */
  keepers?: Map<string, string>;
  /** In stream order. Those of state version 18 lack `seq`. */
  readonly events: (RecentEvent & { readonly seq?: number })[];
  /** The newest roster that the stream has shown. */
  roster: number;
}

export function newTimes(): KeyTimes {
  return { backups: new Map(), deleted: new Map(), events: [], roster: 1 };
}

/** The times of the keys that pass the test. */
export function timesOfKeys(times: KeyTimes, test: (keyId: string) => boolean): KeyTimes {
  const only = <T>(map: Map<string, T>) => new Map(map.entries().filter(([keyId]) => test(keyId)));
  const events = times.events.filter(({ keyId }) => keyId !== undefined && test(keyId));
  return { ...newTimes(), backups: only(times.backups), deleted: only(times.deleted), events };
}

/** Notes what an event has changed. */
export function noteKeyEvent(
  times: KeyTimes,
  event: KeyEvent,
  before: KeySummary | undefined,
  record: KeyRecord,
  { seq, time }: Stored,
): void {
  const { keyId, label, state } = record;
  const client = "client" in event ? event.client : "";
  const note = (kind: RecentEvent["kind"], by = client): void =>
    addEvent(times, { kind, seq, time, keyId, label, text: `by client ${by}` });
  const isDestroyed = state === "destroyed" && before?.state !== state;
  if (isDestroyed || record.letGo.size > (before?.letGo.length ?? 0)) {
    times.deleted.set(keyId, time);
    times.keepers?.delete(keyId);
  }
  if (isDestroyed && !record.wasBound) note("destruction");
  const isRevived = state === "active" && before?.state === "destroyed";
  // Each daemon that uses the key cancels its deletion once. `keepKey` does so twice.
  const isKept = event.type === "kept" && times.deleted.has(keyId);
  if (isRevived || (isKept && times.keepers?.get(keyId) === client)) times.deleted.delete(keyId);
  else if (isKept) (times.keepers ??= new Map()).set(keyId, client);
  if (isRevived) note("revival");
  if (before !== undefined && before.dealings[0] !== record.dealing.hash) {
    const last = exposuresOf(record).at(-1);
    if (last?.kind === "restored" && last.time === record.proposal.time)
      note("restore", last.client);
  }
  if ("reason" in event && event.reason === rehearsedReason) {
    const isRehearsed = exposuresOf(record).at(-1)?.kind === "rehearsed";
    if (isRehearsed) note("rehearsal");
  }
  noteBackup(times, record, client, time);
}

function noteBackup({ backups }: KeyTimes, record: KeyRecord, client: string, time: string): void {
  const { hash } = record.backups.at(-1) ?? {};
  if (hash === undefined || record.state === "abandoned") return void backups.delete(record.keyId);
  let known = backups.get(record.keyId);
  if (known?.hash !== hash) backups.set(record.keyId, (known = { hash, client, time }));
  if (record.state === "active" && presentBackup(record)?.hash === hash) known.activeAt ??= time;
}

export function noteRoster(
  times: KeyTimes,
  inForce: Cluster["roster"],
  rosters: Cluster["rosters"],
  { seq, time }: Stored,
): void {
  const before = rosters.find(({ version }) => version === times.roster);
  if (inForce === undefined || before === undefined || inForce.version <= times.roster) return;
  times.roster = inForce.version;
  const changes = describeChange(before, inForce).map((line) => line.replaceAll(/ +/g, " "));
  addEvent(times, {
    kind: "roster",
    seq,
    time,
    text: `roster ${inForce.version}: ${changes.join("; ")}`,
  });
}

function addEvent({ events }: KeyTimes, event: RecentEvent & Stored): void {
  // The events of tombstones are there before a replay adds the older ones of other keys.
  const later = events.findIndex(({ seq = 0 }) => seq > event.seq);
  events.splice(later < 0 ? events.length : later, 0, event);
  const same = events.filter(({ kind }) => kind === event.kind);
  if (same.length > mostEvents)
    events.splice(
      events.findIndex((one) => one === same[0]),
      1,
    );
}
