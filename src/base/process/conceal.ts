/**
 * @module Protects a process's memory from debuggers and core dumps, before it loads any secret. Starting it
 * with --inspect, also through NODE_OPTIONS, still exposes the memory; Node.js then prints a notice.
 */
import { loadAddon } from "../native/kernel.js";

let isConcealed = false;

export function concealProcess(): void {
  // Without a handler, this signal opens Node's debugger on a port that every local user can reach.
  process.on("SIGUSR1", () => undefined);
  isConcealed = true;
  concealAgain();
}

/** Linux makes a process dumpable again whenever it changes its user or group. */
export function concealAgain(): void {
  if (!isConcealed) return;
  try {
    loadAddon().conceal();
  } catch {
    // The addon was not built. The systemd units and containers also disable core dumps.
  }
}
