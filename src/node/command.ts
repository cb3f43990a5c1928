/** @module The command `thsm-node`: runs one node of a cluster, or checks its files. */
import { once } from "node:events";
import { existsSync } from "node:fs";
import { dirname, join } from "node:path";
import { parseArgs } from "node:util";
import {
  codeOf,
  describeError,
  detailOf,
  hasCode,
  HsmError,
  reasonOf,
  wrapError,
} from "../base/errors.js";
import { collectSooner, limitHeapGrowth } from "../base/process/heap.js";
import { readCluster, requireRoster, type Cluster } from "../identity/cluster.js";
import { readIdentityFile } from "../identity/identity-file.js";
import type { IdentityKey, IdentityPublicKey } from "../identity/identity-key.js";
import { lockDirectory } from "../identity/process-lock.js";
import { requireSecretFiles } from "../identity/secret-file.js";
import { createLogger, type Logger } from "../base/log.js";
import { softwareVersion } from "../base/package.js";
import { serveMetrics } from "../base/metrics/endpoint.js";
import { arithmeticFor } from "../scheme/index.js";
import type { Metric } from "../base/metrics/open-metrics.js";
import { expiringFiles, expiriesOf } from "../streams/connection/certificates.js";
import { actingFor } from "../base/process/service-user.js";
import { mkdir } from "../base/process/files.js";
import { checkShares, checkStateFiles } from "./check-files.js";
import { identityPlaceOf, readNodeConfig, type NodeConfig } from "./config.js";
import { retryOnFullDisk } from "./storage/full-disk.js";
import { acceptHistory } from "./storage/history-check.js";
import { verifyJournal } from "./storage/journal.js";
import { nodeMetrics } from "./monitoring/metrics.js";
import { systemClock } from "./clock.js";
import { startNode, type RunningNode } from "./service.js";
import { sendFullDiskHeartbeats } from "./monitoring/full-disk-heartbeat.js";
import { listSegments } from "../streams/files/journal-segments.js";
import { reportFailure } from "../base/process/last-failure.js";
import { NodeIdentity, requireArithmetic, Vault, type IdentityPlace } from "./vault/index.js";

const help = `thsm-node: a signing node of Threshold HSM. It holds one share of each key and signs with it.

usage: thsm-node --config FILE [--check | --check-files | --accept-history]

  --config FILE  path of node.toml: see man thsm-node.toml, or docs/reference/configuration.md
  --check        check the node's files, decrypt its shares, verify its journal, then exit.
                 This takes about a minute for a few million messages
  --check-files  like --check, but skip the journal, unsealing and the expiry of certificates
  --json         with --check or --check-files: print the result as JSON
  --accept-history
                 discard the node's record of the streams, then exit. Use this if the node refuses to sign
                 with ERR_AUDIT_MISMATCH and you have confirmed that the streams are correct. Stop the node
                 first (docs/repair/incidents.md, “The audit log was altered”)
  --version      show the version and commit
  --help         show this help

On SIGTERM or SIGINT, the node finishes the requests in progress and exits. It logs JSON lines to stderr.
exit status: 0 stopped normally or check passed, 1 usage error, 2 other error (printed to stderr with its code).
`;

const mostNamed = 5;
/** The size of RSA key whose arithmetic the node logs at its start. */
const usualModulusBytes = 256;

interface Loaded {
  readonly config: NodeConfig;
  readonly cluster: Cluster;
  readonly publicKey: IdentityPublicKey;
  /** The key from `identityFile`, or else where the vault has it. */
  readonly identity: IdentityKey | IdentityPlace;
}

interface Unlocked extends Loaded {
  readonly key: IdentityKey;
}

limitHeapGrowth();
// An unexpected error ends the process, which is safe at any point.
process.on("uncaughtException", (error) => process.exit(reportFailure("thsm-node", error)));
// Exit explicitly, because a pending connection attempt could keep the process alive.
process.exit(await main());

async function main(): Promise<number> {
  let values;
  try {
    ({ values } = parseArgs({
      options: {
        config: { type: "string" },
        check: { type: "boolean", default: false },
        "check-files": { type: "boolean", default: false },
        json: { type: "boolean", default: false },
        "accept-history": { type: "boolean", default: false },
        version: { type: "boolean", short: "V", default: false },
        help: { type: "boolean", short: "h", default: false },
      },
    }));
  } catch (error) {
    return usage(describeError(error));
  }
  if (values.help || values.version) {
    process.stdout.write(values.help ? help : `${softwareVersion}\n`);
    return 0;
  }
  if (values.config === undefined) return usage("--config FILE is required");
  if (values["accept-history"] && (values.check || values["check-files"])) {
    return usage("--accept-history cannot be used with --check or --check-files");
  }
  if (values.check && values["check-files"]) {
    process.stderr.write("warning: --check-files has no effect with --check\n");
  }
  const isCheck = values.check || values["check-files"];
  if (values.json && !isCheck) return usage("--json needs --check or --check-files");
  try {
    const loaded = await load(actingFor(values.config));
    if (values["accept-history"]) await accept(loaded);
    else if (isCheck) await check(loaded, values.check, values.json);
    else await run(loaded);
    return 0;
  } catch (error) {
    const detail = detailOf(error);
    const text = detail?.kind === "secret-lost" ? detail.fault : reasonOf(error);
    if (values.json) printJson({ code: codeOf(error), text, cause: detail?.kind });
    return reportFailure("thsm-node", error);
  }
}

