/**
 * @module What other programs say when they are asked: `thsm-node --check-files`, `thsm-pkcs11d --check`, nats-server, the
 * dynamic linker and p11-kit. Each is a process of its own, so that none can take this one with it.
 */
import { spawn } from "node:child_process";
import { existsSync } from "node:fs";
import { open } from "node:fs/promises";
import { join } from "node:path";
import { describeError } from "../../errors.js";
import { packageFolder } from "../../package.js";
import { validated } from "../../validate.js";
import { findProgram } from "../programs.js";
import { IsBoolean, IsString } from "../../validators.js";
import type { Round } from "./round.js";

const childMs = 30_000;
const programs = join(packageFolder, "dist/programs");
const installed = join(packageFolder, "dist/module/libthsm-pkcs11.so");
const p11KitEntry = "/usr/share/p11-kit/modules/threshold-hsm.module";
const reinstall = "apt-get install --reinstall threshold-hsm-module";

interface Said {
  readonly code: number | null;
  readonly out: string;
  readonly error: string;
}

export async function askNode(round: Round, configFile: string): Promise<void> {
  round.look(`thsm-node --check-files on ${configFile}`);
  if (!(await canRead(round, "thsm-node.js"))) return;
  const { code, error } = await say(process.execPath, [
    join(programs, "thsm-node.js"),
    "--check-files",
    "--config",
    configFile,
  ]);
  if (code === 0) return;
  const [last = ""] = error.trim().split("\n").slice(-1);
  const text = last.replace(/^thsm-node: /, "").replace(/ \(ERR_\w+\)$/, "");
  round.complain("SETTING_WRONG", new Error(text), `$EDITOR ${configFile}`);
}

/** What `thsm-pkcs11d --check --json` prints, a list of. */
class DaemonFinding {
  @IsString() readonly what!: string;
  @IsBoolean() readonly isGood!: boolean;
  @IsString() readonly text!: string;
}

export async function askDaemon(round: Round, configFile: string, socket: string): Promise<void> {
  round.look(`thsm-pkcs11d --check on ${configFile}`);
  if (!(await canRead(round, "thsm-pkcs11d.js"))) return;
  const args = [join(programs, "thsm-pkcs11d.js"), "--check", "--json", "--config", configFile];
  const { out, error } = await say(process.execPath, args);
  let findings: DaemonFinding[];
  try {
    const plain: unknown = JSON.parse(out);
    if (!Array.isArray(plain)) throw new Error("no list");
    findings = plain.map((one) => validated(DaemonFinding, one, "ERR_INVALID_MESSAGE"));
  } catch {
    round.find("DAEMON", `thsm-pkcs11d --check failed: ${error.trim()}`, "thsm-pkcs11d --check");
    return;
  }
  for (const { what, text } of findings.filter(({ isGood }) => !isGood)) {
    const why = new Error(text.replace(/ \(ERR_\w+\)$/, ""));
    if (what === "module") {
      const command = `sed -i 's|^socket.*|socket = ${socket}|' ${text.split(" ")[0]}`;
      round.complain("SOCKET_WRONG", why, command);
    } else if (what === "configuration") {
      round.complain("SETTING_WRONG", why, `$EDITOR ${configFile}`);
    } else {
      const command =
        what === "socket" ? "systemctl enable --now thsm-pkcs11d.socket" : "thsm status";
      round.complain("DAEMON", why, command);
    }
  }
}

/** As anybody signs a file. The PIN is in the environment, or where client.toml says. */
export async function trySigning(
  round: Round,
  configFile: string,
  pin: string | undefined,
  key: string,
): Promise<void> {
  round.look(`a test signature with key ${key}`);
  if (!(await canRead(round, "thsm.js"))) return;
  const args = ["--config", configFile, "sign", "--key", key, "-o", "/dev/null", configFile];
  const env = { ...(pin === undefined ? {} : { THSM_PIN: pin }), ...process.env };
  const { code, error } = await say(process.execPath, [join(programs, "thsm.js"), ...args], env);
  if (code !== 0) round.find("SIGNING", error.trim().replace(/^thsm: /, ""), "thsm status");
}

/** nats-server's own look at its configuration. */
export async function askNatsServer(round: Round, configFile: string): Promise<void> {
  const program = findProgram("nats-server");
  if (program === undefined) return;
  round.look(`nats-server -t on ${configFile}`);
  const { code, out, error } = await say(program, ["-t", "-c", configFile]);
  if (code === 0) return;
  const text = `nats-server rejects ${configFile}: ${(error || out).trim()}`;
  round.find("SETTING_WRONG", text, "thsm cluster change --dir ./cluster");
}

/** Programs load it by dlopen(), and so does Node.js, before it sees that this is no module of its own. */
export async function loadModule(round: Round, file: string = installed): Promise<void> {
  round.look(`whether applications can load ${file}`);
  const script =
    "try { process.dlopen({ exports: {} }, process.argv[1]) } catch (error) { console.log(error.message) }";
  const { code, out } = await say(process.execPath, ["-e", script, file]);
  const isLoaded = code === 0 && (out === "" || out.includes("did not self-register"));
  if (!isLoaded) {
    const why = out.trim() || `a process that loads it exits with code ${code}`;
    round.find("MODULE", `applications cannot load ${file}: ${why}`, reinstall);
    return;
  }
  const p11Kit = findProgram("p11-kit");
  if (p11Kit === undefined || !existsSync(p11KitEntry)) return;
  round.look("p11-kit list-modules");
  const modules = await say(p11Kit, ["list-modules"]);
  if (!modules.out.includes("libthsm-pkcs11.so")) {
    round.find(
      "MODULE",
      `p11-kit does not list the module that ${p11KitEntry} configures`,
      reinstall,
    );
  }
}

/** By opening it: access(2) would answer for root, who looks with another user's eyes. */
async function canRead(round: Round, program: string): Promise<boolean> {
  const file = join(programs, program);
  try {
    await (await open(file)).close();
    return true;
  } catch (error) {
    const text = `uid ${process.geteuid?.()} cannot read the program that it must run (${describeError(error)}): give it access to every directory in the path`;
    round.find("PROGRAM_UNREADABLE", text, `namei -l ${file}`);
    return false;
  }
}

function say(
  program: string,
  args: readonly string[],
  env: NodeJS.ProcessEnv = process.env,
): Promise<Said> {
  return new Promise((resolve) => {
    const stdio = ["ignore", "pipe", "pipe"] as const;
    const child = spawn(program, args, { stdio: [...stdio], timeout: childMs, env });
    let [out, error] = ["", ""];
    child.stdout.on("data", (text: Buffer) => (out += text.toString("utf8")));
    child.stderr.on("data", (text: Buffer) => (error += text.toString("utf8")));
    child.once("error", (cause) => resolve({ code: null, out, error: cause.message }));
    child.once("close", (code) => resolve({ code, out, error }));
  });
}
