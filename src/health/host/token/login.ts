/** @module An application's login, step by step as its own user: module, PIN, pkcs11.conf, socket and token. */
import { existsSync } from "node:fs";
import { access } from "node:fs/promises";
import { codeOf, reasonOf } from "../../../base/errors.js";
import { ckr } from "../../../pkcs11-bridge/ckr.js";
import { authorsOf, namesOf, othersAmong, resolvePath } from "../../../base/process/trust.js";
import { currentUser, groupName } from "../../../base/process/users.js";
import { remedy } from "../../remedies.js";
import type { DoctorRun } from "../doctor-run.js";
import { explainDenial } from "../files/file-errors.js";
import { inspect, restartUnits, shellQuote } from "../fix-commands.js";
import { installedModule, loadModule, packagedModule } from "../services/programs.js";
import type { Application } from "./applications.js";
import { DaemonProbe } from "./daemon-probe.js";
import { readModuleConfig } from "./module-config.js";
import { checkPin, readPin, reportWrongPin, type Pin, type PinTest } from "./pin.js";

/** What root knows of the other components on this machine. */
export interface Surroundings {
  /** The pkcs11.conf that the application uses. */
  readonly moduleConfig: string;
  /** The users who may get the PIN, because the application sends it to them anyway. */
  readonly receivers: readonly number[];
  /** The modules that root has loaded itself. */
  readonly loaded: readonly string[];
  /** Findings on the daemon or on pkcs11.conf already explain why no login can work. */
  readonly isClosed: boolean;
  /** Findings on the client's files would explain a refusal. */
  readonly isClientFaulty: boolean;
  /** Undefined if the client's identity is not on this machine. */
  readonly unlocks: PinTest | undefined;
  /** The tokens that the client may use. */
  readonly tokens: readonly string[] | undefined;
}

const restartDaemon = restartUnits(["thsm-pkcs11d.socket", "thsm-pkcs11d.service"]);

/** Returns the application's PIN, if it is the right one. */
export async function checkApplication(
  { application, around }: { readonly application: Application; readonly around: Surroundings },
  run: DoctorRun,
): Promise<string | undefined> {
  const { name, module, token, change, pin: given } = application;
  if (module !== undefined) await checkModule(run, application, module, around);
  const pin = typeof given === "string" ? await readPin(run, given, "gnutls") : given;
  const isRight = pin && around.unlocks && (await checkPin(run, pin, around.unlocks));
  if (token !== undefined && around.tokens?.length && !around.tokens.includes(token))
    run.report(
      "TOKEN_WRONG",
      `${name} asks for the token ${token}, which this client may not use`,
      change,
    );
  else if (module === undefined && !existsSync(around.moduleConfig)) {
    // A PIN file may also be named only for thsm itself, on a machine without the module.
    const text = `could not check the PIN of ${name}: found no usable client.toml or pkcs11.conf`;
    if (around.unlocks === undefined)
      run.report("UNCHECKED", text, "thsm doctor --pin-source FILE    # on the name server");
  } else if (!around.isClosed)
    await tryLogin(run, application, around, isRight === false ? undefined : pin);
  return isRight === true ? pin?.text : undefined;
}

async function checkModule(
  run: DoctorRun,
  { name, change }: Application,
  module: string,
  { loaded }: Surroundings,
): Promise<void> {
  const { real, found } = resolvePath(module);
  const isKnown = loaded.includes(real);
  const fix = module === packagedModule ? remedy("reinstallModule") : change;
  if (module.includes("/") && found === undefined && module !== packagedModule) {
    const text = `${module} does not exist. The module is ${installedModule()}`;
    if ((await access(module).catch(codeOf)) === "EACCES") run.add(explainDenial(module));
    else run.report("FILE_MISSING", text, fix);
  } else if (isKnown || (!module.startsWith(".") && authorsOf(module).length === 0)) {
    if (!isKnown || !run.isLight) await loadModule(run, module, fix);
  } else {
    // Loading a library runs its code, outside the application's sandbox.
    run.note(
      `did not load ${module}, the module of ${name}, because a user other than root can replace it; if you trust it, name it with --module`,
    );
  }
}

