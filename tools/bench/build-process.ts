/**
 * @module Runs one of the two compared builds, with its own cluster and client library. `compare.ts` starts it with
 * the build's directory, and requests each turn of signing.
 */
import { existsSync } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import type * as Dev from "../../src/admin/dev/cluster.js";
import type * as Client from "../../src/client/index.js";
import { load, quantile, warmUp } from "./measure.js";
import { perSignature, usage } from "./usage.js";

export interface Start {
  readonly parties: number;
  readonly threshold: number;
  readonly kinds: readonly string[];
}

export interface Turn {
  readonly kind: string;
  readonly inFlight: number;
  readonly seconds: number;
}

/** The measurements of one turn. A higher rate is better, and lower is better for the others. */
export interface TurnResult {
  readonly rate: number;
  readonly p50Ms: number;
  /** Of a signature, by all processes. */
  readonly processorMs: number;
  readonly nodesMs: number;
  readonly natsMs: number;
  readonly clientMs: number;
}

const settleSeconds = 1;
const [, , build = ""] = process.argv;
const root = await mkdtemp(join(tmpdir(), "thsm-bench-"));
const dir = join(root, "c");
const from = (file: string): string => pathToFileURL(join(build, "dist/src", file)).href;
// The builds up to 0.6.0 have the second folder.
const dev = existsSync(join(build, "dist/src/admin")) ? "admin" : "procedures";
const { bringUp, takeDown } = (await import(from(`${dev}/dev/cluster.js`))) as typeof Dev;
const { connect } = (await import(from("client/index.js"))) as typeof Client;

let client: Client.HsmClient | undefined;
const keys = new Map<string, Client.KeyInfo>();

async function start({ parties, threshold, kinds }: Start): Promise<void> {
  const onStep = (): void => undefined;
  const environment = await bringUp({ dir, parties, threshold, token: "dns", onStep });
  client = await connect({ configFile: environment["THSM_CONFIG"] ?? "" });
  await client.unlock(environment["THSM_PIN"] ?? "");
  for (const kind of kinds) {
    const bits = Number(kind);
    const keyOptions = bits > 0 ? { modulusBits: bits } : { algorithm: kind as "ed25519" | "p256" };
    keys.set(
      kind,
      await client.generateKey({ token: "dns", label: `bench ${kind}`, ...keyOptions }),
    );
  }
  await warmUp(client);
}

async function sign({ kind, inFlight, seconds }: Turn): Promise<TurnResult> {
  const key = keys.get(kind);
  if (client === undefined || key === undefined) throw new Error(`no key ${kind}`);
  const session = await client.openSession("dns", "bench");
  const before = await usage(dir);
  const { rate, latencies, all } = await load(session, key, inFlight, seconds, settleSeconds);
  const { nodes, nats, client: own } = perSignature(before, await usage(dir), all);
  await session.close();
  return {
    rate,
    p50Ms: quantile(latencies, 0.5),
    processorMs: nodes + nats + own,
    nodesMs: nodes,
    natsMs: nats,
    clientMs: own,
  };
}

async function end(): Promise<void> {
  await client?.close();
  await takeDown(dir);
  await rm(root, { recursive: true, force: true });
}

process.on("message", (task: { start?: Start; turn?: Turn }) => {
  const work = task.start === undefined ? task.turn && sign(task.turn) : start(task.start);
  Promise.resolve(work ?? end()).then(
    (result) => process.send?.({ result: result ?? null }),
    (error: unknown) => process.send?.({ error: String(error) }),
  );
});
// Ctrl-C ends the parent, and this process then stops its cluster.
process.on("SIGINT", () => undefined);
// The parent has exited.
process.on("disconnect", () => void end().finally(() => process.exit()));
