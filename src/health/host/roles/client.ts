/** @module A client's own files: everything that a login, a new key and its backup need. */
import { existsSync } from "node:fs";
import { dirname } from "node:path";
import { custodianSetOf } from "../../../client/changes/backup.js";
import {
  readClientConfig,
  servedBackupsOf,
  type ReadyClientConfig,
} from "../../../client/config.js";
import { defaultBackup } from "../../../client/default-backup.js";
import { IdentityLock } from "../../../client/identity-lock.js";
import { readCustodian } from "../../../keys/custodians/key-file.js";
import { adviceFor } from "../../../base/error-advice.js";
import type { Cluster } from "../../../identity/cluster.js";
import { generationFault } from "../../../identity/key-settings.js";
import { custodianSetFault } from "../../../keys/backups.js";
import { poll } from "../../../base/util/waiting.js";
import { remedy } from "../../remedies.js";
import type { DoctorRun } from "../doctor-run.js";
import { checkDirectory } from "../files/directories.js";
import { checkSecret } from "../files/secrets.js";
import { edit, restore, shellQuote } from "../fix-commands.js";
import { publicly } from "../public-text.js";
import { runOwnProgram } from "../services/programs.js";
import { checkLocks, type Service } from "../services/service.js";
import { checkPin, readPin, testPin } from "../token/pin.js";
import { checkBackups, noteCopies } from "./backups.js";
import type { Login } from "./member.js";

/** What the checks of the daemon, the applications and the zones need to know of a client. */
export interface Client {
  readonly path: string;
  readonly identityFile: string;
  readonly stateDirectory: string;
  /** The daemon reads these only when it starts. */
  readonly startFiles: readonly string[];
  /** Its own files have no findings. */
  readonly isGood: boolean;
  /** Undefined if a finding keeps it from connecting. */
  readonly cluster:
    | {
        readonly ownTokens: string[];
        readonly tokens: string[];
        readonly isProduction: boolean;
        readonly mayDeal: boolean;
      }
    | undefined;
}

/** An attempt counts as wrong until it has succeeded, so wait this long for a login in progress. */
const loginMs = 2000;

export async function checkClient(
  run: DoctorRun,
  path: string,
  login: Login | undefined,
  daemon: Service | undefined,
): Promise<Client | undefined> {
  const config = await run.load(path, readClientConfig);
  if (config === undefined) return undefined;
  const { name, identityFile, pinSource, outboxDirectory } = config;
  const stateDirectory = dirname(config.pinAttemptsFile ?? identityFile);
  const cluster = login?.cluster;
  const isGood = await run.passes(path, async () => {
    // With socket activation, systemd creates the directory when it starts the daemon.
    const isPending =
      daemon?.unit !== undefined && daemon.running.length === 0 && !existsSync(stateDirectory);
    if (run.isLight && isPending) return;
    const counter = run.of("pinCounter");
    const canCount = await counter.passes(stateDirectory, async () => {
      await checkDirectory(counter, {
        path: stateDirectory,
        setting: "for pinAttemptsFile",
        service: daemon,
      });
      await checkLocks(counter, stateDirectory);
    });
    if (outboxDirectory !== stateDirectory)
      await checkDirectory(run, {
        path: outboxDirectory,
        setting: "outboxDirectory",
        service: daemon,
      });
    await checkNewKeys(run, path, config, cluster, daemon);
    if (cluster && canCount) await checkAttempts(counter, path, config);
  });
  if (cluster && pinSource !== undefined && (await checkSecret(run, pinSource, edit(pinSource)))) {
    const pin = await readPin(run, pinSource, "thsm");
    if (pin) await checkPin(run, pin, (text) => testPin({ identityFile, text }));
  }
  return {
    path,
    identityFile,
    stateDirectory,
    startFiles: [path, config.cluster, config.loginFile],
    isGood,
    cluster: cluster && {
      ownTokens: cluster.tokensOf(name).map((token) => token.name),
      tokens: cluster.tokens.map((token) => token.name),
      isProduction: cluster.isProduction,
      mayDeal: cluster.mayDeal(name),
    },
  };
}

