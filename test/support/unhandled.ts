/** @module A rejection that nobody handles would end one of our programs, but Mocha ignores it. */
import { inspect } from "node:util";

const unhandled = new Map<Promise<unknown>, unknown>();
process.on("unhandledRejection", (reason, promise) => unhandled.set(promise, reason));
// A test may await a promise only after it has been rejected.
process.on("rejectionHandled", (promise) => unhandled.delete(promise));

/** Considers those since the last call. */
export function requireNoUnhandledRejection(): void {
  const texts = [...unhandled.values()].map((reason) => `unhandled rejection: ${inspect(reason)}`);
  unhandled.clear();
  if (texts.length > 0) throw new Error(texts.join("\n"));
}
