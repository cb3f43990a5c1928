/** @module A client's own files: everything that a login, a new key and its backup need. */
import { readdir, stat } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { IdentityLock, readClientConfig, type ClientConfig } from "../../../client/index.js";
import { readBackupFile } from "../../../custodians/joint-backup.js";
import { readCustodian } from "../../../custodians/key-file.js";
import { readSavedFile } from "../../../custodians/saved-file.js";
import { HsmError, codeOf } from "../../../errors.js";
import { generationFault } from "../../../identity/key-settings.js";
import { defaultBackup } from "../../../client/default-backup.js";
import { custodianSetOf } from "../../../client/changes/backup.js";
import { custodianSetFault } from "../../../keys/backups.js";
import type { CustodianSet } from "../../../keys/key-record.js";
import {
  chain,
  copy,
  edit,
  restore,
  runAs,
  shellQuote,
  comment,
  commandOf,
} from "../fix-commands.js";
import { servedBackupsOf } from "../../../client/config.js";
import { noteCopies } from "./backups.js";
import { checkDirectory } from "../files/directories.js";
import { checkSecret, checkSettings } from "../files/files.js";
import type { Member } from "./member.js";
import { asOwner, currentUser, type Owner } from "../../../process/users.js";
import { findLockHolder } from "../services/processes.js";
import type { DoctorRun } from "../doctor-run.js";
import { sandboxOf, type Service } from "../services/service.js";
import { authorsOf } from "../../../process/trust.js";
import { publicly } from "../public-text.js";
import { existsSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";
import { remedy } from "../../remedies.js";

/** An attempt counts as wrong until it has succeeded, so wait this long for a login in progress. */
const loginMs = 2000;
const newestBackups = 100;

/** Returns the file that pinSource names, if thsm can use it. */
export async function checkClient(
  run: DoctorRun,
  member: Member,
  daemon: Service | undefined,
): Promise<string | undefined> {
  const { path, owner, login } = member;
  const reader = owner.isAuthor === true ? owner : currentUser();
  const config = await asOwner(reader, () =>
    run.attempt("SETTING_WRONG", edit(path), () => readClientConfig(path)),
  );
  if (config === undefined) return undefined;
  const { identityFile, pinAttemptsFile = `${identityFile}.attempts`, backupDirectory } = config;
  const service = daemon && sandboxOf(daemon);
  const counter = run.of("pinCounter");
  const checkCounter = async (): Promise<void> => {
    const directory = { path: dirname(pinAttemptsFile), setting: "for pinAttemptsFile", service };
    if (!(await counter.passes(path, () => checkDirectory(counter, owner, directory)))) return;
    await findLockHolder(counter, owner, directory.path);
    const isPresent = await stat(pinAttemptsFile).then(Boolean, () => false);
    if (isPresent) await checkSecret(counter, owner, pinAttemptsFile);
  };
  // With socket activation, systemd creates the directory when it starts the daemon.
  const isPending =
    run.isLight &&
    daemon?.unit !== undefined &&
    daemon.running.length === 0 &&
    !existsSync(dirname(pinAttemptsFile));
  if (isPending) return undefined;
  const canCount = await run.passes(pinAttemptsFile, checkCounter);
  if (config.outboxDirectory !== dirname(pinAttemptsFile)) {
    const directory = { path: config.outboxDirectory, setting: "outboxDirectory", service };
    await checkDirectory(run, owner, directory);
  }
  // Without either, the client's administrator keeps any backups elsewhere.
  if (backupDirectory !== undefined || (login?.cluster.backupKeepers.length ?? 0) > 0)
    await noteCopies(run, { name: config.name, owner }, servedBackupsOf(config));
  const report = (text: string): void =>
    run.report("SETTING_WRONG", `${path}: ${text}`, edit(path));
  let backup: CustodianSet | undefined;
  const hasCustodians = (config.custodians ?? login?.cluster.keys.custodians ?? []).length > 0;
  if (backupDirectory !== undefined && hasCustodians) {
    const setting =
      "backupDirectory, without which no key can be generated, so a rollover stops its zone";
    await checkDirectory(run.of("backups"), owner, {
      path: backupDirectory,
      setting,
      isCreated: true,
      service,
    });
    await asOwner(owner, () => checkBackups(run, member, backupDirectory));
    for (const file of config.custodians ?? []) await checkCustodian(run, owner, file);
    // `checkCustodian` has reported a file that cannot be read.
    const automatic = await asOwner(owner, () =>
      defaultBackup(config, login?.cluster, report),
    ).catch(() => undefined);
    backup = automatic && custodianSetOf(automatic);
    const fault = backup && custodianSetFault(backup);
    if (fault) report(`${fault}, so no key can be generated`);
  }
  if (login === undefined) return undefined;
  const nodes = login.cluster.parties.length;
  for (const setting of ["threshold", "minimumAccepted"] as const) {
    if ((config[setting] ?? 0) <= nodes) continue;
    const text = `${path} has ${setting} = ${config[setting]}, but the cluster has only ${nodes} nodes, so no key can be generated`;
    run.report("SETTING_WRONG", text, edit(path));
  }
  const { keys } = login.cluster;
  const fault = generationFault(keys, config.threshold ?? keys.threshold, backup);
  if (fault !== undefined) {
    const text = `with the settings in ${path}, this machine deals elliptic-curve keys that the nodes could generate, because ${fault}. Change those settings, or the cluster's with thsm cluster change`;
    // Without [keys], client.toml was the only place for custodians, so this must not block the restarts of an upgrade.
    if (login.cluster.hasKeysSection) run.report("SETTING_WRONG", text, edit(path));
    else run.note(text);
  }
  if (login.cluster.tokensOf(login.name).length === 0) {
    const text = `no token in ${login.clusterFile} lists the client ${login.name}, so it cannot use any key; if a newer roster lists it, run thsm join instead`;
    const [token] = login.cluster.tokens;
    const clients = [...(token?.clients ?? []), login.name].join(",");
    const command = remedy("addClient", { TOKEN: `${token?.name}=${clients}` });
    run.report("TOKEN_WRONG", text, command);
  }
  if (canCount) await checkAttempts(run, member, config);
  return config.pinSource && (await checkPinSource(run, member, config.pinSource));
}

async function checkAttempts(
  run: DoctorRun,
  { path, owner }: Member,
  config: ClientConfig,
): Promise<void> {
  const unlock = `thsm --config ${shellQuote(path)} pin unlock`;
  const count = async (): ReturnType<IdentityLock["pinState"]> => {
    const lock = await IdentityLock.of(config);
    for (const endMs = performance.now() + loginMs; ; await delay(50)) {
      const state = await lock.pinState();
      if (state.wrong === 0 || performance.now() > endMs) return state;
    }
  };
  const state = await asOwner(owner, () =>
    run.of("pinCounter").attempt("PIN_LOCKED", unlock, count),
  );
  if (state?.left === 0) {
    const text = publicly`the PIN is locked after ${state.wrong} wrong attempts; first find the application that tried them: its name is beside ERR_WRONG_PIN in the daemon's log`;
    run.reportAs("pin-locked", "PIN_LOCKED", text, unlock, "pin");
  } else if (state !== undefined && state.wrong > 0) {
    const text = publicly`${state.wrong} wrong PINs were tried since the last login, and ${state.left} more lock the PIN: look for ERR_WRONG_PIN in the daemon's log`;
    run.note(text, { warning: "pin-wrong", code: "PIN_WRONG" });
  }
}

/** Checks only each file's form. `thsm backup verify` also compares it with the key's record. */
async function checkBackups(
  run: DoctorRun,
  { owner, login }: Member,
  directory: string,
): Promise<void> {
  run.recordCheck(`the backups in ${directory}`);
  const entries = await readdir(directory, { withFileTypes: true }).catch((error: unknown) =>
    codeOf(error) === "ENOENT" ? [] : undefined,
  );
  if (entries === undefined) return;
  const names = entries.flatMap((one) =>
    one.isFile() && one.name.endsWith(".backup") ? one.name : [],
  );
  // `noteCopies` has just sorted the files.
  const newest = run.facts.copies.get(login?.name ?? "")?.copies.slice(0, newestBackups);
  for (const name of run.isLight ? (newest ?? []).map((one) => one.name) : names) {
    const file = join(directory, name);
    try {
      readBackupFile(await readSavedFile(file, "backup"));
    } catch (error) {
      // Custodians and administrators may have made the files inaccessible on purpose.
      if (!(error instanceof HsmError)) continue;
      const text = `${file} cannot restore its key: ${error.message}. Put back a copy, or create a new backup (docs/keys/backup.md)`;
      run.report("BACKUP_DAMAGED", text, restore(owner, file));
    }
  }
}

async function checkCustodian(run: DoctorRun, owner: Owner, file: string): Promise<void> {
  const fetch = chain(
    copy(owner, shellQuote(basename(file)), file),
    comment("first get this public file from its custodian"),
  );
  if (await run.passes(file, () => checkSettings(run, owner, file, fetch)))
    await asOwner(owner, () => run.attempt("SETTING_WRONG", fetch, () => readCustodian(file)));
}

/**
 * pinSource must be private. If another application seems to use the file, the finding suggests a second file
 * instead of a chmod or chown.
 */
async function checkPinSource(
  run: DoctorRun,
  { path, owner }: Member,
  file: string,
): Promise<string | undefined> {
  const found = await stat(file).catch(() => undefined);
  if (
    found === undefined ||
    (found.uid === owner.uid && found.gid === owner.gid) ||
    dirname(file) === dirname(path)
  ) {
    return (await run.passes(file, () => checkSecret(run, owner, file))) ? file : undefined;
  }
  if (found.uid === owner.uid && (found.mode & 0o077) === 0) return file;
  const own = join(dirname(path), "pin");
  const text = `pinSource in ${path} must belong to ${owner.name} and have mode 600, but ${file} is shared with another user, who may need it`;
  // The PIN must be typed, because a copy command would disclose any file that pinSource names.
  const write =
    authorsOf(dirname(path)).length === 0
      ? `install -m 600 -o ${shellQuote(owner.name)} /dev/stdin`
      : `${runAs(owner)}sh -c 'umask 077 && cat >"$0"'`;
  const command = `${write} ${shellQuote(own)} && ${commandOf(edit(path))}    # type the PIN, Enter, Ctrl-D; then set pinSource = "pin"`;
  run.report("FILE_MODE", text, command);
  return undefined;
}
