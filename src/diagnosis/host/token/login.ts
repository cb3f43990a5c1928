/** @module An application's login, step by step as its own user: module, pkcs11.conf, socket, token and PIN. */
import { existsSync } from "node:fs";
import { stat } from "node:fs/promises";
import { dirname } from "node:path";
import { codeOf } from "../../../errors.js";
import type { Application } from "./applications.js";
import { asFileOwner, chain, edit, shellQuote, comment, type Fix } from "../fix-commands.js";
import { ckr, DaemonProbe } from "./daemon-probe.js";
import { canRead, findClosedDirectory } from "../files/files.js";
import type { Member } from "../roles/member.js";
import { moduleConfigPath, readModuleConfig } from "./module-config.js";
import {
  asOwner,
  canBecome,
  groupName,
  userNamed,
  userWith,
  type Owner,
} from "../../../process/users.js";
import { isRightPin, readPin, type Pin } from "./pin.js";
import { readProc } from "../services/processes.js";
import { installedModule, loadModule, moduleName, packagedModule } from "../services/programs.js";
import type { Daemon } from "./daemon.js";
import type { DoctorRun } from "../doctor-run.js";
import { startCommand } from "../services/service.js";
import { authorsOf, isTrusted, namesOf, resolvePath } from "../../../process/trust.js";
import { remedy } from "../../remedies.js";

/** The other components that this run has found on the machine. */
export interface LocalComponents {
  readonly client: Member | undefined;
  /** False if the client is on this machine, and its files have findings. */
  readonly isClientGood: boolean;
  readonly daemon?: Daemon | undefined;
  readonly moduleConfig?: string | undefined;
  /** The file that --module names. */
  readonly module?: string | undefined;
}

/** Returns the application's PIN, if it is the right one. */
export async function checkApplication(
  run: DoctorRun,
  application: Application,
  { client, isClientGood, daemon, moduleConfig, module: moduleFlag }: LocalComponents,
): Promise<Pin | undefined> {
  const { name, user, module, configFile, change: correct, running } = application;
  if (!canBecome(user)) {
    run.note(`did not try the login of ${name} as ${user.name}: run thsm doctor as root`);
    await checkFromOutside(run, application, daemon, client);
    return undefined;
  }
  run.user = user;
  if (module === packagedModule && !existsSync(module)) {
    const text = `${name} cannot load ${module}, which does not exist`;
    run.report("MODULE", text, remedy("reinstallModule"), moduleName);
  } else if (module !== undefined) {
    const hint =
      module === packagedModule
        ? remedy("reinstallModule")
        : chain(correct ?? "", comment(`the module is ${installedModule()}`));
    const isReadable = !module.includes("/") || (await canRead(run, user, module, "public", hint));
    if (isReadable) await loadIfTrusted(run, application, module, moduleFlag);
  }
  const given = application.pin;
  const pin = typeof given === "string" ? await readPin(run, user, given, "gnutls") : given;
  const isRight = pin && (await isRightPin(run, client, pin));
  const right = isRight === true ? pin : undefined;

  const environment = running && (await readProc(running.pid, "environ"));
  const [, own] = /(?:^|\0)THSM_PKCS11_CONF=([^\0]+)/.exec(environment ?? "") ?? [];
  const path = own ?? moduleConfig ?? moduleConfigPath();
  // A PIN file may also be named only for thsm itself, on a machine without the module.
  if (configFile === undefined && !existsSync(path)) return right;
  const controller = { ...user, isAuthor: own !== undefined && !isTrusted(user.uid) };
  const config = await readModuleConfig(run, controller, path, client);
  if (config === undefined || run.has("SOCKET_WRONG", path)) return right;
  const token = application.token ?? config.tokens[0] ?? "";
  if (!config.tokens.includes(token)) {
    const isOurs = client?.login?.cluster.mayUse(client.login.name, token) === true;
    const text = `${name} asks for the token ${token}, but ${path} lists only ${config.tokens.join(", ")}`;
    const add = asFileOwner(
      controller,
      path,
      (file) => `tee -a ${file} <<<${shellQuote(`token = ${token}`)}`,
      `echo ${shellQuote(`token = ${token}`)} >>${shellQuote(path)}`,
    );
    if (!isOurs || !run.has("TOKEN_WRONG", path)) {
      run.report("TOKEN_WRONG", text, isOurs ? add : (correct ?? add));
    }
    return right;
  }
  // The findings on the daemon already explain the failure.
  if (daemon?.isAnswering === false || run.has("TOKEN_WRONG", path)) return right;
  const isOwnChoice = own !== undefined || path === moduleConfigPath();
  const untrusted = untrustedUsersOf(user, client, path, isOwnChoice, config.socket);
  if (untrusted.length > 0) {
    const text = `did not try the login of ${name}, because ${namesOf(untrusted)} can choose who receives the PIN, through ${path} or ${config.socket}`;
    run.report("UNCHECKED", text, `namei -l ${shellQuote(path)} ${shellQuote(config.socket)}`);
    return right;
  }
  run.recordCheck(`a login of ${name} as ${user.name} to the token ${token}`);
  const probe = await connectAs(
    run,
    application,
    daemon,
    config.socket,
    controller.isAuthor || authorsOf(path).length > 0,
  );
  if (probe === undefined) return right;
  try {
    const left = await probe.attemptsLeft(token);
    // Without the identity file the PIN could not be tested offline, so it must not use up the last attempts.
    const isSafe = isRight === true || (isRight === undefined && left > 2);
    // A login would reset the count of wrong PINs, which the status reports.
    if (pin === undefined || run.isLight || !isSafe || run.has("PIN_LOCKED", "pin")) return right;
    const code = await probe.logIn(token, pin.text);
    // The findings on the client's files explain a refusal better.
    if (code !== ckr.OK && (isClientGood || code === ckr.PIN_INCORRECT))
      reportRefusal(run, name, code, pin, isRight === true);
  } finally {
    probe.close();
  }
  return right;
}

