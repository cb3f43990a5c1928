/** @module The PKCS#11 daemon: its configuration, whether it answers on its socket, and why it does not. */
import { codeOf, isExhaustion, reasonOf } from "../../../base/errors.js";
import type { CheckResult } from "../../../pkcs11-bridge/check.js";
import { ckr } from "../../../pkcs11-bridge/ckr.js";
import { readDaemonConfig, type DaemonConfig } from "../../../pkcs11-bridge/config.js";
import { resolvePath } from "../../../base/process/trust.js";
import { remedy } from "../../remedies.js";
import type { DoctorRun } from "../doctor-run.js";
import { edit } from "../fix-commands.js";
import { runOwnCheck } from "../services/programs.js";
import {
  checkChangedFiles,
  needsCheck,
  readLastError,
  restartOf,
  type Outage,
  type Service,
} from "../services/service.js";
import { DaemonProbe } from "../token/daemon-probe.js";
import type { Client } from "./client.js";

export interface CheckedDaemon {
  /** Undefined if its configuration is invalid. */
  readonly config?: Pick<DaemonConfig, "socket" | "allowSha1">;
  readonly isAnswering?: boolean;
  readonly outage?: Outage;
}

/** `client` is undefined unless that client has no findings, and has logged in to NATS. */
export async function checkDaemon(
  { service, client }: { readonly service: Service; readonly client: Client | undefined },
  run: DoctorRun,
): Promise<CheckedDaemon> {
  const {
    configFile: path,
    running: [first],
  } = service;
  const config = await run.load(path, readDaemonConfig, remedy("rejoin"));
  if (config === undefined) return {};
  const { socket, socketMode, peers } = config;
  const startFiles = [path, ...(client?.startFiles ?? [])];
  // The connection below starts an idle daemon, which is a better test.
  const isIdle = run.isLight && first === undefined;
  if (client && !isIdle && (await needsCheck(run, service, [path, client.path])))
    await run.check(path, () => runDaemonCheck(run, path));
  await checkChangedFiles(run, service, startFiles, client !== undefined);
  if (first?.isFrozen) return { config };

  run.recordCheck(`whether the daemon answers on ${socket}`);
  let probe;
  try {
    probe = await DaemonProbe.connect(socket);
  } catch (error) {
    if (isExhaustion(error)) throw error;
    const what = first === undefined ? "is not running" : `(process ${first.pid}) is unreachable`;
    const why = codeOf(error).startsWith("ERR_")
      ? `${socket}: ${reasonOf(error)}`
      : reasonOf(error);
    const text = `thsm-pkcs11d ${what}, so no application can sign: ${why}`;
    return { config, outage: { text, lastError: await readLastError("thsm-pkcs11d", service) } };
  }
  using _ = probe;
  // The group can connect only if both the socket's mode and `socketMode` allow it. systemd ignores that setting.
  const { mode = 0 } = resolvePath(socket).found ?? {};
  if (
    !probe.isActivated &&
    peers.length === 0 &&
    ((mode ^ Number.parseInt(socketMode, 8)) & 0o020) !== 0
  ) {
    const text = `${socket} has mode ${(mode & 0o777).toString(8)}, but socketMode in pkcs11d.toml is ${socketMode}, so the socket's group may be unable to connect`;
    run.report("SOCKET_CLOSED", text, restartOf(service), socket);
  }
  const token = client?.cluster?.ownTokens[0];
  const code = token === undefined || run.isLight ? ckr.OK : await probe.listKeys(token);
  if (code !== ckr.OK) {
    const text = `the running daemon cannot list the keys of the token ${token} (return value 0x${code.toString(16)}), although a new process can: it may still be using earlier files`;
    run.report("DAEMON", text, restartOf(service));
  }
  return { config, isAnswering: true };
}

async function runDaemonCheck(run: DoctorRun, configFile: string): Promise<void> {
  const results = await runOwnCheck<CheckResult[]>(run, "thsm-pkcs11d", configFile, "--check");
  for (const { what, isGood, text, cause } of results ?? []) {
    // The module's configuration has its own check, as each application's user.
    if (isGood || what === "module") continue;
    if (what === "cluster") run.report("DAEMON", text, remedy("status"));
    else if (cause === "socket-directory")
      run.report("DAEMON", text, "systemctl enable --now thsm-pkcs11d.socket");
    else run.report("SETTING_WRONG", text, edit(configFile));
  }
}
