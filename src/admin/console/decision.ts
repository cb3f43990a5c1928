/** @module What the commands on a node's console have in common: each shows a decision, stores it, and waits for the node. */
import { type Polling, pollUntil } from "../../base/util/waiting.js";

export interface ConsoleSite {
  readonly dataDir: string;
  /** The directory of node.toml. */
  readonly configDir: string;
}

export interface Outcome {
  /** For `--json`. */
  readonly value: object;
  readonly text: string;
}

/** Nothing is stored until `submit` is called. */
export interface Decision {
  /** What the administrator decides on. */
  readonly screen: string;
  readonly submit: () => Promise<Outcome>;
}

/** The node polls every second. */
export const nodePolling: Polling = { everyMs: 100, limitMs: 5000 };

/** Returns false if the node has not done it in time. */
export function waitForNode(isDone: () => Promise<boolean>): Promise<boolean> {
  return pollUntil(isDone, nodePolling);
}
