/** @module `thsm-pkcs11d --check`: checks the daemon's prerequisites before it is started. */
import { existsSync } from "node:fs";
import { dirname, resolve } from "node:path";
import {
  connect,
  IdentityLock,
  readClientConfig,
  requireSafeDirectory,
  type HsmClient,
} from "../client/index.js";
import {
  describeError,
  detailOf,
  hasCode,
  HsmError,
  withDetail,
  type ErrorDetail,
} from "../base/errors.js";
import { loadAddon } from "../base/native/kernel.js";
import { silentLogger, type Logger } from "../base/log.js";
import { requireMayWrite } from "../base/process/files.js";
import { readDaemonConfig } from "./config.js";
import { requirePeers } from "./peers.js";
import { isListening } from "./server.js";

export interface CheckResult {
  readonly what: "configuration" | "socket" | "client" | "login" | "module" | "cluster" | "keys";
  readonly isGood: boolean;
  readonly text: string;
  readonly cause?: ErrorDetail["kind"] | undefined;
}

const connectMs = 5_000;
/** Reading many keys on a busy host takes longer than connecting. */
const readMs = 15_000;

/** Yields the results in order. Skips checks that depend on a failed one. */
export async function* checkDaemon(path: string): AsyncGenerator<CheckResult> {
  const read = await runCheck("configuration", async () => [await readDaemonConfig(path), path]);
  yield read.result;
  if (read.value === undefined) return;
  const { client: clientFile, socket, socketMode, peers } = read.value;
  const socketCheck = await runCheck("socket", async () => {
    requirePeers(peers);
    return [socket, await checkSocket(socket, socketMode)];
  });
  yield socketCheck.result;

  const reasons = new Set<string>();
  const configFile = resolve(dirname(path), clientFile);
  const opened = await runCheck("client", async () => {
    const client = await connect({ configFile, log: recorder(reasons) });
    return [client, `${configFile}: the identity of ${client.name} matches cluster.toml`];
  });
  yield opened.result;
  if (opened.value === undefined) return;
  const login = await runCheck("login", async () => {
    await (await IdentityLock.of(await readClientConfig(configFile))).requireLogins();
    return [undefined, "logins are possible, and wrong PINs can be counted"];
  });
  yield login.result;
  const module = await runCheck("module", async () => {
    return [undefined, checkModule(socket, opened.value?.tokens ?? [])];
  });
  // A missing pkcs11.conf is no error: applications in containers have their own.
  if (module.result.text !== "") yield module.result;
  try {
    for (const token of opened.value.tokens) yield* checkToken(opened.value, token, reasons);
  } finally {
    await opened.value.close();
  }
}

async function* checkToken(
  client: HsmClient,
  token: string,
  reasons: ReadonlySet<string>,
): AsyncGenerator<CheckResult> {
  const { result, value: catalog } = await runCheck("cluster", async () => {
    const list = client.keyCatalog({ timeoutMs: connectMs }).catch(async (error: unknown) => {
      if (!client.connected) throw error;
      return await client.keyCatalog({ timeoutMs: readMs });
    });
    const text = `NATS is reachable, and the keys of token ${token} can be read`;
    return [
      await list.catch((error: unknown) => Promise.reject(withReasons(error, reasons))),
      text,
    ];
  });
  yield result;
  if (catalog === undefined) return;
  const keys = [...catalog.summaries()].filter(
    (key) => key.token === token && key.state === "active",
  );
  // A new cluster has no keys, which is no error.
  const text =
    keys.length > 0
      ? `token ${token} has ${keys.length} ${keys.length === 1 ? "key" : "keys"}`
      : `token ${token} has no keys yet: generate them in an application, or with thsm key generate --token ${token}`;
  yield { what: "keys", isGood: true, text };
}

function configError(text: string): HsmError {
  return new HsmError("ERR_INVALID_CONFIG", text);
}

/** Checks this host's pkcs11.conf. Returns "" if there is none. */
function checkModule(socket: string, tokens: readonly string[]): string {
  const config = tryAddon()?.moduleConfig();
  if (config === undefined || !existsSync(config.path)) return "";
  if ("why" in config) throw configError(`applications will find no token: ${config.why}`);
  if (config.socket !== socket) {
    throw configError(
      `${config.path} has socket = ${config.socket}, but the daemon listens on ${socket}`,
    );
  }
  const unknownTokens = config.tokens.filter((token) => !tokens.includes(token));
  if (unknownTokens.length > 0) {
    throw configError(
      `${config.path} has token = ${unknownTokens.join(", ")}, but this client's tokens are ${tokens.join(", ")}`,
    );
  }
  return `${config.path} points applications to this daemon, with tokens: ${config.tokens.join(", ")}`;
}

/** With `peers = "modes"`, the daemon runs without the addon. */
function tryAddon(): ReturnType<typeof loadAddon> | undefined {
  try {
    return loadAddon();
  } catch {
    return undefined;
  }
}

async function checkSocket(path: string, mode: string): Promise<string> {
  if (await isListening(path)) return `a daemon listens on ${path}`;
  await requireSafeDirectory(dirname(path), "a socket").catch((error: unknown) => {
    if (!hasCode(error, "ERR_INVALID_CONFIG")) throw error;
    const text = `the directory ${dirname(path)} does not exist: create it, or enable thsm-pkcs11d.socket, which creates it`;
    throw withDetail(configError(text), { kind: "socket-directory" });
  });
  requireMayWrite(path);
  return `${path} is free, mode ${mode}`;
}

/** Runs one check. Returns its result, and its value if it succeeded. */
async function runCheck<Value>(
  what: CheckResult["what"],
  check: () => Promise<readonly [value: Value, text: string]>,
): Promise<{ readonly result: CheckResult; readonly value?: Value }> {
  try {
    const [value, text] = await check();
    return { value, result: { what, isGood: true, text } };
  } catch (error) {
    return {
      result: { what, isGood: false, text: describeError(error), cause: detailOf(error)?.kind },
    };
  }
}

/** Collects connection errors, which the client only logs because it connects in the background. */
function recorder(reasons: Set<string>): Logger {
  const record = (facts: object): void => {
    // Strip the error code: the failed call's code is reported instead.
    if ("error" in facts) reasons.add(String(facts.error).replace(/ \(ERR_\w+\)$/, ""));
  };
  const logger: Logger = { ...silentLogger, warn: record, error: record, child: () => logger };
  return logger;
}

function withReasons(error: unknown, reasons: ReadonlySet<string>): unknown {
  if (!(error instanceof HsmError)) return error;
  const additional = [...reasons].filter((reason) => !error.message.includes(reason));
  if (additional.length === 0) return error;
  return new HsmError(error.code, `${error.message}: ${additional.join("; ")}`, { cause: error });
}
