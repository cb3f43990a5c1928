/** @module Asks Knot's own tools for its configuration, so that included files, catalogs and its database count as they do for Knot. */
import { findProgram } from "../../../process/find-program.js";
import { runProgram, type ProgramResult } from "../../../process/run-program.js";
import { statOf } from "../../../process/trust.js";
import { userNamed } from "../../../process/users.js";
import type { DoctorRun } from "../doctor-run.js";
import { edit, runAs, shellQuote } from "../fix-commands.js";
import { publicly } from "../public-text.js";
import { findProcesses } from "../services/processes.js";

/** An entry of a section. Knot has normalised the values, and omits the defaults. A list has a line for each value. */
export type KnotEntry = ReadonlyMap<string, string>;

/** Without an argument, knotd prefers its configuration database to the file. */
export function usualKnotConfig(): string {
  return statOf("/var/lib/knot/confdb/data.mdb")?.size
    ? "/var/lib/knot/confdb"
    : "/etc/knot/knot.conf";
}

/** What the packaged Knot runs with, or would start with. */
export async function installedKnotConfig(): Promise<string> {
  const all = await findProcesses("knotd");
  return (
    all.find(({ user }) => user.uid === userNamed("knot")?.uid)?.configFile ?? usualKnotConfig()
  );
}

export function configFlag(path: string): string {
  return statOf(path)?.isDirectory() === true ? "-C" : "-c";
}

/** Knot's tools load the modules that their configuration names, so they must run as Knot's user. */
export function runKnotTool(tool: string, ...args: string[]): Promise<ProgramResult> {
  return runProgram(findProgram(tool) ?? tool, args);
}

export function knotc(path: string, ...command: string[]): Promise<ProgramResult> {
  return runKnotTool("knotc", configFlag(path), path, "-t", "5", ...command);
}

/** Undefined if Knot could not be asked. */
export async function exportSettings(path: string, run: DoctorRun): Promise<string | undefined> {
  const { code, out, error } = await knotc(path, "conf-export");
  if (code === 0) return out;
  // The first line names the included file, but quotes a value, which may be a PIN or a TSIG key.
  const [why = ""] = error.replace(/, value '.*'/, "").split("\n");
  const check = `${runAs()}knotc ${configFlag(path)} ${shellQuote(path)} conf-check`;
  if (why.startsWith("error: config"))
    run.report(
      "SETTING_WRONG",
      publicly`Knot rejects ${path}: ${why}`,
      `${edit(path)} && ${check}`,
    );
  else run.report("UNCHECKED", publicly`could not ask Knot for ${path}: ${why}`, check);
  return undefined;
}

/** The output of `knotc conf-export`, which works while Knot is stopped. */
export class KnotSettings {
  readonly #sections = new Map<string, Map<string, KnotEntry>>();

  constructor(exported: string) {
    let [section, entry] = [new Map<string, KnotEntry>(), new Map<string, string>()];
    const lines = exported.matchAll(/^(?:([\w-]+):|  ([ -]) ([\w-]+): (?:\[ )?"(.*)"(?: \])?)$/gm);
    for (const [, name, dash, item = "", value = ""] of lines) {
      if (name !== undefined) this.#sections.set(name, (section = new Map()));
      else if (dash === "-" || section.size === 0)
        section.set(dash === "-" ? value : "", (entry = new Map()));
      if (name === undefined) entry.set(item, value.replaceAll('", "', "\n"));
    }
  }

  /** By id. A section without ids has one entry, whose id is empty. */
  section(name: string): ReadonlyMap<string, KnotEntry> {
    return this.#sections.get(name) ?? new Map();
  }

  get(section: string, item: string, id: string = ""): string | undefined {
    return this.section(section).get(id)?.get(item);
  }

  /** The settings of a zone, with those of its template. */
  zone(name: string): KnotEntry {
    const own = this.section("zone").get(name) ?? new Map<string, string>();
    return new Map([
      ...(this.section("template").get(own.get("template") ?? "default") ?? []),
      ...own,
    ]);
  }

  /** A catalog's member has the template that is named like its group, or else the first. */
  member(catalog: string, group: string): KnotEntry | undefined {
    const templates = this.zone(catalog).get("catalog-template")?.split("\n") ?? [];
    return this.section("template").get(templates.includes(group) ? group : (templates[0] ?? ""));
  }

  /** Knot gives no special meaning to a policy named `default`. */
  policyOf(zone: KnotEntry): KnotEntry {
    return this.section("policy").get(zone.get("dnssec-policy") ?? "") ?? new Map();
  }

  /** The addresses of each remote in a list of remotes and groups. */
  addressesOf(ids: string = ""): string[][] {
    return ids
      .split("\n")
      .flatMap((id) => this.get("remotes", "remote", id)?.split("\n") ?? id)
      .map((id) => this.get("remote", "address", id)?.split("\n") ?? [])
      .filter(({ length }) => length > 0);
  }

  /** The file in which Knot logs most about its zones, and whether any log has their successful loads. */
  get log(): { file: string | undefined; logsSuccess: boolean } {
    const targetsAt = (levels: RegExp): string[] =>
      [...this.section("log")].flatMap(([target, entry]) =>
        levels.test(`${entry.get("zone")} ${entry.get("any")}`) ? target : [],
      );
    const verbose = targetsAt(/info|debug/);
    const targets = verbose.length > 0 ? verbose : targetsAt(/notice|warning|error/);
    return { file: targets.find((one) => one.startsWith("/")), logsSuccess: verbose.length > 0 };
  }
}
