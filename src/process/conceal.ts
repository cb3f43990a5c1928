/**
 * @module What each of our processes does before it has a secret: it keeps its memory from debuggers and core dumps.
 * Whoever starts one with --inspect, or with that in NODE_OPTIONS, opens it all the same; Node.js says so then.
 */
import { loadAddon } from "../native/kernel.js";

export function concealProcess(): void {
  // Without a handler Node.js opens its debugger, on a port that every user of the machine reaches.
  process.on("SIGUSR1", () => undefined);
  try {
    loadAddon().conceal();
  } catch {
    // Not built here. The systemd units and containers allow no core dumps either.
  }
}
