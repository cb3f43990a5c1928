/**
 * @module Connects a client. The command line and the PKCS#11 daemon reach the client only through this file, so it also
 * passes on what they need from folders that they may not import.
 */
import { stat } from "node:fs/promises";
import { readCustodian } from "../keys/custodians/key-file.js";
import { HsmError } from "../base/errors.js";
import { readCluster, requireRoster } from "../identity/cluster.js";
import { requireSecretFiles } from "../identity/secret-file.js";
import { silentLogger, type Logger } from "../base/log.js";
import type { HsmClient } from "./api.js";
import { Client } from "./client.js";
import { readClientConfig, type ClientConfig } from "./config.js";
import { IdentityLock } from "./identity-lock.js";
import { defined } from "../base/util/lists.js";

export type * from "./api.js";
export { encodings, hashes, keyAlgorithms } from "./api.js";
export { canGenerate, defaultPolicy, defaultPolicyOf } from "./keygen/key-proposal.js";
export { IdentityLock } from "./identity-lock.js";
export { weigh, type Guilt, type Weighed } from "../keys/evidence/evidence.js";
export { readEvidence } from "../keys/evidence/evidence-file.js";
export { signedByCluster } from "./cluster-checkpoint.js";
export { clearNode, type Cleared } from "./clear-node.js";
export { withOperator, type Operator } from "../streams/members/operator.js";
export { toleranceOf } from "./keys/key-loss.js";
export { automaticThreshold } from "./default-backup.js";
export type { KeyMargin, LackCause } from "./keys/margins.js";
export type { SigningFigures } from "./metrics-types.js";
export { readClientConfig, type ClientConfig } from "./config.js";
export {
  eraseDrafts,
  readSecretFile,
  requireSafeDirectory,
  writeFileDurably,
} from "../identity/secret-file.js";
export { readConfig } from "../identity/settings-file.js";
export { parseDigestInfo } from "../scheme/index.js";
export {
  dnskeyOf,
  publicKeyObject,
  type PublicNumbers,
  type RsaNumbers,
} from "../keys/public-key.js";
export { encryptTo } from "./padding.js";
export { verifySignature, type PublicKey } from "./verify.js";

/** Options of `connect`. */
export interface ConnectOptions {
  /** The path of client.toml. */
  readonly configFile: string;
  /** Receives the client's log events. Default: nothing is logged. */
  readonly log?: Logger;
  /** While it is unlocked, the client reshares the keys of nodes that the roster has replaced, as the daemon does. It also fetches the backups that it lacks. */
  readonly followsReplacements?: boolean;
  /**
   * Receives the number of events read, while a call waits for the client's first reading of the keys. A call waits while
   * that reading advances, for up to 20 minutes or its `timeoutMs`. With `followsReplacements`, it does so only if this is set.
   */
  readonly onSlowStart?: (events: number) => void;
}

/**
 * Reads the configuration and returns a client, which connects to NATS in the background. Each call
 * waits for the connection within its own timeout.
 * @throws HsmError `ERR_INVALID_CONFIG`; `ERR_UNTRUSTED_FILE`
 */
export async function connect({
  configFile,
  log = silentLogger,
  followsReplacements = false,
  onSlowStart,
}: ConnectOptions): Promise<HsmClient> {
  const config = await readClientConfig(configFile);
  const cluster = await readCluster(config.cluster);
  requireRoster(cluster, config.cluster);
  const identity = await IdentityLock.of(config);
  // A count that others could set back, or that is none, shows now and not at the first login.
  await identity.pinState();
  await requireSecretFiles(await secretsOf(config));
  await Promise.all((config.custodians ?? []).map(readCustodian));
  const member = cluster.find("client", config.name);
  if (member?.identity.keyId !== identity.keyId) {
    throw new HsmError(
      "ERR_INVALID_CONFIG",
      `${config.identityFile} is not the identity that ${config.cluster} lists for client ${config.name}`,
    );
  }
  return new Client(config, cluster, identity, log, followsReplacements, onSlowStart);
}

/** What is read only later. A PIN's file may be another process's alone; then there is nothing to say. */
async function secretsOf({ loginFile, tlsKey, pinSource }: ClientConfig): Promise<string[]> {
  const isSeen =
    pinSource !== undefined &&
    (await stat(pinSource).then(
      () => true,
      () => false,
    ));
  return defined([loginFile, tlsKey, isSeen ? pinSource : undefined]);
}
