/** @module Shows that a command is alive while it waits for work that reads the keys, and reports no progress itself. */
import { printIfTerminal } from "./terminal.js";

const everyMs = 10_000;

export async function showingLongWait<T>(work: Promise<T>): Promise<T> {
  let seconds = 0;
  const timer = setInterval(() => {
    seconds += everyMs / 1000;
    printIfTerminal(`Still working after ${seconds} s. Reading many keys can take minutes.`);
  }, everyMs).unref();
  try {
    return await work;
  } finally {
    clearInterval(timer);
  }
}
