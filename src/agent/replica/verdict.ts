/** @module Decides whether this server's copy of THSM_KEY is damaged, and whether any damage makes the server leave JetStream. Pure. */
import type { AgentBeat } from "../../streams/channels/agent-beats.js";
import type { Copy } from "./copy.js";

/** A record that the server is writing looks corrupt for a moment. */
export const confirmMs = 2000;
/** Four heartbeats, so that two damaged servers hear of each other before either leaves. */
const announceMs = 2000;
/** Far longer than an election, or than a pause in a catch-up. */
export const stallMs = 30_000;

export type Peer = Pick<AgentBeat, "copy" | "damage">;

/** What the stream's leader reports. */
export interface Leadership {
  readonly last: number;
  /** Whether it has nothing more to send to this server. Otherwise a short copy only lags. */
  readonly isCurrent: boolean;
  readonly areOthersUp: boolean;
}

export interface Observation {
  readonly copy: Pick<Copy, "last" | "summary" | "fault">;
  /** The agents that are heard. */
  readonly peers: readonly Peer[];
  readonly led: Leadership | undefined;
  readonly isOnlyServer: boolean;
  /** Whether the counters show damage to another stream. */
  readonly isOtherDamaged?: boolean;
}

export interface ReplicaAssessment {
  /** Of THSM_KEY. */
  readonly damage?: string | undefined;
  /** Since when the heartbeats have reported damage. */
  readonly announcedMs?: number | undefined;
  /** The summary of the copy for which the server is isolated. */
  readonly isolated?: string | undefined;
  /** A condition that counts only if it lasts. */
  readonly pending?: { readonly text: string; readonly sinceMs: number } | undefined;
}

export function isIntact({ copy, damage }: Peer): boolean {
  return copy !== undefined && damage === undefined;
}

/** The last entry that both peers hold, or 0. */
export function commonEnd(peers: readonly Peer[]): number {
  const ends = peers.filter(isIntact).map(({ copy = "" }) => parseInt(copy, 10));
  return ends.length < 2 ? 0 : Math.min(...ends);
}

export function judge(
  before: ReplicaAssessment,
  seen: Observation,
  nowMs: number,
): ReplicaAssessment {
  const { copy, peers, led, isOtherDamaged = false } = seen;
  const pendingOf = (text: string): NonNullable<ReplicaAssessment["pending"]> =>
    before.pending?.text === text ? before.pending : { text, sinceMs: nowMs };
  if (before.isolated !== undefined) {
    if (!isOtherDamaged && copy.fault === undefined && copy.summary !== before.isolated)
      return { damage: before.damage };
    if (led !== undefined) return { ...before, pending: undefined };
    // After a second failure, signing needs this server's vote.
    const pending = pendingOf("no leader");
    const isNeeded = nowMs >= pending.sinceMs + stallMs;
    return isNeeded ? { damage: before.damage } : { ...before, pending };
  }
  const found = suspicionOf(seen);
  const equal = peers.filter((peer) => peer.copy === copy.summary);
  const isShared = equal.length >= 2 || equal.some(isIntact);
  // The outage of a peer must not clear damage that only a comparison can show.
  const isCleared = found === undefined && (isShared || !canCompare(seen));
  const pending = found && pendingOf(found.text);
  const isConfirmed = found !== undefined && nowMs >= pendingOf(found.text).sinceMs + found.waitMs;
  const ofKeys = {
    ...(!isCleared && { damage: isConfirmed ? found.text : before.damage }),
    ...(pending && { pending }),
  };
  if (!isConfirmed && !isOtherDamaged) return ofKeys;
  const { announcedMs = nowMs } = before;
  const mayLeave =
    nowMs >= announcedMs + announceMs &&
    led?.areOthersUp === true &&
    peers.some(isIntact) &&
    !peers.some(({ damage }) => damage) &&
    // If two copies are equal, the leader's may be the wrong one.
    (isOtherDamaged || copy.fault !== undefined || !isShared);
  const isolated = mayLeave ? copy.summary : undefined;
  return { ...ofKeys, announcedMs, isolated };
}

/** Whether a peer reports its copy, or may do so when it returns. */
function canCompare({ peers, isOnlyServer }: Observation): boolean {
  return !isOnlyServer && (peers.length < 2 || peers.some(({ copy, damage }) => copy ?? damage));
}

function suspicionOf({
  copy,
  peers,
  led,
}: Observation): { text: string; waitMs: number } | undefined {
  if (copy.fault !== undefined) return { text: copy.fault, waitMs: confirmMs };
  if (led?.isCurrent === true && copy.last < Math.max(led.last, commonEnd(peers)))
    return { text: `it lacks the entries after ${copy.last}`, waitMs: stallMs };
  const [one, other] = peers.filter(isIntact).map((peer) => peer.copy);
  const isOutvoted = one === other && one?.startsWith(`${copy.last} `) && one !== copy.summary;
  return isOutvoted ? { text: "it differs from both other copies", waitMs: confirmMs } : undefined;
}
