/**
 * Checks that run other programs: `thsm-node --check-files`, `thsm-pkcs11d --check`, nats-server, the dynamic
 * linker and p11-kit. Each runs in its own process, so that a crash does not affect the doctor.
 *
 * @module
 */
import { spawn } from "node:child_process";
import { existsSync } from "node:fs";
import { basename, join } from "node:path";
import { adviceFor } from "../../../error-advice.js";
import { describeError, HsmError, isExhaustion, unlessRefused } from "../../../errors.js";
import { packageFolder } from "../../../package.js";
import { validated, parseJson } from "../../../validation/validate.js";
import { packagedServer } from "../../../deployment/agent-config.js";
import { IsBoolean, IsString, IsInt, IsOptional } from "../../../validation/validators.js";
import { open } from "../../../process/files.js";
import { findProgram } from "../../../process/find-program.js";
import { harmlessEnvironment, isImpersonating } from "../../../process/users.js";
import type { DoctorCode } from "../../faults.js";
import { confirmCommand } from "../../../approvals/requests.js";
import { edit, shellQuote, type Fix } from "../fix-commands.js";
import type { DoctorRun } from "../doctor-run.js";
import { remedy } from "../../remedies.js";

const childMs = 30_000;
const programs = join(packageFolder, "dist/programs");
const installed = join(packageFolder, "dist/module/libthsm-pkcs11.so");
const p11KitEntry = "/usr/share/p11-kit/modules/threshold-hsm.module";
const machine = process.arch === "arm64" ? "aarch64" : "x86_64";
export const moduleName = "libthsm-pkcs11.so";
export const packagedModule: string = `/usr/lib/${machine}-linux-gnu/pkcs11/libthsm-pkcs11.so`;

export interface ProgramResult {
  readonly code: number | null;
  readonly out: string;
  readonly error: string;
  /** Why the program gave no verdict: it was too slow, was killed, or this machine lacked the resources to start it. */
  readonly unfinished?: string | undefined;
}

/** With `verifiesJournal`, also verifies the journal and returns the number of its last message. */
export async function runNodeCheck(
  run: DoctorRun,
  configFile: string,
  name: string,
  verifiesJournal: boolean,
): Promise<number | undefined> {
  const flag = verifiesJournal ? "--check" : "--check-files";
  run.recordCheck(`thsm-node ${flag} on ${configFile}`);
  if (!(await canRead(run, "thsm-node.js"))) return undefined;
  const args = [join(programs, "thsm-node.js"), flag, "--json", "--config", configFile];
  const { code: status, out, error } = await runToEnd(process.execPath, args);
  const plain = unlessRefused(() => parseJson(Buffer.from(out)));
  if (plain === undefined) throw noVerdict(`thsm-node ${flag}`, error);
  const {
    journalEnd,
    code,
    text = error.trim(),
    cause,
  } = validated(NodeCheck, plain, "ERR_INVALID_MESSAGE");
  if (status === 0) return journalEnd;
  const message = code === undefined ? text : `${text} (${code})`;
  if (cause === "secret-lost") {
    reportLostSecret(run, configFile, name, text);
  } else if (cause === "unseal-failed") {
    const command = `thsm node seal --check --config ${shellQuote(configFile)}`;
    run.report("NODE_DATA", `node ${name}: ${message}`, command, configFile);
  } else if (code === "ERR_JOURNAL") {
    const command =
      cause === "state-unconfirmed"
        ? `${confirmCommand} --config ${shellQuote(configFile)}`
        : "thsm status    # A damaged journal does not stop the node";
    const advice = "See docs/repair/troubleshooting.md, “A node has lost files”";
    run.report("NODE_DATA", `node ${name}: ${message}. ${advice}`, command, configFile);
  } else if (code === "ERR_INVALID_KEY_SHARE") {
    run.report("KEY_SHARES", `node ${name}: ${message}`, remedy("repairShares"), configFile);
  } else {
    reportFromProgram(run, "SETTING_WRONG", message, cause, edit(configFile));
  }
  return undefined;
}

export function reportLostSecret(
  run: DoctorRun,
  configFile: string,
  name: string,
  fault: string,
): void {
  const text = `${fault}. Without that file, node ${name} loses its shares when it stops, so do not restart it. Put the file back if you can. Otherwise replace the node (docs/operate/members.md, “Replace a node”)`;
  run.report("NODE_DATA", text, remedy("replaceNode", { NODE: name }), configFile);
}

function noVerdict(command: string, error: string): HsmError {
  return new HsmError(
    "ERR_INTERNAL",
    `${command} printed no result: ${error.trim() || "it crashed"}`,
  );
}

