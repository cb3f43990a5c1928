/** @module Checks that run our other programs and the dynamic linker. A crash of one does not affect the doctor. */
import type { ServiceProgram } from "../../../base/process/last-failure.js";
import { existsSync } from "node:fs";
import { basename, join } from "node:path";
import { packagedServer } from "../../../deployment/agent-config.js";
import { isExhaustion, reasonOf } from "../../../base/errors.js";
import { packageFolder } from "../../../base/package.js";
import { open } from "../../../base/process/files.js";
import { findProgram } from "../../../base/process/find-program.js";
import { runToEnd, type ProgramResult } from "../../../base/process/run-program.js";
import { remedy } from "../../remedies.js";
import type { DoctorRun } from "../doctor-run.js";

const machine = process.arch === "arm64" ? "aarch64" : "x86_64";
const p11KitEntry = "/usr/share/p11-kit/modules/threshold-hsm.module";
export const moduleName = "libthsm-pkcs11.so";
export const packagedModule: string = `/usr/lib/${machine}-linux-gnu/pkcs11/${moduleName}`;

/** Undefined if this user cannot read the program. */
export async function runOwnProgram(
  run: DoctorRun,
  program: "thsm" | ServiceProgram,
  args: readonly string[],
  settings?: NodeJS.ProcessEnv,
): Promise<ProgramResult | undefined> {
  run.recordCheck([program, ...args].join(" "));
  const file = join(packageFolder, `dist/programs/${program}.js`);
  try {
    await (await open(file)).close();
  } catch (error) {
    if (isExhaustion(error)) throw error;
    const text = `uid ${process.geteuid?.()} cannot read the program that it must run (${reasonOf(error)}): give it access to every directory in the path`;
    run.report("PROGRAM_UNREADABLE", text, `namei -l ${file}`);
    return undefined;
  }
  return await runToEnd(process.execPath, [file, ...args], { env: settings });
}

/** What a service prints for a check of its own configuration. @throws if it has crashed */
export async function runOwnCheck<Verdict>(
  run: DoctorRun,
  program: ServiceProgram,
  configFile: string,
  flag: string,
): Promise<Verdict | undefined> {
  const result = await runOwnProgram(run, program, [flag, "--json", "--config", configFile]);
  if (result?.out === "") throw new Error(`${program} ${flag} printed no result: ${result.error}`);
  return result && JSON.parse(result.out);
}

/** The packages' server is not on the PATH. */
export function findNatsServer(): string | undefined {
  return existsSync(packagedServer)
    ? packagedServer
    : process.env["THSM_NATS_SERVER"] || findProgram("nats-server");
}

/** Returns the packaged module if it is installed, or else the copy that ships with this program. */
export function installedModule(): string {
  return existsSync(packagedModule)
    ? packagedModule
    : join(packageFolder, "dist/module", moduleName);
}

/** Tests dlopen() on the module. Node.js loads the library before it rejects it as not being an addon. */
export async function loadModule(
  run: DoctorRun,
  file: string,
  fix: string = remedy("reinstallModule"),
): Promise<boolean> {
  run.recordCheck(`whether applications can load ${file}`);
  const script =
    "try { process.dlopen({ exports: {} }, process.argv[1]) } catch (error) { console.log(error.message) }";
  const { code, out } = await runToEnd(process.execPath, ["-e", script, "--", file]);
  if (code === 0 && (out === "" || out.includes("did not self-register"))) return true;
  const text = `applications cannot load ${file}, so do not restart one that still signs: ${out.trim() || "it crashes the process"}`;
  run.report("MODULE", text, fix, basename(file));
  return false;
}

export async function checkP11Kit(run: DoctorRun): Promise<void> {
  const p11Kit = findProgram("p11-kit");
  if (p11Kit === undefined || !existsSync(p11KitEntry)) return;
  run.recordCheck("p11-kit list-modules");
  if ((await runToEnd(p11Kit, ["list-modules"])).out.includes(moduleName)) return;
  const text = `p11-kit does not list the module that ${p11KitEntry} configures`;
  run.report("MODULE", text, remedy("reinstallModule"));
}
