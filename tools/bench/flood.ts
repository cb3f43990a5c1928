/**
 * @module A process that requests signatures at a fixed rate, without waiting for earlier calls. It reports the
 * outcome to its parent.
 */
import { once } from "node:events";
import { connect, type KeyInfo, type SigningSession } from "../../src/client/index.js";
import { silentLogger } from "../../src/base/log.js";
import { inputFor } from "./measure.js";

export interface FloodOrder {
  readonly key: KeyInfo;
  /** Calls a second, for so many seconds, in turns over so many sessions. */
  readonly rate: number;
  readonly seconds: number;
  readonly sessions: number;
}

export interface Flood {
  /** Signatures in time, a second. */
  readonly rate: number;
  readonly callRate: number;
  /** What became of other calls, by code. */
  readonly failures: Readonly<Record<string, number>>;
}

const tickMs = 10;

if (process.send !== undefined) {
  const [order] = (await once(process, "message")) as [FloodOrder];
  process.send(await flood(order));
}

async function flood({ key, rate, seconds, sessions: count }: FloodOrder): Promise<Flood> {
  const { THSM_CONFIG: configFile = "", THSM_PIN: pin = "" } = process.env;
  const client = await connect({ configFile, log: silentLogger });
  (await client.unlock(pin)).fill(0);
  const sessions = await Promise.all(
    Array.from({ length: count }, (_, i) => client.openSession("dns", `busy ${i}`)),
  );
  const failures: Record<string, number> = {};
  let [calls, signatures] = [0, 0];
  const startMs = performance.now();
  const endMs = startMs + 1000 * seconds;
  const call = async (session: SigningSession | undefined): Promise<void> => {
    try {
      await session?.sign({ keyId: key.keyId, ...inputFor(key) });
      if (performance.now() < endMs) signatures += 1;
    } catch (error) {
      const code = String(error instanceof Error && "code" in error ? error.code : error);
      failures[code] = (failures[code] ?? 0) + 1;
    }
  };
  while (performance.now() < endMs) {
    const due = (rate * (performance.now() - startMs)) / 1000;
    while (calls < due) void call(sessions[calls++ % sessions.length]);
    await new Promise((resolve) => setTimeout(resolve, tickMs));
  }
  return { rate: signatures / seconds, callRate: calls / seconds, failures };
}