async function tryLogin(
  run: DoctorRun,
  application: Application,
  around: Surroundings,
  pin: Pin | undefined,
): Promise<void> {
  const { name, change } = application;
  const { moduleConfig: path, receivers, unlocks } = around;
  const config = await readModuleConfig(run, path);
  if (config === undefined) return;
  const { socket, tokens } = config;
  const token = application.token ?? tokens[0] ?? "";
  if (!tokens.includes(token)) {
    const text = `${name} asks for the token ${token}, but ${path} lists only ${tokens.join(", ")}`;
    return run.report("TOKEN_WRONG", text, change);
  }
  const strangers = othersAmong([path, socket].flatMap(authorsOf)).filter(
    (uid) => !receivers.includes(uid),
  );
  if (strangers.length > 0) {
    const text = `did not try the login of ${name}, because ${namesOf([...new Set(strangers)])} can choose who receives the PIN, through ${path} or ${socket}`;
    return run.report("UNCHECKED", text, `namei -l ${shellQuote(path)} ${shellQuote(socket)}`);
  }
  run.recordCheck(`a login of ${name} as ${currentUser().name} to the token ${token}`);
  using probe = await DaemonProbe.connect(socket).catch((error: unknown) =>
    explainRefusal(run, application, socket, error),
  );
  if (probe === undefined) return;
  const left = await probe.attemptsLeft(token);
  // A login would reset the count of wrong PINs, which the status reports. An untested PIN must not use up the last attempts.
  if (pin === undefined || run.isLight || (unlocks === undefined && left <= 2)) return;
  const code = await probe.logIn(token, pin.text);
  const text = `the daemon refuses the login of ${name} with return value 0x${code.toString(16)}`;
  if (code === ckr.PIN_LOCKED)
    run.report("PIN_LOCKED", `${text}: the PIN is locked`, "thsm pin unlock", "pin");
  else if (code === ckr.PIN_INCORRECT && unlocks === undefined) reportWrongPin(run, pin);
  else if (code !== ckr.OK && !around.isClientFaulty)
    run.report(
      "DAEMON",
      `${text}; it may still be using an earlier identity or configuration, and its log has the reason`,
      restartDaemon,
    );
}

function explainRefusal(
  run: DoctorRun,
  { name, restart }: Application,
  socket: string,
  error: unknown,
): undefined {
  const { found } = resolvePath(socket);
  const user = currentUser();
  const start = `${name} runs as ${user.name}, and cannot connect to ${socket}`;
  if (!["EACCES", "ERR_REFUSED_BY_POLICY"].includes(codeOf(error))) {
    run.report("DAEMON", `${start}: ${reasonOf(error)}`, restartDaemon);
  } else if (found === undefined) {
    run.add(explainDenial(socket));
  } else if (
    (found.mode & 0o060) !== 0o060 ||
    found.gid === 0 ||
    process.getgroups?.().includes(found.gid)
  ) {
    // The daemon decides at its start whom it admits, so a chmod of the socket is never enough.
    const text = `${start}, which must have mode 660 and a group of that user when the daemon starts. Set SocketGroup=thsm and SocketMode=0660 in thsm-pkcs11d.socket. Without socket activation, set socketMode = "0660" in pkcs11d.toml`;
    run.report(
      "SOCKET_CLOSED",
      text,
      `systemctl edit thsm-pkcs11d.socket && ${restartDaemon.command}`,
      socket,
    );
  } else if (user.groups.includes(found.gid)) {
    run.report(
      "RESTART_NEEDED",
      `${start}, because it started before that user joined the socket's group`,
      restart ?? "thsm doctor",
    );
  } else {
    // The socket may be another program's, and its group may grant much more than access to it.
    const group = groupName(found.gid);
    const fix =
      group === "thsm"
        ? `adduser ${shellQuote(user.name)} thsm    # then restart ${shellQuote(name)}`
        : inspect(socket);
    run.report("SOCKET_CLOSED", `${start}, because that user is not in the group ${group}`, fix);
  }
  return undefined;
}