function printJson(result: object): void {
  process.stdout.write(`${JSON.stringify({ version: 1, ...result })}\n`);
}

async function load(path: string): Promise<Loaded> {
  const config = await readNodeConfig(path).catch((error: unknown) => adviseJoin(path, error));
  const cluster = await readCluster(config.cluster).catch((error: unknown) =>
    adviseJoin(config.cluster, error),
  );
  requireRoster(cluster, config.cluster);
  const member = cluster.find("node", config.name);
  if (member === undefined) {
    throw new HsmError("ERR_INVALID_CONFIG", `${config.cluster}: no node is named ${config.name}`);
  }
  const place = identityPlaceOf(path, config);
  const loaded = { config, cluster, publicKey: member.identity, identity: place };
  const { identityFile } = config;
  if (identityFile === undefined) return loaded;
  if (!existsSync(identityFile) && existsSync(place.copy)) {
    const text = `${path} names ${identityFile}, but that identity has moved into ${config.dataDir}: run thsm node move-identity again`;
    throw new HsmError("ERR_INVALID_CONFIG", text);
  }
  const key = (await readIdentityFile(identityFile)).openUnprotected();
  return { ...loaded, identity: requireListed(loaded, key, identityFile) };
}

function requireListed(
  { config, publicKey }: Loaded,
  key: IdentityKey,
  source: string,
): IdentityKey {
  if (key.publicKey.text === publicKey.text) return key;
  const text = `${source} does not match the identity that ${config.cluster} lists for ${config.name}`;
  throw new HsmError("ERR_INVALID_CONFIG", text);
}

/** Opens the node's identity key, and writes its lost files again. The caller holds the lock of the data directory. */
async function unlock(loaded: Loaded, log: Logger): Promise<Unlocked> {
  const { identity: place, config } = loaded;
  if (!("copy" in place)) return { ...loaded, key: place };
  const identity = await NodeIdentity.open(place, "always");
  try {
    const key = requireListed(loaded, identity.key(), config.dataDir);
    for (const file of await identity.restore())
      log.warn({ event: "identity-file-restored", file }, "wrote a lost or damaged file again");
    await identity.saveCopy().catch((error: unknown) => {
      log.warn(
        { event: "identity-not-copied", error: describeError(error) },
        "cannot write the encrypted copy of the node's identity: make the configuration directory writable",
      );
    });
    return { ...loaded, key };
  } finally {
    identity.erase();
  }
}

/** `thsm join` keeps a copy of the bundle, from which it writes a missing file again. */
function adviseJoin(path: string, cause: unknown): never {
  const bundle = join(dirname(path), "cluster.bundle");
  if (!hasCode(cause, "ERR_INVALID_CONFIG") || !existsSync(bundle)) throw cause;
  const command = `mv ${path} ${path}.old; thsm join ${bundle}`;
  throw new HsmError(
    cause.code,
    `${cause.message}. Correct the file if you can. If it is lost or damaged, run: ${command}`,
    { cause },
  );
}

