/** @module The PKCS#11 daemon: its configuration, whether it answers on its socket, and why it does not. */
import { lstat } from "node:fs/promises";
import { dirname, resolve } from "node:path";
import { codeOf, isExhaustion, reasonOf } from "../../../errors.js";
import { readConfig } from "../../../identity/settings-file.js";
import { IsBoolean, IsString, IsOptional } from "../../../validation/validators.js";
import { readerFor } from "../files/authors.js";
import { asFileOwner, edit, shellQuote } from "../fix-commands.js";
import { ckr, DaemonProbe } from "./daemon-probe.js";
import { canRead, findClosedDirectory, checkSettings } from "../files/files.js";
import type { Member } from "../roles/member.js";
import { asOwner, packagedUser, type Owner, membersOf, userNamed } from "../../../process/users.js";
import { runDaemonCheck } from "../services/programs.js";
import type { DoctorRun } from "../doctor-run.js";
import { eventsOf, noteProblems, readLog } from "../services/service-log.js";
import {
  applyCommand,
  findFrozen,
  findService,
  lastFailureOf,
  checkRunningService,
  checkChangedFiles,
  ownService,
  reportDown,
  startCommand,
  type Service,
  needsCheck,
} from "../services/service.js";
import { existsSync } from "node:fs";
import { resolvePath, statOf } from "../../../process/trust.js";

/** The part of pkcs11d.toml that the doctor needs. `thsm-pkcs11d --check` validates the rest. */
export class DaemonFile {
  @IsString() readonly socket!: string;
  @IsString() readonly client!: string;
  @IsString() readonly socketMode: string = "0600";
  @IsOptional() @IsString({ each: true }) readonly peers?: string | readonly string[];
  @IsBoolean() readonly allowSha1: boolean = false;
}

export interface Daemon {
  /** May include other users' processes until the daemon's client configuration has been read. */
  readonly service: Service;
  readonly reader: Owner;
  /** Both are undefined if the configuration is invalid. */
  readonly config: DaemonFile | undefined;
  readonly clientFile: string | undefined;
  /** Undefined until its socket has been tried. */
  isAnswering?: boolean;
  /** Whether systemd opened the socket, in which case `socketMode` has no effect. */
  isActivated?: boolean;
}

export async function readDaemon(run: DoctorRun, path: string): Promise<Daemon | undefined> {
  const reader = readerFor(run, path);
  if (reader === undefined) return undefined;
  const isReadable = await canRead(run, reader, path, "public");
  const read = (): Promise<DaemonFile> => asOwner(reader, () => readConfig(DaemonFile, path, true));
  const config = isReadable ? await run.attempt("SETTING_WRONG", edit(path), read) : undefined;
  const clientFile = config && resolve(dirname(path), config.client);
  if (clientFile !== undefined && readerFor(run, clientFile, reader) === undefined)
    return undefined;
  return { service: await findService("thsm-pkcs11d", path), reader, config, clientFile };
}

