/** @module Judges a zone that its signer has dropped, by what its other servers still have of its keys. Pure. */
import type { ServerState } from "../../zone-causes.js";
import type { Agreement, Intent, RemoteState, WatchedZone } from "./zone-types.js";

function hasTag({ keys, listing }: WatchedZone, wanted: number): boolean {
  return [...keys, ...(listing?.keys ?? [])].some(({ tag }) => tag === wanted);
}

/** Whether the RDATA has the tag of one of the zone's keys at this offset. A foreign key with such a tag only keeps the keys for longer. */
export function namesKey(watched: WatchedZone, data: Buffer, offset: number): boolean {
  return data.length >= offset + 2 && hasTag(watched, data.readUInt16BE(offset));
}

/** The state `cleared` permits the destruction of the keys, so it needs an answer. */
export function judgeRemoval(
  watched: WatchedZone,
  { isDropped, isGuessed, isMinor, maxLagMs }: Intent,
  nowMs: number,
): Agreement {
  const { remotes = [], cached = [], anchored, removedMs = nowMs } = watched;
  const isNaming = ({ sets = [] }: RemoteState): boolean =>
    sets.some(({ type, members }) =>
      members.some((one) =>
        type === "DS"
          ? namesKey(watched, Buffer.from(one, "base64"), 0)
          : hasTag(watched, Number(one.split(".")[1])),
      ),
    );
  // A resolver also shows secondaries that no setting names, once its cached copy has expired.
  const isServing = (one: RemoteState): boolean =>
    one.kind === "parent"
      ? one.lag !== undefined && nowMs - one.lag.sinceMs >= (one.lag.ttlMs ?? 0)
      : isNaming(one) || one.cause === "expired";
  const stateOf = (one: RemoteState): ServerState => {
    if (isNaming(one) || isServing(one)) return "remains";
    const isKnown =
      one.kind === "parent"
        ? one.cause === undefined && one.lag === undefined && (!isGuessed || anchored !== undefined)
        : [undefined, "refused", "unsigned"].includes(one.cause);
    // A signer that has not named its zones may have this one again.
    return isKnown && isDropped ? "cleared" : "unchecked";
  };
  const hadDs = remotes.some(
    (one) => one.kind === "parent" && (one.cause ? watched.hadDs : isNaming(one)),
  );
  // The secondaries can expire the zone long before its RRSIGs are due, so the page cannot wait for those.
  const isAbandoned =
    hadDs && (isMinor === false || remotes.some(isServing)) && nowMs - removedMs >= maxLagMs;
  const cause = isAbandoned ? "still-served" : "removed";
  return { cause, states: remotes.map(stateOf), cached, hadDs, anchored, isDoubted: false };
}
