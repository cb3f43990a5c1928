/** @module The command `thsm-node`: runs one node of a cluster, or checks its files. */
import { once } from "node:events";
import { mkdir } from "node:fs/promises";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { describeError, HsmError, reasonOf } from "../errors.js";
import { collectSooner, limitHeapGrowth } from "../heap.js";
import { readCluster, type Cluster } from "../identity/cluster.js";
import { readIdentityFile } from "../identity/identity-file.js";
import type { IdentityKey } from "../identity/identity-key.js";
import { lockDirectory } from "../identity/process-lock.js";
import { requireSecretFiles } from "../identity/secret-file.js";
import { createLogger, type Logger } from "../log.js";
import { serveMetrics } from "../metrics-endpoint.js";
import { arithmeticFor } from "../scheme/index.js";
import type { Metric } from "../open-metrics.js";
import { optionalSettings } from "../setting.js";
import { endsOf } from "../streams/certificates.js";
import { NodeFile, readNodeConfig, type NodeConfig } from "./config.js";
import { outlastFullDisk } from "./full-disk.js";
import { acceptHistory } from "./history-guard.js";
import { verifyJournal } from "./journal.js";
import { KeyStore } from "./key-store.js";
import { nodeMetrics } from "./metrics.js";
import { startNode, type RunningNode } from "./service.js";
import { beatWithoutRoom } from "./without-room.js";

const help =
  (): string => `thsm-node: a signer of Threshold HSM. Holds one share of each key and signs with it.

usage: thsm-node --config FILE [--check | --check-files | --accept-history]

  --config FILE  node.toml; paths in it are relative to it:
                   version = 1
                   name = "n1"                      as in cluster.toml
                   cluster = "cluster.toml"         who is who; the same on every machine
                   identityFile = "n1.identity"     made by: thsm identity create
                   loginFile = "n1.nk"              NKey seed for NATS
                   dataDir = "data"                 journal and key shares; never copy it to a second machine
  --check        checks files and the whole journal, every signature of it, and ends
  --check-files  the same without the journal, which takes a minute for some million messages
  --accept-history
                 forgets what this node has seen of the streams, and ends. For a node that refuses with
                 ERR_AUDIT_MISMATCH although the streams are as you want them; stop it first
                 (docs/troubleshooting.md, “When history was changed”)
                   thsm-node --config /etc/thsm/node.toml --accept-history
  --help         this text

More settings of node.toml, with their defaults:
${optionalSettings(NodeFile)}
Runs until SIGTERM or SIGINT, then finishes what it has begun. Logs JSON lines to stderr.
exit status: 0 stopped or checked, 1 wrong usage, 2 an error, told on stderr with its code.
`;

const usualModulusBytes = 256;

interface Loaded {
  readonly config: NodeConfig;
  readonly cluster: Cluster;
  readonly key: IdentityKey;
}

limitHeapGrowth();
// Whatever was not foreseen ends the process, which is safe at any instant.
process.on("uncaughtException", (error) => process.exit(report(error)));
// Not by itself: an attempt to connect may still be under way.
process.exit(await main());

async function main(): Promise<number> {
  let values;
  try {
    ({ values } = parseArgs({
      options: {
        config: { type: "string" },
        check: { type: "boolean", default: false },
        "check-files": { type: "boolean", default: false },
        "accept-history": { type: "boolean", default: false },
        help: { type: "boolean", short: "h", default: false },
      },
    }));
  } catch (error) {
    return usage(describeError(error));
  }
  if (values.help) {
    process.stdout.write(help());
    return 0;
  }
  if (values.config === undefined) return usage("--config FILE is missing");
  try {
    const loaded = await load(values.config);
    if (values["accept-history"]) await accept(loaded);
    else if (values.check || values["check-files"]) await check(loaded, values.check);
    else await run(loaded);
    return 0;
  } catch (error) {
    return report(error);
  }
}

async function load(path: string): Promise<Loaded> {
  const config = await readNodeConfig(path);
  const cluster = await readCluster(config.cluster);
  const member = cluster.find("node", config.name);
  if (member === undefined) {
    throw new HsmError("ERR_INVALID_CONFIG", `${config.cluster}: no node is named ${config.name}`);
  }
  const key = (await readIdentityFile(config.identityFile)).openUnprotected();
  if (key.publicKey.text !== member.identity.text) {
    throw new HsmError(
      "ERR_INVALID_CONFIG",
      `${config.identityFile} is not the identity that ${config.cluster} names for ${config.name}`,
    );
  }
  return { config, cluster, key };
}

