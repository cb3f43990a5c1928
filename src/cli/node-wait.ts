/** @module Waits for a node to read what a console command has written to its data directory. */
import { setTimeout as delay } from "node:timers/promises";

/** The node polls every second. */
const nodeTimeoutMs = 5000;

/** Returns false if the node has not read the order in time. */
export async function waitForNode(isTaken: () => Promise<boolean>): Promise<boolean> {
  const deadlineMs = performance.now() + nodeTimeoutMs;
  while (!(await isTaken()) && performance.now() < deadlineMs) await delay(100);
  return await isTaken();
}
