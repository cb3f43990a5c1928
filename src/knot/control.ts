/** @module Runs Knot's own tools against a running server. */
import { apexRecordsIn } from "../dns/apex.js";
import type { WireRecord } from "../dns/query.js";
import { HsmError } from "../base/errors.js";
import { findProgram } from "../base/process/find-program.js";
import { runProgram } from "../base/process/run-program.js";
import { statOf } from "../base/process/trust.js";
import { KnotSettings } from "./settings.js";

export interface Output {
  readonly text: string;
  /** One line for each failure. knotc continues with the other zones. */
  readonly errors: readonly string[];
  /** The tool gave no verdict, so the error says nothing about Knot. */
  readonly isUnfinished?: boolean;
}

const usualSeconds = 60;
/** A machine report must end in time, also if two commands hang. */
export const shortSeconds = 30;
/** For a command that waits while Knot signs, which takes half an hour for a million delegations. */
export const signingSeconds = 7200;

export async function runTool(
  tool: "knotc" | "keymgr" | "kcatalogprint",
  args: readonly string[],
  seconds: number = usualSeconds,
  input?: string,
): Promise<Output> {
  const program = findProgram(tool);
  if (program === undefined) return { text: "", errors: [`${tool} is not installed`] };
  // knotc would rewrite its history file after each line of input.
  const env = input === undefined ? {} : { HOME: "/dev/null" };
  const result = await runProgram(program, args, { env, seconds, input });
  const { code, out: text, error, unfinished } = result;
  // Other lines, and a value that Knot quotes, may have a TSIG key or a PIN.
  const errors =
    `${text}\n${error}`.replaceAll(/, value '.*'/g, "").match(/(?<=^error: ).*/gim) ?? [];
  if (code === 0 || (code !== null && errors.length > 0)) return { text, errors };
  return {
    text,
    errors: [unfinished ?? `ended with ${code ?? "a crash"}`],
    isUnfinished: unfinished !== undefined,
  };
}

/** @throws HsmError `ERR_NAME_SERVER` */
export function textOf(command: string, { text, errors }: Output): string {
  if (errors.length === 0) return text;
  throw new HsmError("ERR_NAME_SERVER", `${command} failed: ${errors.slice(0, 3).join("; ")}`);
}

/** The zone that an error of knotc concerns. Knot 3.6 prints it last. */
export function zoneIn(error: string): string | undefined {
  return /\[(\S+)\]/.exec(error)?.[1];
}

/** A zone's line of `knotc zone-status`, by field. */
export type ZoneStatus = ReadonlyMap<string, string>;

/** Selects a configuration file, or the directory of a configuration database. */
export function configFlag(path: string): string {
  return statOf(path)?.isDirectory() === true ? "-C" : "-c";
}

export class Control {
  readonly #flags: readonly string[];
  readonly #seconds: number;

  protected constructor(flags: readonly string[], seconds: number = usualSeconds) {
    this.#flags = flags;
    this.#seconds = seconds;
  }

  /** The socket works even while the configuration file has an error. */
  static atSocket(socket: string): Control {
    return new Control(["-s", socket, "-t", "0"]);
  }

  /** For a caller that cannot wait long. knotc loads the modules that the configuration names, so it must run as Knot's user. */
  static ofConfig(path: string): Control {
    return new Control([configFlag(path), path, "-t", "5"], shortSeconds);
  }

  attempt(...command: string[]): Promise<Output> {
    return runTool("knotc", [...this.#flags, "--", ...command], this.#seconds);
  }

  /** Waits until Knot has done the work. */
  complete(seconds: number, ...command: string[]): Promise<Output> {
    return runTool("knotc", [...this.#flags, "-b", "--", ...command], seconds);
  }

  /**
   * Waits until Knot has run the command for these zones, and returns those for which it has failed. knotc also prints OK
   * if Knot has dropped the command during a reload, so only the error for an absent zone proves that it ran.
   * @throws HsmError `ERR_NAME_SERVER`
   */
  async completeFor(command: string, zones: readonly string[]): Promise<Set<string>> {
    if (zones.length === 0) return new Set();
    const { errors } = await this.complete(signingSeconds, command, ...zones, absentZone);
    textOf(`knotc ${command}`, { text: "", errors: errors.filter((one) => !zoneIn(one)) });
    const failed = new Set(errors.flatMap((one) => zoneIn(one) ?? []));
    if (!failed.delete(absentZone)) throw new HsmError("ERR_NAME_SERVER", busy);
    return failed;
  }

  /** @throws HsmError `ERR_NAME_SERVER` */
  async run(...command: string[]): Promise<string> {
    return textOf(`knotc ${command[0]}`, await this.attempt(...command));
  }

  /** Runs all commands in one process, also those after a failure. @throws HsmError `ERR_NAME_SERVER` */
  async runAll(commands: readonly (readonly string[])[]): Promise<string> {
    const input = commands.map((words) => `${words.map(quoted).join(" ")}\n`).join("");
    const output = await runTool("knotc", this.#flags, signingSeconds, input);
    const text = textOf(`knotc ${commands[0]?.[0]}`, output);
    // knotc skips a line that it cannot parse, without an error.
    return unlessDropped(text.trim().split("\n").length < commands.length ? "" : text);
  }

  /** While a reload holds its lock, Knot drops a command without an error. */
  async read(...command: string[]): Promise<string> {
    return unlessDropped(await this.run(...command));
  }

  async zones(): Promise<Map<string, ZoneStatus>> {
    // The answer is also empty if Knot has no zones.
    return statesIn(await this.run("zone-status"));
  }

  /** The SOA and DNSKEY RRsets of all loaded zones, with their RRSIGs. That another zone is not loaded is no error. */
  async apexes(): Promise<Output & { readonly records: WireRecord[] }> {
    const output = await this.attempt("zone-read", "--", "@");
    const { text, errors } = output;
    if (errors.length === 0 && text.trim() === "")
      return { text, errors: [busy], isUnfinished: true, records: [] };
    const faults = errors.filter((one) => !/^[[(]/.test(one));
    // After a fault, the last line may be cut.
    if (faults.length > 0) return { ...output, errors: faults, records: [] };
    const lines = text.match(/(?<=^\[\S+\] )\S+ \d+ (RRSIG )?(SOA|DNSKEY) .*/gm) ?? [];
    return { text, errors: [], records: await apexRecordsIn(lines) };
  }

  async settings(): Promise<KnotSettings> {
    return KnotSettings.running(await this.read("conf-read"));
  }
}

function quoted(word: string): string {
  return `'${word.replaceAll("'", String.raw`'\''`)}'`;
}

const absentZone = "thsm-probe.invalid.";
const busy = "Knot is busy with a reload, or has not loaded the zone: try again later";

function unlessDropped(text: string): string {
  if (text.trim() !== "") return text;
  throw new HsmError("ERR_NAME_SERVER", busy);
}

/** Parses the output of `knotc zone-status`. */
export function statesIn(text: string): Map<string, ZoneStatus> {
  const states = new Map<string, ZoneStatus>();
  for (const [, zone = "", line = ""] of text.matchAll(/^\[(\S+)\] (role: .*)$/gm)) {
    const fields = line.split(" | ").map((field) => field.split(": "));
    states.set(zone, new Map(fields.map(([name = "", value = ""]) => [name, value])));
  }
  return states;
}