async function check(loaded: Loaded, isFullCheck: boolean, isJson: boolean): Promise<void> {
  const { config, cluster, identity: place } = loaded;
  const { loginFile, tls, dataDir } = config;
  // The doctor and the Ansible playbook then do not restart a node that would fail to start.
  requireArithmetic();
  if ("copy" in place) {
    const identity = await NodeIdentity.open(place, isFullCheck ? "if-possible" : "never");
    try {
      if (identity) requireListed(loaded, identity.key(), dataDir);
    } finally {
      identity?.erase();
    }
  }
  await requireSecretFiles([loginFile, ...(tls === undefined ? [] : [tls.keyFile])]);
  const files = cluster.tlsOf({ tlsCert: tls?.certFile, tlsKey: tls?.keyFile });
  const [expired] = files === undefined || !isFullCheck ? [] : await expiringFiles(files, 0);
  if (expired !== undefined) throw new HsmError("ERR_INVALID_CONFIG", expired);
  if (cluster.find("node", config.name)?.retired === true) {
    const text = `${config.cluster} lists ${config.name} as retired, so it cannot log in to NATS`;
    throw new HsmError("ERR_INVALID_CONFIG", text);
  }
  const { verified, unverified, unusable, isLocked } = await checkShares(
    dataDir,
    config.name,
    cluster,
    await Vault.inspect(dataDir, isFullCheck),
  );
  await checkStateFiles(dataDir);
  if (unusable.length > 0) {
    const shares = unusable.map(({ keyId, text }) => `key ${keyId.slice(0, 8)}: ${text}`);
    throw new HsmError(
      "ERR_INVALID_KEY_SHARE",
      `this node cannot use ${unusable.length} of its shares (${shares.slice(0, mostNamed).join("; ")}). ` +
        "Run thsm status, which shows whether to redeal or to restore each key",
    );
  }
  const directory = join(dataDir, "journal");
  const messages = isFullCheck ? await verifyJournal(directory, loaded, cluster) : undefined;
  const older = isFullCheck ? ((await listSegments(directory))[0]?.first ?? 1) - 1 : 0;
  if (isJson)
    return printJson({
      verified,
      unverified,
      journalEnd: messages === undefined ? undefined : messages + older,
    });
  let journal = messages === undefined ? "" : `, ${messages} journal messages verified`;
  if (older > 0) journal += `, ${older} older ones deleted or set aside`;
  const why = isLocked
    ? "sealed, which thsm node seal --check tests"
    : "not in use or without a record";
  const others = unverified === 0 ? "" : `, ${unverified} ${why}`;
  process.stdout.write(`${config.name}: configuration is valid${journal}\n`);
  process.stdout.write(`${config.name}: ${verified} key shares verified${others}\n`);
}

async function accept({ config }: Loaded): Promise<void> {
  // A running node would write its stream positions again.
  await lockDataDir(config.dataDir);
  await acceptHistory(config.dataDir);
  process.stdout.write(
    `${config.name}: the node will accept the current streams at its next start\n`,
  );
}

async function run(loaded: Loaded): Promise<void> {
  requireArithmetic();
  const { name, logLevel, dataDir } = loaded.config;
  const log = createLogger("thsm-node", logLevel).child({ node: name });
  const stopping = new AbortController();
  const { signal } = stopping;
  process.once("SIGTERM", () => stopping.abort());
  process.once("SIGINT", () => stopping.abort());
  const disk = { directory: dataDir, log, signal };
  await retryOnFullDisk(disk, () => lockDataDir(dataDir));
  const holder: NodeHolder = {};
  await startMetrics(loaded, holder, log);
  const unlocked = await retryOnFullDisk(disk, () => unlock(loaded, log));
  if (unlocked === undefined) return;
  const meanwhile = (over: AbortSignal): Promise<void> =>
    sendFullDiskHeartbeats({ ...unlocked, log, signal: over });
  await retryOnFullDisk({ ...disk, meanwhile }, () => serve(unlocked, holder, log, signal));
}

/** Holds the node while it is serving. */
interface NodeHolder {
  node?: RunningNode | undefined;
}

/**
 * Serves metrics even while the node waits for NATS or for disk space. A failure here does not stop signing.
 */
async function startMetrics(
  { config, cluster }: Loaded,
  holder: NodeHolder,
  log: Logger,
): Promise<void> {
  const { name, metrics, tls } = config;
  if (metrics === undefined) return;
  const files = cluster.tlsOf({ tlsCert: tls?.certFile, tlsKey: tls?.keyFile });
  const collect = async (): Promise<Metric[]> =>
    nodeMetrics(name, holder.node?.measured, files === undefined ? {} : await expiriesOf(files));
  await serveMetrics(metrics, collect, log).catch((error: unknown) => {
    log.error(
      { event: "no-metrics", error: describeError(error) },
      "cannot serve metrics; continuing without them",
    );
  });
}

/** Creates and locks the data directory. */
async function lockDataDir(dataDir: string): Promise<void> {
  try {
    await mkdir(dataDir, { recursive: true, mode: 0o700 });
    await lockDirectory(dataDir);
  } catch (cause) {
    const code = codeOf(cause);
    if (code !== "EROFS" && code !== "EACCES" && code !== "EPERM") throw cause;
    throw wrapError("ERR_INVALID_CONFIG", `this user cannot write to dataDir ${dataDir}`, cause);
  }
}

/** Runs until `signal` fires or the node fails. */
async function serve(
  { config, cluster, key }: Unlocked,
  holder: NodeHolder,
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
    const node = await startNode({
      config,
      cluster,
      key,
      log,
      clock: systemClock,
      signal: over,
      onFailure,
    });
    holder.node = node;
    collectSooner();
    if (!over.aborted) await once(over, "abort");
    log.info({ event: "stopping" }, "stopping");
    await node.stop();
  } catch (error) {
    if (!over.aborted) throw error;
  } finally {
    holder.node = undefined;
  }
  const [failure] = failures;
  if (failure !== undefined) throw failure;
}

function usage(problem: string): number {
  process.stderr.write(`thsm-node: ${problem}\n\n${help}`);
  return 1;
}
