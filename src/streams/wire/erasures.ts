/** @module THSM_KEY: the events of the deletion delay, and the settings that each node announces. */
import { Equals, IsInt, Max, Min } from "../../base/validation/validators.js";
import { IsList, IsMessageHash, MayBeAbsent } from "./fields.js";
import { ClientEvent, NodeEvent } from "./key-event.js";

export const longestDestroyDelayDays = 365;
const longestDelaySeconds = longestDestroyDelayDays * 86_400;
/** No key has this id. Releases that do not know `node-settings` skip it on any key's subject. */
export const settingsKey: string = "0".repeat(32);

/** A node announces the settings that it runs with. `key` is `settingsKey`, and `proposal` is zero. */
export class NodeSettings extends NodeEvent {
  @Equals("node-settings") readonly type = "node-settings";
  /** `token/client` for each client of each token in the node's cluster.toml. */
  @IsList(/^[\w-]+\/[\w-]+$/, 0, 8192, 97) readonly members!: string[];
  @IsInt() @Min(0) @Max(longestDelaySeconds) readonly destroyDelaySeconds!: number;
}

/** A client cancels a destruction while the nodes still hold their shares. */
export class KeyRevived extends ClientEvent {
  @Equals("revived") readonly type = "revived";
  /** Hash of the `destroyed` event. */
  @IsMessageHash() readonly after!: string;
}

/** A node keeps its shares for now. */
export class ErasureScheduled extends NodeEvent {
  @Equals("erasure-scheduled") readonly type = "erasure-scheduled";
  /** Hash of the `destroyed` event, or of the dealing that was replaced. */
  @IsMessageHash() readonly id!: string;
  /** For how long the node keeps its shares. Absent if only its administrator erases them. */
  @MayBeAbsent() @IsInt() @Min(1) @Max(longestDelaySeconds) readonly seconds?: number;
}

/** A node has recorded on its disk that it never erases a share for this cause. */
export class ErasureClosed extends NodeEvent {
  @Equals("closed") readonly type = "closed";
  @IsMessageHash() readonly id!: string;
}

const predecessor = /\(after ([0-9a-f]{64})\)$/;

/**
 * The `reason` of a `destroyed` event names the decision that the event follows. A field of its own would make
 * released nodes refuse the event and continue to sign.
 */
export function reasonAfter(decision: string, reason: string): string {
  return `${reason} (after ${decision})`;
}

/** The last decision on the key that the sender had seen. Undefined for the events of releases up to 0.2.0. */
export function decisionBefore({ reason = "" }: { readonly reason?: string }): string | undefined {
  return predecessor.exec(reason)?.[1];
}