/** What another user can tell about the application's login. */
async function checkFromOutside(
  run: DoctorRun,
  { name, configFile = "", change = "", module, pin, token }: Application,
  daemon: Daemon | undefined,
  client: Member | undefined,
): Promise<void> {
  const { login } = client ?? {};
  if (
    daemon !== undefined &&
    token !== undefined &&
    login?.cluster.mayUse(login.name, token) === false
  )
    run.report(
      "TOKEN_WRONG",
      `${name} asks for the token ${token}, which this client may not use`,
      change,
    );
  for (const file of [module, pin]) {
    if (typeof file !== "string" || !file.startsWith("/")) continue;
    if (codeOf(await stat(file).catch((error: unknown) => error)) === "ENOENT")
      run.report("FILE_MISSING", `${configFile} names ${file}, which does not exist`, change);
  }
}

/** Loading a library runs its code, so a library that an untrusted user names or can modify is not loaded. */
async function loadIfTrusted(
  run: DoctorRun,
  { name, user }: Application,
  module: string,
  moduleFlag: string | undefined,
): Promise<void> {
  const { real } = resolvePath(module);
  const known = [installedModule(), moduleFlag].find(
    (one) => one !== undefined && resolvePath(one).real === real,
  );
  const isRoots =
    user.isAuthor !== true && !module.startsWith(".") && authorsOf(module).length === 0;
  if (known !== undefined || isRoots) await loadModule(run, known ?? module);
  else
    run.note(
      `did not load ${module}, the module of ${name}, because a user other than root can choose it; if you trust it, name it with --module`,
    );
}

/**
 * Returns the users, other than the application's and the daemon's, who can redirect a login. If the
 * application uses this pkcs11.conf anyway (`isOwnChoice`), any user who can modify it counts as the daemon's
 * user.
 */
function untrustedUsersOf(
  user: Owner,
  client: Member | undefined,
  moduleConfig: string,
  isOwnChoice: boolean,
  socket: string,
): number[] {
  const authors = authorsOf(moduleConfig);
  const appointed = client?.owner.isAuthor === true ? undefined : client?.owner;
  const known = [user.uid, userNamed("thsm")?.uid, appointed?.uid, ...(isOwnChoice ? authors : [])];
  return [...new Set([...authors, ...authorsOf(socket)])].filter((uid) => !known.includes(uid));
}

