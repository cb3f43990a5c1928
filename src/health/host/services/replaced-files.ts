/** @module Whether a process still runs code that an upgrade has replaced on the disk. */
import { existsSync } from "node:fs";
import { readFile, stat } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { codeOf, reasonOf } from "../../../base/errors.js";
import type { DoctorRun } from "../doctor-run.js";
import type { Fix } from "../fix-commands.js";
import { startMarginMs } from "./service.js";
import { readProc } from "./processes.js";
import { moduleName } from "./programs.js";
import { publicly } from "../public-text.js";
import { remedy } from "../../remedies.js";

export interface Loaded {
  readonly name: string;
  readonly pid: number;
  readonly startedMs: number;
  readonly restart: Fix;
  /** Another project's program, of which only our PKCS#11 module counts. */
  readonly isForeign?: boolean;
}

/** An executable mapping of a deleted file. Shared memory has such names too. */
const deletedCode = /^\S+ ..x.(?: +\S+){3} +(\/(?!memfd:|dev\/|SYSV).*) \(deleted\)$/gm;

export async function checkReplaced(run: DoctorRun, loaded: Loaded): Promise<void> {
  const { name, pid, startedMs, restart, isForeign = false } = loaded;
  // Earlier code is no cause of a failed command.
  if (run.purpose === "failure") return;
  run.recordCheck(`whether ${name} (process ${pid}) runs the installed files`);
  let maps = "";
  try {
    maps = await readFile(`/proc/${pid}/maps`, "utf8");
  } catch (error) {
    if (["ENOENT", "ESRCH"].includes(codeOf(error))) return;
    // Our programs hide their memory even from their own user, and from root in most containers.
    const text = publicly`could not check whether ${name} needs a restart: ${reasonOf(error)}`;
    const mustWork = run.purpose === "report" && process.geteuid?.() === 0;
    if (mustWork) run.report("UNCHECKED", text, "thsm doctor");
  }
  const mapped = Array.from(maps.matchAll(deletedCode), ([, file = ""]) => file);
  const files = isForeign
    ? mapped.filter((file) => basename(file).startsWith(moduleName))
    : [...mapped, ...(await replacedScript(pid, startedMs))];
  if (files.length === 0) return;
  // dpkg renames a file before it deletes it.
  if (isForeign && files.every((file) => !existsSync(join(dirname(file), moduleName)))) {
    const text = publicly`the PKCS#11 module has been removed, and ${name} can sign only until it stops: do not restart it`;
    return run.of("module").report("MODULE", text, remedy("reinstallModule"), moduleName);
  }
  const text = publicly`${name} runs code that has been replaced on the disk (${[...new Set(files)].join(", ")}): see docs/install/upgrade.md, “Routine updates”`;
  run.reportAs("restart-needed", "RESTART_NEEDED", text, restart, `process ${pid}`);
}

/** Node.js does not keep its script open. dpkg sets an earlier time of modification, but creates a new file. */
async function replacedScript(pid: number, startedMs: number): Promise<string[]> {
  const [program = "", ...words] = (await readProc(pid, "cmdline")).split("\0");
  const script = words.find((word) => !word.startsWith("-"));
  if (!basename(program).startsWith("node") || script?.startsWith("/") !== true) return [];
  const { birthtimeMs = 0, mtimeMs = 0 } = (await stat(script).catch(() => undefined)) ?? {};
  // A time in the future comes from another clock, and a restart would not clear it.
  const isNew = (ms: number): boolean => ms > startedMs + startMarginMs && ms <= Date.now();
  return isNew(birthtimeMs) || isNew(mtimeMs) ? [script] : [];
}