/** Only the doctor's own checks suggest a change of a file's mode or owner, because they know who controls its path. */
function reportFromProgram(
  run: DoctorRun,
  code: DoctorCode,
  text: string,
  cause: string | undefined,
  fix: Fix,
): void {
  if (cause === "file-mode")
    run.report("FILE_MODE", text, "thsm doctor    # after the correction that the text names");
  else if (cause === "file-owner")
    run.report("FILE_OWNER", text, "thsm doctor    # after the correction that the text names");
  else run.report(code, text, fix);
}

/** What `thsm-node --check --json` prints. */
class NodeCheck {
  @IsOptional() @IsInt() readonly version?: number;
  @IsOptional() @IsInt() readonly verified?: number;
  @IsOptional() @IsInt() readonly unverified?: number;
  @IsOptional() @IsInt() readonly journalEnd?: number;
  @IsOptional() @IsString() readonly code?: string;
  @IsOptional() @IsString() readonly text?: string;
  @IsOptional() @IsString() readonly cause?: string;
}

/** One element of the list that `thsm-pkcs11d --check --json` prints. */
class DaemonFinding {
  @IsString() readonly what!: string;
  @IsBoolean() readonly isGood!: boolean;
  @IsString() readonly text!: string;
  @IsOptional() @IsString() readonly cause?: string;
}

export async function runDaemonCheck(run: DoctorRun, configFile: string): Promise<void> {
  run.recordCheck(`thsm-pkcs11d --check on ${configFile}`);
  if (!(await canRead(run, "thsm-pkcs11d.js"))) return;
  const args = [join(programs, "thsm-pkcs11d.js"), "--check", "--json", "--config", configFile];
  const { out, error } = await runToEnd(process.execPath, args);
  const plain = unlessRefused(() => parseJson(Buffer.from(out)));
  if (!Array.isArray(plain)) throw noVerdict("thsm-pkcs11d --check", error);
  const findings = plain.map((one) => validated(DaemonFinding, one, "ERR_INVALID_MESSAGE"));
  // The module's configuration has its own check, as each application's user.
  for (const { what, text, cause } of findings.filter(
    (one) => !one.isGood && one.what !== "module",
  )) {
    if (what === "cluster") run.report("DAEMON", text, remedy("status"));
    else if (cause === "socket-directory") run.report("DAEMON", text, remedy("enableSocket"));
    else reportFromProgram(run, "SETTING_WRONG", text, cause, edit(configFile));
  }
}

/** Signs a file with `thsm sign`. If `pin` is undefined, the PIN comes from the environment. */
export async function trySigning(
  run: DoctorRun,
  configFile: string,
  pin: string | undefined,
  key: string,
): Promise<void> {
  run.recordCheck(`a test signature with key ${key}`);
  if (!(await canRead(run, "thsm.js"))) return;
  const args = ["--config", configFile, "sign", "--key", key, "-o", "/dev/null", configFile];
  const given = pin ?? process.env["THSM_PIN"];
  const env = given === undefined ? {} : { THSM_PIN: given };
  const { code, error, unfinished } = await runProgram(
    process.execPath,
    [join(programs, "thsm.js"), ...args],
    env,
  );
  if (code === 0) return;
  if (unfinished !== undefined)
    return run.report("UNCHECKED", `made no test signature: ${unfinished}`, "thsm status");
  const message = error.trim().replace(/^thsm: /, "");
  const text = [message, adviceFor(message) ?? []].flat().join(". ");
  const isPolicy = /ERR_REFUSED_BY_POLICY|ERR_RATE_LIMITED/.test(message);
  run.report("SIGNING", text, isPolicy ? `thsm key show ${shellQuote(key)}` : "thsm status");
}

/** The packages' server is not on the PATH. */
export function natsServerFor(): string | undefined {
  return existsSync(packagedServer)
    ? packagedServer
    : process.env["THSM_NATS_SERVER"] || findProgram("nats-server");
}

/** Validates the configuration with `nats-server -t`. */
export async function runNatsServerCheck(
  run: DoctorRun,
  configFile: string,
  command: Fix,
): Promise<void> {
  const program = natsServerFor();
  if (program === undefined) {
    run.note(`did not check the syntax of ${configFile}: nats-server is not on the PATH`);
    return;
  }
  run.recordCheck(`nats-server -t on ${configFile}`);
  const { code, out, error } = await runToEnd(program, ["-t", "-c", configFile]);
  if (code === 0) return;
  if (code === null || code >= 126) {
    const text = `${program} crashes or cannot be executed, so the program itself is damaged: install it again (docs/install/install.md)`;
    run.report("PROGRAM_UNREADABLE", text, `${shellQuote(program)} -v    # after reinstalling it`);
    return;
  }
  const text = `nats-server rejects ${configFile}: ${(error || out).trim()}`;
  run.report("SETTING_WRONG", text, command);
}

