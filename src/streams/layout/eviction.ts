/** @module What the request, share and audit streams do when they are full. Their `discard` setting decides that. */
import { DiscardPolicy, type StreamConfig } from "@nats-io/jetstream";

/** The streams that grow with every signature. */
export const rotatedStreams = ["THSM_REQ", "THSM_SHARE", "THSM_AUDIT"] as const;
export type RotatedStream = (typeof rotatedStreams)[number];
export const retentionForm: RegExp = /^\d{1,5}[smhd]$/;

/** `refuse`: signing stops, and nothing is lost. `evict`: signing continues, and the oldest entries are lost. */
export const whenFullModes = ["evict", "refuse"] as const;
export type WhenFull = (typeof whenFullModes)[number];

export function isRotated(stream: unknown): stream is RotatedStream {
  return rotatedStreams.some((one) => one === stream);
}

/** A stream that is being shortened also discards old entries, but has `max_msgs`. */
export function evicts({ name, discard, max_msgs = -1 }: Partial<StreamConfig>): boolean {
  return isRotated(name) && discard === DiscardPolicy.Old && max_msgs <= 0;
}

export function modeOfStream(config: Partial<StreamConfig>): WhenFull {
  return evicts(config) ? "evict" : "refuse";
}

export function discardFor(stream: string, mode: WhenFull): DiscardPolicy {
  return mode === "evict" && isRotated(stream) ? DiscardPolicy.Old : DiscardPolicy.New;
}

/** The mode that a majority of all servers has chosen, if any. `votes` are those of the running agents. */
export function agreedMode(votes: readonly WhenFull[], servers: number): WhenFull | undefined {
  return whenFullModes.find((mode) => 2 * votes.filter((one) => one === mode).length > servers);
}
