/**
 * @module The names of the present build that programs depend on: exports and their members, commands and their flags,
 * functions of the PKCS#11 module, settings, metrics, log events and codes. Each release lists its names, one on a line.
 */
import { readFileSync } from "node:fs";
import { readFile, readdir } from "node:fs/promises";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import type { Command } from "commander";
import { addCommands, createProgram } from "../../src/cli/program.js";
import { succeed } from "../support/run.js";

const dist = fileURLToPath(new URL("../../", import.meta.url));
const entryPoints = { scheme: "scheme/index", admin: "api/admin", audit: "api/audit" };

/** Returns a test of whether the build still has a line of a release's list. */
export async function surface(): Promise<(line: string) => boolean> {
  const exported = [...(await namesOf(join(dist, "src/index.d.ts")))];
  const program = createProgram().setOptionValue("helpAll", true);
  await addCommands(program);
  const lines = new Set([
    ...commands(program, "thsm"),
    ...exported.map((name) => `export ${name}`),
    ...(await functions()),
    ...(await documentedNames()).map((name) => `name ${name}`),
  ]);
  for (const [entry, file] of Object.entries(entryPoints)) {
    for (const name of await namesOf(join(dist, `src/${file}.d.ts`)))
      lines.add(`export ${entry} ${name}`);
  }
  const types = await declaredTypes();
  const hasMember = (type: string, member: string): boolean =>
    (types.get(type) ?? []).some(
      ({ bases, members }) =>
        members.includes(member) || bases.some((base) => base !== type && hasMember(base, member)),
    );
  return (line) => {
    const [kind, type = "", member = ""] = line.split(" ");
    return kind === "member" ? hasMember(type, member) : lines.has(line);
  };
}

/** The tests in test/docs keep the manual's tables equal to the code. Codes of errors and findings are in the programs. */
async function documentedNames(): Promise<string[]> {
  const manual = await textBelow(join(dist, "../docs"), ".md");
  const code = await textBelow(join(dist, "src"), ".d.ts", ".js");
  return [
    ...(manual.match(/(?<=^\| `)[\w.-]+(?=`)/gm) ?? []),
    ...(code.match(/(?<=")(?:ERR|AUDIT|ZONE)_[A-Z_]+(?=")/g) ?? []),
  ];
}

/** Classes and interfaces by name. Unrelated types can share a name. */
async function declaredTypes(): Promise<Map<string, { bases: string[]; members: string[] }[]>> {
  const types = new Map<string, { bases: string[]; members: string[] }[]>();
  const text = await textBelow(join(dist, "src"), ".d.ts");
  const declaration = /^(?:export )?(?:declare class|interface) (\w+)([^\n]*)\{\n([^]*?)^\}/gm;
  for (const [, name = "", heritage = "", body = ""] of text.matchAll(declaration)) {
    const bases = heritage.match(/\b[A-Z]\w+/g) ?? [];
    const members = body.match(/(?<=^ {2,4}(?:readonly |static |get )*)\w+(?=\??[:(<])/gm) ?? [];
    types.set(name, [...(types.get(name) ?? []), { bases, members }]);
  }
  return types;
}

async function textBelow(folder: string, ...endings: string[]): Promise<string> {
  const names = await readdir(folder, { recursive: true });
  const files = names.filter((name) => endings.some((ending) => name.endsWith(ending)));
  return files.map((name) => readFileSync(join(folder, name), "utf8")).join("\n");
}

/** The commands and flags that `--help-all` shows. */
function commands(command: Command, name: string): string[] {
  const help = command.createHelp();
  const flags = help.visibleOptions(command).flatMap(({ short, long }) => [short, long]);
  return [
    `command ${name}`,
    ...flags.filter((flag) => flag !== undefined).map((flag) => `flag ${name} ${flag}`),
    ...help.visibleCommands(command).flatMap((one) => commands(one, `${name} ${one.name()}`)),
  ];
}

/** Exported by a module's declarations, by name and by `export *`. */
async function namesOf(file: string, seen = new Set<string>()): Promise<Set<string>> {
  const names = new Set<string>();
  if (seen.has(file)) return names;
  seen.add(file);
  const text = await readFile(file, "utf8");
  for (const [, list = ""] of text.matchAll(/export (?:type )?\{([^}]*)\}/g)) {
    for (const part of list.split(",")) {
      const name = part.replace("type ", "").trim().split(" as ").at(-1) ?? "";
      if (name !== "") names.add(name);
    }
  }
  const declared = /export declare (?:const|function|class|type|interface) (\w+)/g;
  for (const [, name = ""] of text.matchAll(declared)) names.add(name);
  for (const [, from = ""] of text.matchAll(/export \* from "([^"]+)"/g)) {
    const below = await namesOf(join(file, "..", from.replace(/\.js$/, ".d.ts")), seen);
    for (const name of below) names.add(name);
  }
  return names;
}

async function functions(): Promise<string[]> {
  const module = (await readdir(join(dist, "module"))).find((name) => name.endsWith(".so")) ?? "";
  const symbols = await succeed("nm", ["-D", "--defined-only", join(dist, "module", module)]);
  return [...symbols.stdout.toString().matchAll(/ T (\w+)/g)].map(([, name]) => `module ${name}`);
}
