/** @module Runs Knot's own tools against a running server. */
import { spawn } from "node:child_process";
import { HsmError } from "../errors.js";
import { findProgram } from "../process/find-program.js";
import { harmlessEnvironment, isImpersonating } from "../process/users.js";

export interface Output {
  readonly text: string;
  /** One line for each failure. knotc continues with the other zones. */
  readonly errors: readonly string[];
}

const usualSeconds = 60;
/** For a command that waits while Knot signs, which takes half an hour for a million delegations. */
export const signingSeconds = 7200;

export function runTool(
  tool: "knotc" | "keymgr" | "kcatalogprint",
  args: readonly string[],
  seconds: number = usualSeconds,
): Promise<Output> {
  const child = spawn(findProgram(tool) ?? tool, args, {
    stdio: ["ignore", "pipe", "pipe"],
    timeout: 1000 * seconds,
    killSignal: "SIGKILL",
    // Knot's user must get neither root's terminal nor root's environment.
    detached: isImpersonating(),
    env: isImpersonating() ? harmlessEnvironment() : process.env,
  });
  let [text, log] = ["", ""];
  child.stdout.setEncoding("utf8").on("data", (part: string) => (text += part));
  child.stderr.setEncoding("utf8").on("data", (part: string) => (log += part));
  return new Promise((resolve) => {
    child.once("error", ({ message }) => resolve({ text, errors: [message] }));
    child.once("close", (code, signal) => {
      // Other lines may have a TSIG key or a PIN.
      const errors = `${text}\n${log}`.match(/(?<=^error: ).*/gim) ?? [];
      if (code === 0 || (code !== null && errors.length > 0)) return resolve({ text, errors });
      const end = child.killed ? `no answer within ${seconds} s` : `ended with ${code ?? signal}`;
      resolve({ text, errors: [end] });
    });
  });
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

export class Control {
  readonly #socket: string;

  /** The socket works even while the configuration file has an error. */
  constructor(socket: string) {
    this.#socket = socket;
  }

  attempt(...command: string[]): Promise<Output> {
    return runTool("knotc", ["-s", this.#socket, "-t", "0", "--", ...command]);
  }

  /** Waits until Knot has done the work. */
  complete(seconds: number, ...command: string[]): Promise<Output> {
    return runTool("knotc", ["-s", this.#socket, "-t", "0", "-b", "--", ...command], seconds);
  }

  /** @throws HsmError `ERR_NAME_SERVER` */
  async run(...command: string[]): Promise<string> {
    return textOf(`knotc ${command[0]}`, await this.attempt(...command));
  }

  /** While a reload holds its lock, Knot drops a command without an error. */
  async read(...command: string[]): Promise<string> {
    return unlessDropped(await this.run(...command));
  }

  async zones(): Promise<Map<string, ZoneStatus>> {
    // The answer is also empty if Knot has no zones.
    const lines = (await this.run("zone-status")).matchAll(/^\[(\S+)\] (role: .*)$/gm);
    return new Map(Array.from(lines, ([, zone = "", line = ""]) => [zone, statusIn(line)]));
  }

  async settings(): Promise<RunningSettings> {
    return new RunningSettings(await this.read("conf-read"));
  }
}

export function unlessDropped(text: string): string {
  if (text.trim() !== "") return text;
  throw new HsmError("ERR_NAME_SERVER", "Knot is busy with a reload: try again later");
}

export function statusIn(line: string): ZoneStatus {
  return new Map(
    line.split(" | ").map((field) => {
      const [name = "", value = ""] = field.split(": ");
      return [name, value];
    }),
  );
}

/** The output of `knotc conf-read`. Knot has normalised the values, and omits the defaults. */
export class RunningSettings {
  readonly #items = new Map<string, string>();
  readonly #ids = new Map<string, string[]>();

  constructor(text: string) {
    // Knot 3.6 omits the equals sign. The sections key and keystore have secrets.
    const pattern = /^(?!key)([\w-]+(?:\[.*?\])?\.[\w-]+) (?:= )?(.*)$/gm;
    for (const [, item = "", value = ""] of text.matchAll(pattern)) {
      const [, section] = /^([\w-]+)\.(?:id|domain)$/.exec(item) ?? [];
      if (section === undefined) this.#items.set(item, value);
      else if (this.#ids.has(section)) this.#ids.get(section)?.push(value);
      else this.#ids.set(section, [value]);
    }
  }

  ids(section: string): readonly string[] {
    return this.#ids.get(section) ?? [];
  }

  /** `item` is as in `policy[threshold].manual`. */
  get(item: string): string | undefined {
    return this.#items.get(item);
  }

  list(item: string): string[] {
    return this.get(item)?.split(" ") ?? [];
  }

  ofZone(zone: string, item: string): string | undefined {
    return this.get(`zone[${zone}].${item}`) ?? this.ofTemplate(zone, item);
  }

  /** `membership` is that of `zone-status`. A catalog's member has the template of its group, or else the first. */
  signs(zone: string, membership: string = ""): boolean {
    const [catalog = "", group = ""] = membership.split("#");
    const templates = this.ofZone(catalog, "catalog-template")?.split(" ");
    if (templates === undefined) return this.ofZone(zone, "dnssec-signing") === "on";
    return (
      this.get(`template[${templates.includes(group) ? group : templates[0]}].dnssec-signing`) ===
      "on"
    );
  }

  ofTemplate(zone: string, item: string): string | undefined {
    return this.get(`template[${this.get(`zone[${zone}].template`) ?? "default"}].${item}`);
  }
}
