/** @module What the simulated machines need of the world around them. */
import type { Logger } from "../../src/base/log.js";
import type { SignedMessage, StoredMessage } from "../../src/streams/wire/envelope.js";
import type { Broker } from "./broker.js";
import type { Clock } from "./clock.js";
import type { Cluster } from "../../src/identity/cluster.js";

/** Shorter than in production, so that a few jumps of the clock outlast it. */
export const dealLifetimeMs = 50_000;

/** See `invariants.ts`. A `defect` is an exception that is no HsmError. */
export type Invariant =
  | "no loss"
  | "secrecy"
  | "honest reports"
  | "membership"
  | "guard"
  | "protection"
  | "exit"
  | "recovery"
  | "defect";

export interface Surroundings {
  readonly broker: Broker;
  readonly clock: Clock;
  readonly destroyDelaySeconds: number;
  /** The fewest events between two snapshots of a node. */
  readonly snapshotInterval: number | undefined;
  /** @see Setup.checksState */
  readonly checksState: boolean;
  readonly rosters: { clusterOf(member: string): Cluster };
  readonly invariants: { onForgotten(node: string, key: string): void };
  logOf(member: string): Logger;
  /** A member has signed an event of THSM_KEY, or the attacker has forged one. */
  onSigned(message: SignedMessage, isForged?: boolean): void;
  onRead(node: string, message: StoredMessage): void;
  /** A node has sent a core message. */
  onSent(node: string, subject: string, payload: Uint8Array): void;
  /** Counts a state that runs should reach. */
  reach(state: string): void;
  violate(invariant: Invariant, text: string): void;
}
