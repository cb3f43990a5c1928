/** @module The result of the service's last round, which `thsm knot status` and the doctor read. */
import { readFile, type FileHandle } from "node:fs/promises";
import { join } from "node:path";
import { tryLock } from "../base/native/kernel.js";
import { open, rename, writeFile } from "../base/process/files.js";
import { parseJson, validated } from "../base/validation/validate.js";
import {
  IsArray,
  IsBoolean,
  IsIn,
  IsInt,
  IsOptional,
  IsString,
} from "../base/validation/validators.js";
import { pairCauses, type PairCause } from "./problems.js";

export const watchUnit = "thsm-knot-watch.service";
/** A round waits while Knot signs, and a copy takes a few rounds. */
export const patienceMs = 600_000;

const roles = ["active", "waiting", "new", "standby", "shadow"] as const;
const rollovers = ["automatic", "paused", "manual"] as const;

export class ZoneReport {
  @IsString() zone!: string;
  @IsIn(roles) role!: (typeof roles)[number];
  @IsOptional() @IsInt() serial?: number | undefined;
  @IsOptional() @IsInt() publishedSerial?: number | undefined;
  @IsIn(rollovers) rollovers!: (typeof rollovers)[number];
  @IsOptional() @IsString() problem?: string | undefined;
  /** The DS record that the parent must publish before a KSK rollover can continue, and since when. */
  @IsOptional() @IsString() awaitedDs?: string | undefined;
  @IsOptional() @IsInt() awaitedSinceMs?: number | undefined;
}

export class Trouble {
  @IsIn(Object.keys(pairCauses)) cause!: PairCause;
  @IsOptional() @IsString() zone?: string | undefined;
  @IsInt() sinceMs!: number;
}

export class Report {
  @IsInt() timeMs!: number;
  /** That of Knot's socket, so that a role from before a reboot is not shown. */
  @IsString() stamp!: string;
  /** Each problem, with its age. A takeover leaves this to the service. */
  @IsOptional() @IsArray() troubles?: readonly Trouble[] | undefined;
  /** The other signer does not answer, but this one is active, or is about to take over. */
  @IsOptional() @IsBoolean() standsIn?: boolean | undefined;
  /** When it last took over by itself. */
  @IsOptional() @IsInt() tookOverMs?: number | undefined;
  /** While it cannot do that: the command that a person may run. */
  @IsOptional() @IsString() refusal?: string | undefined;
  @IsArray() zones!: readonly ZoneReport[];
  @IsArray() @IsString({ each: true }) problems!: readonly string[];
}

export function hasProblem({ zones, problems }: Report): boolean {
  return problems.length > 0 || zones.some(({ problem }) => problem);
}

export async function writeReport(directory: string, report: Report): Promise<void> {
  await writeFile(join(directory, "status.new"), JSON.stringify(report));
  await rename(join(directory, "status.new"), join(directory, "status.json"));
}

/** Reuses the file's blocks, which a full disk allows. If that fails too, the file is no longer a report. */
export async function overwriteReport(directory: string, report: Report): Promise<void> {
  await writeFile(join(directory, "status.json"), JSON.stringify(report));
}

/**
 * The service keeps this lock, which ends with its process. The file is empty, so a full disk has room for it.
 * Undefined if the lock is taken.
 */
export async function lockWatchFile(
  directory: string,
  kind: "exclusive" | "shared",
): Promise<FileHandle | undefined> {
  const file = await open(join(directory, "watch.lock"), kind === "shared" ? "r" : "a");
  let isLocked = false;
  try {
    isLocked = await tryLock(file.fd, kind);
  } finally {
    if (!isLocked) await file.close();
  }
  return isLocked ? file : undefined;
}

/** Undefined unless the service runs, and has recently finished a round. */
export async function readReport(directory: string): Promise<Report | undefined> {
  try {
    const abandoned = await lockWatchFile(directory, "shared");
    if (abandoned === undefined) return await readLastReport(directory);
    await abandoned.close();
  } catch {
    // The service has never run.
  }
  return undefined;
}

/** Also that of a service that has ended. Undefined unless it is recent. */
export async function readLastReport(directory: string): Promise<Report | undefined> {
  try {
    const plain = parseJson(await readFile(join(directory, "status.json")));
    const report = validated(Report, plain, "ERR_INVALID_MESSAGE");
    report.zones = report.zones.map((one) => validated(ZoneReport, one, "ERR_INVALID_MESSAGE"));
    report.troubles = report.troubles?.map((one) => validated(Trouble, one, "ERR_INVALID_MESSAGE"));
    return Math.abs(Date.now() - report.timeMs) < patienceMs ? report : undefined;
  } catch {
    return undefined;
  }
}