/** Tests dlopen() on the module. Node.js loads the library before it rejects it as not being an addon. */
export async function loadModule(
  run: DoctorRun,
  file: string = installedModule(),
): Promise<boolean> {
  const check = `whether applications can load ${file}`;
  if (run.isLight && run.looked.includes(check)) return true;
  run.recordCheck(check);
  const script =
    "try { process.dlopen({ exports: {} }, process.argv[1]) } catch (error) { console.log(error.message) }";
  const { code, out } = await runToEnd(process.execPath, ["-e", script, file]);
  const isLoaded = code === 0 && (out === "" || out.includes("did not self-register"));
  const why =
    out.trim() ||
    `a process that loads it ${code === null ? "crashes" : `exits with code ${code}`}`;
  if (!isLoaded)
    run.report(
      "MODULE",
      `applications cannot load ${file}: ${why}`,
      remedy("reinstallModule"),
      basename(file),
    );
  return isLoaded;
}

/** Returns the packaged module if it is installed, or else the copy that ships with this program. */
export function installedModule(): string {
  return existsSync(packagedModule) ? packagedModule : installed;
}

export async function checkP11Kit(run: DoctorRun): Promise<void> {
  const p11Kit = findProgram("p11-kit");
  if (p11Kit === undefined || !existsSync(p11KitEntry)) return;
  run.recordCheck("p11-kit list-modules");
  const modules = await runToEnd(p11Kit, ["list-modules"]);
  if (!modules.out.includes("libthsm-pkcs11.so")) {
    run.report(
      "MODULE",
      `p11-kit does not list the module that ${p11KitEntry} configures`,
      remedy("reinstallModule"),
    );
  }
}

/** Tests access by opening the file, because access(2) checks the real user, root, not the effective user. */
async function canRead(run: DoctorRun, program: string): Promise<boolean> {
  const file = join(programs, program);
  try {
    await (await open(file)).close();
    return true;
  } catch (error) {
    const text = `uid ${process.geteuid?.()} cannot read the program that it must run (${describeError(error)}): give it access to every directory in the path`;
    run.report("PROGRAM_UNREADABLE", text, `namei -l ${file}`);
    return false;
  }
}

/** As `runProgram`, for a check inside `DoctorRun.passes`. @throws HsmError `ERR_DEADLINE` if the program gave no verdict */
export async function runToEnd(program: string, args: readonly string[]): Promise<ProgramResult> {
  const result = await runProgram(program, args);
  if (result.unfinished !== undefined) throw new HsmError("ERR_DEADLINE", result.unfinished);
  return result;
}

/**
 * Inside `asOwner`, a child would keep root as its real user, and the owner could take it over, for example by
 * opening Node's debugger with a signal. The child therefore drops privileges permanently, and does not inherit
 * root's environment.
 */
export function runProgram(
  program: string,
  args: readonly string[],
  settings: Readonly<Record<string, string>> = {},
): Promise<ProgramResult> {
  const [uid = 0, gid = 0] = [process.geteuid?.(), process.getegid?.()];
  const isOthers = isImpersonating();
  const ids = [`--reuid=${uid}`, `--regid=${gid}`, "--keep-groups", "--no-new-privs"];
  const [file, argv] =
    isOthers && process.getuid?.() === 0
      ? ["/usr/bin/setpriv", [...ids, program, ...args]]
      : [program, args];
  const env = { ...(isOthers ? harmlessEnvironment() : process.env), ...settings };
  return new Promise((resolve) => {
    const stdio = ["ignore", "pipe", "pipe"] as const;
    const child = spawn(file, argv, {
      stdio: [...stdio],
      timeout: childMs,
      killSignal: "SIGKILL",
      // Detach from root's terminal, into which the owner could otherwise inject input.
      detached: isOthers,
      env,
    });
    let [out, error] = ["", ""];
    child.stdout.on("data", (text: Buffer) => (out += text.toString("utf8")));
    child.stderr.on("data", (text: Buffer) => (error += text.toString("utf8")));
    const end = (code: number | null, how: string | false): void =>
      resolve({ code, out, error, unfinished: how ? `${basename(program)} ${how}` : undefined });
    child.once("error", (cause) => {
      error = cause.message;
      end(null, isExhaustion(cause) && `could not start (${error})`);
    });
    // Other signals are crashes, and so faults of the program.
    child.once("close", (code, signal) =>
      end(
        code,
        child.killed
          ? `did not finish within ${childMs / 1000} s`
          : /^SIG(KILL|TERM|INT|HUP)$/.test(signal ?? "") && `was ended by ${signal}`,
      ),
    );
  });
}