/** `isClientGood`: the client's files have no findings, and it has logged in to NATS. */
export async function checkDaemon(
  run: DoctorRun,
  daemon: Daemon,
  client: Member | undefined,
  isClientGood: boolean,
): Promise<void> {
  const { config } = daemon;
  const path = daemon.service.configFile;
  daemon.isAnswering = false;
  if (config === undefined) return;
  const user = client?.owner ?? packagedUser("thsm", path, "/etc/thsm");
  const reader = client?.owner ?? daemon.reader;
  const { service: before, owner } = ownService(run, daemon.service, reader, user, undefined);
  const isValid = await run.passes(path, async () => {
    await checkSettings(run, owner, path);
    if (!isClientGood || !(await needsCheck(run, before, [path, client?.path ?? path]))) return;
    // The connection below starts an idle daemon, which is a better test.
    if (run.isLight && before.running.length === 0) return;
    await run.withRestart(applyCommand(before, owner), () =>
      asOwner(owner, () => runDaemonCheck(run, path)),
    );
  });
  const isExplained = !isValid || client?.login === undefined;
  run.recordCheck(`whether the daemon answers on ${config.socket}`);
  if (findFrozen(run.of("daemonProcess"), before)) return;
  const probe: unknown = await asOwner(owner, () => DaemonProbe.connect(config.socket)).catch(
    (error: unknown) => error,
  );
  // With socket activation, the connection has just started the daemon.
  const { service } = ownService(
    run,
    await findService("thsm-pkcs11d", path),
    reader,
    owner,
    undefined,
  );
  if (!(probe instanceof DaemonProbe)) {
    if (isExhaustion(probe)) throw probe;
    // Applications may have access even though the user of the status does not.
    const isClosed = ["EACCES", "ERR_REFUSED_BY_POLICY"].includes(codeOf(probe));
    if (run.isLight && isClosed && process.geteuid?.() !== 0) return;
    await explainUnreachable(
      run.of("daemonProcess"),
      service,
      owner,
      config.socket,
      probe,
      isExplained,
    );
    return;
  }
  daemon.isAnswering = true;
  daemon.isActivated = probe.isActivated;
  if (!probe.isActivated && config.peers === undefined)
    await checkSocketMode(run, service, owner, config);
  try {
    const [token] = client?.login?.cluster.tokensOf(client.login.name) ?? [];
    const code =
      isClientGood && token !== undefined && !run.isLight
        ? await probe.listKeys(token.name)
        : ckr.OK;
    if (code !== ckr.OK) {
      const text = `the running daemon cannot list the keys of the token ${token?.name} (return value 0x${code.toString(16)}), although a new process can: it may still be using earlier files`;
      run.report("DAEMON", text, startCommand(service, owner));
    }
  } finally {
    probe.close();
  }
  const [first] = service.running;
  if (first === undefined) return;
  await checkRunningService(run, service, owner);
  const lines = run.isLight ? [] : await readLog(service.unit, first.pid);
  noteProblems(run, service.program, eventsOf(lines, first.startedMs));
  if (client === undefined) return;
  const { cluster, loginFile } = client.file;
  await checkChangedFiles(
    run,
    service,
    owner,
    [path, client.path, cluster, loginFile],
    isValid && isClientGood,
  );
}

/** The group can connect only if both the socket's mode and `socketMode` allow it. */
async function checkSocketMode(
  run: DoctorRun,
  service: Service,
  owner: Owner,
  { socket, socketMode }: DaemonFile,
): Promise<void> {
  const { mode = 0 } = statOf(resolvePath(socket).real) ?? {};
  if (((mode ^ Number.parseInt(socketMode, 8)) & 0o020) === 0) return;
  const text = `${socket} has mode ${(mode & 0o777).toString(8)}, but socketMode in pkcs11d.toml is ${socketMode}, so the socket's group may be unable to connect`;
  run.report("SOCKET_CLOSED", text, startCommand(service, owner), socket);
}

/** Every client's directory has a pkcs11d.toml, also on a machine that uses only the command line or the library. */
export function isDaemonExpected({ config, service }: Daemon): boolean {
  if (config !== undefined && existsSync(config.socket)) return true;
  if (service.configFile !== "/etc/thsm/pkcs11d.toml") return false;
  const isEnabled = existsSync("/etc/systemd/system/sockets.target.wants/thsm-pkcs11d.socket");
  return isEnabled || hasApplicationUsers();
}

/** The administrator has added an application's user to the socket's group. */
export function hasApplicationUsers(): boolean {
  const own = userNamed("thsm");
  return own !== undefined && membersOf(own.gid).some((uid) => uid !== own.uid);
}

async function explainUnreachable(
  run: DoctorRun,
  service: Service,
  owner: Owner,
  socket: string,
  error: unknown,
  isExplained: boolean,
): Promise<void> {
  const code = codeOf(error);
  const found = await lstat(socket).catch(() => undefined);
  const start = startCommand(service, owner);
  if (code === "EACCES" && (await findClosedDirectory(run, owner, socket))) return;
  if (found !== undefined && !found.isSocket() && !found.isSymbolicLink()) {
    const text = `${socket} is not a socket, so the daemon cannot listen there`;
    const move = (file: string): string =>
      `mv -T ${file} ${shellQuote(`${socket}.old`)} && ${start}`;
    run.report("DAEMON", text, asFileOwner(owner, socket, move));
    return;
  }
  const [first] = service.running;
  const failure = await lastFailureOf(service, owner);
  const states: Record<string, string> = {
    ENOENT: `${socket} does not exist`,
    ECONNREFUSED: `nothing listens on ${socket}`,
    EACCES: `${socket} has the wrong owner or mode`,
  };
  const state = states[code] ?? `${socket}: ${reasonOf(error)}`;
  const what = first === undefined ? "is not running" : `(process ${first.pid}) is unreachable`;
  const text = `thsm-pkcs11d ${what}, so no application can sign: ${state}`;
  reportDown(run, service, owner, text, failure, isExplained);
}