async function checkNewKeys(
  run: DoctorRun,
  path: string,
  config: ReadyClientConfig,
  cluster: Cluster | undefined,
  daemon: Service | undefined,
): Promise<void> {
  const { name, backupDirectory, custodians } = config;
  const report = (text: string): void =>
    run.report("SETTING_WRONG", `${path}: ${text}`, edit(path));
  // Without either, the client's administrator keeps any backups elsewhere.
  if (backupDirectory !== undefined || cluster?.roster?.backupCopies)
    await noteCopies(run, name, servedBackupsOf(config));
  let backup;
  if (backupDirectory !== undefined && (custodians ?? cluster?.keys.custodians)?.length) {
    const setting =
      "backupDirectory, without which no key can be generated, so a rollover stops its zone";
    await checkDirectory(run.of("backups"), {
      path: backupDirectory,
      setting,
      isCreated: true,
      service: daemon,
    });
    await checkBackups(run, name, backupDirectory);
    for (const file of custodians ?? [])
      await run.attempt("SETTING_WRONG", restore(file), () => readCustodian(file));
    // A file that cannot be read has just been reported.
    const automatic = await defaultBackup(config, cluster, report).catch(() => undefined);
    backup = automatic && custodianSetOf(automatic);
    const fault = backup && custodianSetFault(backup);
    if (fault) report(`${fault}, so no key can be generated`);
  }
  if (cluster === undefined) return;
  const { keys, parties, tokens } = cluster;
  for (const setting of ["threshold", "minimumAccepted"] as const) {
    if ((config[setting] ?? 0) > parties.length)
      report(
        `${setting} = ${config[setting]}, but the cluster has only ${parties.length} nodes, so no key can be generated`,
      );
  }
  const fault = generationFault(keys, config.threshold ?? keys.threshold, backup);
  if (fault !== undefined) {
    const text = `with these settings, this machine deals elliptic-curve keys that the nodes could generate, because ${fault}. Change those settings, or the cluster's with thsm cluster change`;
    // Without [keys], client.toml was the only place for custodians, so this must not block the restarts of an upgrade.
    if (cluster.hasKeysSection) report(text);
    else run.note(`${path}: ${text}`);
  }
  if (cluster.tokensOf(name).length === 0) {
    const text = `no token in ${config.cluster} lists the client ${name}, so it cannot use any key; if a newer roster lists it, run thsm join instead`;
    const [token] = tokens;
    const clients = [...(token?.clients ?? []), name].join(",");
    run.report("TOKEN_WRONG", text, remedy("addClient", { TOKEN: `${token?.name}=${clients}` }));
  }
}

async function checkAttempts(
  run: DoctorRun,
  path: string,
  config: ReadyClientConfig,
): Promise<void> {
  const unlock = `thsm --config ${shellQuote(path)} pin unlock`;
  const state = await run.attempt("PIN_LOCKED", unlock, async () => {
    const lock = await IdentityLock.of(config);
    return await poll(
      () => lock.pinState(),
      ({ wrong }) => wrong === 0,
      { everyMs: 50, limitMs: loginMs },
    );
  });
  if (state?.left === 0) {
    const text = publicly`the PIN is locked after ${state.wrong} wrong attempts; first find the application that tried them: its name is beside ERR_WRONG_PIN in the daemon's log`;
    run.of("client").reportAs("pin-locked", "PIN_LOCKED", text, unlock, "pin");
  } else if (state !== undefined && state.wrong > 0) {
    const text = publicly`${state.wrong} wrong PINs were tried since the last login, and ${state.left} more lock the PIN: look for ERR_WRONG_PIN in the daemon's log`;
    run.note(text, { warning: "pin-wrong", code: "PIN_WRONG" });
  }
}

/** Signs the configuration file with `thsm sign`. Without `pin`, that command uses pinSource. */
export async function trySigning(
  {
    client: { path, identityFile },
    key,
    pin,
  }: { readonly client: Client; readonly key: string; readonly pin: string | undefined },
  run: DoctorRun,
): Promise<void> {
  // This user can read a new program's environment, so that gets only the PIN of its own identity.
  const isRight = pin === undefined ? undefined : await testPin({ identityFile, text: pin });
  if (isRight === false)
    return run.report("PIN_WRONG", "the PIN in THSM_PIN is wrong", "unset THSM_PIN");
  const args = ["--config", path, "sign", "--key", key, "-o", "/dev/null", path];
  const result = await runOwnProgram(run, "thsm", args, { THSM_PIN: isRight && pin });
  if (result === undefined || result.code === 0) return;
  const message = result.error.trim().replace(/^thsm: /, "");
  const isPolicy = /ERR_REFUSED_BY_POLICY|ERR_RATE_LIMITED/.test(message);
  const text = [message, adviceFor(message) ?? []].flat().join(". ");
  run.report("SIGNING", text, isPolicy ? `thsm key show ${shellQuote(key)}` : "thsm status");
}