async function check({ config, cluster, key }: Loaded, isWhole: boolean): Promise<void> {
  const { loginFile, tls, dataDir } = config;
  await requireSecretFiles([loginFile, ...(tls === undefined ? [] : [tls.keyFile])]);
  await KeyStore.check(dataDir);
  const journal = isWhole
    ? `, journal of ${await verifyJournal(join(dataDir, "journal"), key, cluster)} messages good`
    : "";
  process.stdout.write(`${config.name}: configuration good${journal}\n`);
}

async function accept({ config }: Loaded): Promise<void> {
  // A node that runs would write down again what it has seen.
  await occupy(config.dataDir);
  await acceptHistory(config.dataDir);
  process.stdout.write(`${config.name}: the next start takes the streams as they are\n`);
}

async function run(loaded: Loaded): Promise<void> {
  const { name, logLevel, dataDir } = loaded.config;
  const log = createLogger("thsm-node", logLevel).child({ node: name });
  const ending = new AbortController();
  const { signal } = ending;
  process.once("SIGTERM", () => ending.abort());
  process.once("SIGINT", () => ending.abort());
  const disk = { directory: dataDir, log, signal };
  await outlastFullDisk(disk, () => occupy(dataDir));
  if (arithmeticFor(usualModulusBytes) === "bigint") {
    log.warn(
      { event: "openssl-cannot-exponentiate-here" },
      "OpenSSL cannot exponentiate here: signing is slow and not in constant time",
    );
  }
  const life: Life = {};
  await showMetrics(loaded, life, log);
  const meanwhile = (over: AbortSignal): Promise<void> =>
    beatWithoutRoom({ ...loaded, log, signal: over });
  await outlastFullDisk({ ...disk, meanwhile }, () => serve(loaded, life, log, signal));
}

/** The node while it serves. */
interface Life {
  node?: RunningNode | undefined;
}

/** Also of a node that waits for NATS, or for room on its disk. One without them signs all the same. */
async function showMetrics({ config, cluster }: Loaded, life: Life, log: Logger): Promise<void> {
  const { name, metrics, tls } = config;
  if (metrics === undefined) return;
  const files = cluster.tlsOf({ tlsCert: tls?.certFile, tlsKey: tls?.keyFile });
  const tell = async (): Promise<Metric[]> =>
    nodeMetrics(name, life.node?.figures(), files === undefined ? {} : await endsOf(files));
  await serveMetrics(metrics, tell, log).catch((error: unknown) => {
    log.error({ event: "no-metrics", error: describeError(error) }, "no metrics");
  });
}

/** Makes the data directory this process's own. */
async function occupy(dataDir: string): Promise<void> {
  try {
    await mkdir(dataDir, { recursive: true, mode: 0o700 });
    await lockDirectory(dataDir);
  } catch (cause) {
    const code = cause instanceof Error && "code" in cause ? cause.code : undefined;
    if (code !== "EROFS" && code !== "EACCES" && code !== "EPERM") throw cause;
    throw new HsmError(
      "ERR_INVALID_CONFIG",
      `this user cannot write dataDir ${dataDir}: ${reasonOf(cause)}`,
      { cause },
    );
  }
}

/** Until `signal` says so, or the node cannot go on. */
async function serve(
  { config, cluster, key }: Loaded,
  life: Life,
  log: Logger,
  signal: AbortSignal,
): Promise<void> {
  const failing = new AbortController();
  const over = AbortSignal.any([signal, failing.signal]);
  const failures: HsmError[] = [];
  const onFailure = (error: HsmError): void => {
    failures.push(error);
    failing.abort();
  };
  log.info(
    { event: "starting", dataDir: config.dataDir, arithmetic: arithmeticFor(usualModulusBytes) },
    "starting",
  );
  try {
    const node = await startNode({ config, cluster, key, log, signal: over, onFailure });
    life.node = node;
    collectSooner();
    if (!over.aborted) await once(over, "abort");
    log.info({ event: "stopping" }, "stopping");
    await node.stop();
  } catch (error) {
    if (!over.aborted) throw error;
  } finally {
    life.node = undefined;
  }
  const [failure] = failures;
  if (failure !== undefined) throw failure;
}

function report(error: unknown): number {
  const code = error instanceof HsmError ? "" : " (ERR_INTERNAL)";
  process.stderr.write(`thsm-node: ${describeError(error)}${code}\n`);
  return 2;
}

function usage(problem: string): number {
  process.stderr.write(`thsm-node: ${problem}\n\n${help()}`);
  return 1;
}
