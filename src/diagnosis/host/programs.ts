/**
 * Checks that run other programs: `thsm-node --check-files`, `thsm-pkcs11d --check`, nats-server, the dynamic
 * linker and p11-kit. Each runs in its own process, so that a crash does not affect the doctor.
 *
 * @module
 */
import { spawn } from "node:child_process";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { errorAdvice } from "../../error-advice.js";
import { describeError, unlessRefused } from "../../errors.js";
import { packageFolder } from "../../package.js";
import { validated, parseJson } from "../../validation/validate.js";
import { packagedServer } from "../../deployment/agent-config.js";
import { IsBoolean, IsString, IsInt, IsOptional } from "../../validation/validators.js";
import { open } from "../../process/files.js";
import { findProgram } from "../../process/find-program.js";
import { hasAgent } from "../../deployment/layouts.js";
import { harmlessEnvironment, isImpersonating } from "../../process/users.js";
import type { DoctorCode } from "../doctor-codes.js";
import { confirmCommand } from "../../approvals/requests.js";
import { edit, shellQuote, type Fix } from "./fix-commands.js";
import type { DoctorRun } from "./doctor-run.js";

const childMs = 30_000;
const programs = join(packageFolder, "dist/programs");
const installed = join(packageFolder, "dist/module/libthsm-pkcs11.so");
const p11KitEntry = "/usr/share/p11-kit/modules/threshold-hsm.module";
const machine = process.arch === "arm64" ? "aarch64" : "x86_64";
export const packagedModule: string = `/usr/lib/${machine}-linux-gnu/pkcs11/libthsm-pkcs11.so`;

export interface ProgramResult {
  readonly code: number | null;
  readonly out: string;
  readonly error: string;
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
  const { code: status, out, error } = await runProgram(process.execPath, args);
  if (status === null) {
    run.note(`thsm-node ${flag} did not finish within ${childMs / 1000} s: run it by hand`);
    return undefined;
  }
  const plain = unlessRefused(() => parseJson(Buffer.from(out))) ?? {};
  const {
    journalEnd,
    code,
    text = error.trim(),
    cause,
  } = validated(NodeCheck, plain, "ERR_INVALID_MESSAGE");
  if (status === 0) return journalEnd;
  const message = code === undefined ? text : `${text} (${code})`;
  if (cause === "secret-lost") {
    const advice = `Without that file, node ${name} loses its shares when it stops, so do not restart it. Put the file back if you can. Otherwise replace the node (docs/operate/members.md, “Replace a node”)`;
    run.report(
      "NODE_DATA",
      `${text}. ${advice}`,
      run.remedy("replaceNode", { NODE: name }),
      configFile,
    );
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
    run.report("KEY_SHARES", `node ${name}: ${message}`, run.remedy("repairShares"), configFile);
  } else {
    reportFromProgram(run, "SETTING_WRONG", message, cause, edit(configFile));
  }
  return undefined;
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
  const { out, error } = await runProgram(process.execPath, args);
  let findings: DaemonFinding[];
  try {
    const plain: unknown = JSON.parse(out);
    if (!Array.isArray(plain)) throw new Error("no list");
    findings = plain.map((one) => validated(DaemonFinding, one, "ERR_INVALID_MESSAGE"));
  } catch {
    run.report("DAEMON", `thsm-pkcs11d --check failed: ${error.trim()}`, "thsm-pkcs11d --check");
    return;
  }
  // The module's configuration has its own check, as each application's user.
  for (const { what, text, cause } of findings.filter(
    (one) => !one.isGood && one.what !== "module",
  )) {
    if (what === "cluster") run.report("DAEMON", text, run.remedy("status"));
    else if (cause === "socket-directory") run.report("DAEMON", text, run.remedy("enableSocket"));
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
  const { code, error } = await runProgram(
    process.execPath,
    [join(programs, "thsm.js"), ...args],
    env,
  );
  if (code === 0) return;
  const message = error.trim().replace(/^thsm: /, "") || `no signature within ${childMs / 1000} s`;
  const advice = Object.entries(errorAdvice).find(([one]) => message.endsWith(`(${one})`));
  const text =
    advice === undefined ? message : `${message}. ${advice[1].advice.replaceAll("`", "")}`;
  const isPolicy = /ERR_REFUSED_BY_POLICY|ERR_RATE_LIMITED/.test(message);
  run.report("SIGNING", text, isPolicy ? `thsm key show ${shellQuote(key)}` : "thsm status");
}

/** Validates the configuration with `nats-server -t`. */
export async function runNatsServerCheck(
  run: DoctorRun,
  configFile: string,
  command: Fix,
): Promise<void> {
  const program =
    hasAgent(configFile) && existsSync(packagedServer)
      ? packagedServer
      : process.env["THSM_NATS_SERVER"] || findProgram("nats-server");
  if (program === undefined) {
    run.note(`did not check the syntax of ${configFile}: nats-server is not on the PATH`);
    return;
  }
  run.recordCheck(`nats-server -t on ${configFile}`);
  const { code, out, error } = await runProgram(program, ["-t", "-c", configFile]);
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
  const { code, out } = await runProgram(process.execPath, ["-e", script, file]);
  const isLoaded = code === 0 && (out === "" || out.includes("did not self-register"));
  const why =
    out.trim() ||
    `a process that loads it ${code === null ? "crashes" : `exits with code ${code}`}`;
  if (!isLoaded)
    run.report("MODULE", `applications cannot load ${file}: ${why}`, run.remedy("reinstallModule"));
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
  const modules = await runProgram(p11Kit, ["list-modules"]);
  if (!modules.out.includes("libthsm-pkcs11.so")) {
    run.report(
      "MODULE",
      `p11-kit does not list the module that ${p11KitEntry} configures`,
      run.remedy("reinstallModule"),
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
    child.once("error", (cause) => resolve({ code: null, out, error: cause.message }));
    child.once("close", (code) => resolve({ code, out, error }));
  });
}