/** `isChosen`: an untrusted user has named the socket. */
async function connectAs(
  run: DoctorRun,
  { name, user, running, restart = "" }: Application,
  daemon: Daemon | undefined,
  socket: string,
  isChosen: boolean,
): Promise<DaemonProbe | undefined> {
  const attempt = (as: Owner): Promise<unknown> =>
    asOwner(as, () => DaemonProbe.connect(socket)).catch((error: unknown) => error);
  const outcome = await attempt(user);
  if (outcome instanceof DaemonProbe) return outcome;
  const code = codeOf(outcome);
  if (code === "ERR_CONFLICT" && daemon !== undefined) {
    const { configFile } = daemon.service;
    const text = `${name} cannot open another connection to the daemon: raise or remove maxConnections, maxConnectionsPerUser and maxConnectionsPerApplication in ${configFile}, or stop the program that holds the connections`;
    const apply = remedy("restartDaemon");
    run.reportWithRestart("DAEMON", text, edit(configFile), apply);
    return undefined;
  }
  if (code !== "EACCES" && code !== "ERR_REFUSED_BY_POLICY") {
    const text = `${name} cannot reach the daemon at ${socket}: ${String(outcome)}`;
    run.report("DAEMON", text, remedy("restartDaemon"));
    return undefined;
  }
  const listed = userWith(user.uid, user.gid);
  const afterRestart = running && (await attempt(listed));
  if (afterRestart instanceof DaemonProbe) {
    afterRestart.close();
    const text = `${name} (process ${running?.pid}) started before ${user.name} joined the group of ${socket}, so it cannot connect`;
    run.report("RESTART_NEEDED", text, restart);
    return undefined;
  }
  // The daemon's user can open its own directory anyway, so naming it gains that user nothing.
  const { found, controllers } = resolvePath(dirname(socket));
  const isDaemons =
    socket === daemon?.config?.socket &&
    found?.uid === daemon.reader.uid &&
    controllers.length === 0;
  if (await findClosedDirectory(run, { ...user, isAuthor: isChosen && !isDaemons }, socket))
    return undefined;
  const { uid, gid, mode } = await stat(socket);
  const start = `${name} runs as ${user.name}, who may not connect to ${socket}`;
  const group = groupName(gid);
  const listener = userWith(uid, gid);
  const isExposed = isChosen || resolvePath(socket).controllers.length > 0;
  // The socket may be another program's, and its group may grant much more than access to it.
  if (isExposed && group !== "thsm" && (uid === 0 || (gid !== 0 && gid !== listener.gid))) {
    run.report(
      "SOCKET_CLOSED",
      `${start}, which may not be the daemon's socket`,
      `namei -l ${shellQuote(socket)}`,
    );
  } else if ((mode & 0o060) !== 0o060 || gid === 0 || listed.groups.includes(gid)) {
    const [cause, command] = socketFix(daemon, listener);
    const join = listed.groups.includes(gid)
      ? ""
      : `; ${user.name} must also be in the socket's group`;
    const text = `${start} (group ${group}, mode ${(mode & 0o777).toString(8)}): ${cause}${join}`;
    run.withdraw("SOCKET_CLOSED", socket);
    run.report("SOCKET_CLOSED", text, chain(command, restart));
  } else {
    const command = `adduser ${shellQuote(user.name)} ${shellQuote(group)}${restart && ` && ${restart}`}`;
    run.report(
      "SOCKET_CLOSED",
      `${start}, because that user is not in the group ${group}`,
      command,
    );
  }
  return undefined;
}

/** The daemon decides at its start whom it admits, so a chmod of the socket is never enough. */
export function socketFix(
  daemon: Daemon | undefined,
  listener: Owner,
): [cause: string, command: Fix] {
  if (daemon?.config === undefined || daemon.isActivated !== false) {
    return [
      "the daemon admits the socket's group only if the socket had mode 660 when the daemon started",
      "systemctl edit thsm-pkcs11d.socket && systemctl restart thsm-pkcs11d.socket thsm-pkcs11d    # under [Socket], set SocketGroup=thsm and SocketMode=0660",
    ];
  }
  const { service, reader, config } = daemon;
  const own = service.running.filter(({ user }) => user.uid === listener.uid);
  const restart = service.unit
    ? `systemctl restart ${service.unit}`
    : startCommand({ ...service, running: own }, listener);
  if ((Number.parseInt(config.socketMode, 8) & 0o060) === 0o060)
    return ["the socket or socketMode was changed after the daemon started", restart];
  return [
    `${service.configFile} lacks socketMode = "0660", so the daemon admits only its own user`,
    chain(asFileOwner(reader, service.configFile, setSocketMode), restart),
  ];
}

function setSocketMode(file: string): string {
  return `sed -i -e '/^ *socketMode/d' -e '1i socketMode = "0660"' ${file}`;
}

function reportRefusal(
  run: DoctorRun,
  name: string,
  code: number,
  { source, command }: Pin,
  isRight: boolean,
): void {
  const text = `the daemon refuses the login of ${name} with return value 0x${code.toString(16)}`;
  if (code === ckr.PIN_LOCKED) {
    run.report("PIN_LOCKED", `${text}: the PIN is locked`, remedy("unlockPin"), "pin");
  } else if (code === ckr.PIN_INCORRECT && !isRight) {
    run.report("PIN_WRONG", `${text}: the PIN in ${source} is wrong`, command, source);
  } else {
    const why =
      "the daemon may still be using an earlier identity or configuration; its log has the reason";
    run.report("DAEMON", `${text}; ${why}`, "systemctl restart thsm-pkcs11d");
  }
}
