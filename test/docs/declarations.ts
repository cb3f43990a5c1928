/**
 * @module Reads exported declarations and their doc comments from .d.ts files. TypeScript 7 has no stable compiler API,
 * so this relies on the layout that tsc emits: each top-level statement starts in the first column.
 */
import { readFileSync } from "node:fs";
import { dirname, join } from "node:path";

export interface Declaration {
  /** The .d.ts file that declares it. */
  readonly file: string;
  /** The text of its doc comment, or "". */
  readonly comment: string;
  /** Includes the comments of its members. */
  readonly code: string;
}

type Scope = ReadonlyMap<string, () => Declaration>;

const statementStart = /\n(?=[a-z/])/;

/** A module's exports by name, with re-exports resolved. */
export function exportsOf(file: string): Map<string, Declaration> {
  return new Map([...scopeOf(file)].map(([name, resolve]) => [name, resolve()]));
}

/** Named re-exports are resolved on demand, so that only the files that declare an export are read. */
function scopeOf(file: string): Scope {
  const statements = readFileSync(file, "utf8").split(statementStart);
  const imported = new Map<string, () => Declaration>();
  const exported = new Map<string, () => Declaration>();
  for (const [index, statement] of statements.entries()) {
    const [, path = ""] = / from "(.+)\.js";$/.exec(statement) ?? [];
    const source = join(dirname(file), `${path}.d.ts`);
    const [, declared] =
      /^export (?:declare )?(?:function|class|const|interface|type) (\w+)/.exec(statement) ?? [];
    if (declared !== undefined) {
      const comment = commentIn(statements[index - 1] ?? "");
      const code = statement.replace(/^export (declare )?/, "");
      exported.set(declared, () => ({ file, comment, code }));
    } else if (/^export (type )?\*/.test(statement)) {
      for (const [name, resolve] of scopeOf(source)) exported.set(name, resolve);
    }
    const [, keyword, list = ""] = /^(import|export) (?:type )?\{(.*)\}/.exec(statement) ?? [];
    for (const [, name = "", alias = name] of list.matchAll(/(?:type )?(\w+)(?: as (\w+))?/g)) {
      const resolve = (): Declaration => lookUp(path === "" ? imported : scopeOf(source), name);
      (keyword === "import" ? imported : exported).set(alias, resolve);
    }
  }
  return exported;
}

function lookUp(scope: Scope, name: string): Declaration {
  const resolve = scope.get(name);
  if (resolve === undefined) throw new Error(`no declaration of ${name}`);
  return resolve();
}

/** The members of an interface, each on one line. */
export function membersOf({ file, code }: Declaration): Declaration[] {
  const body = code.slice(code.indexOf("{\n") + 2, code.lastIndexOf("\n"));
  const statements = body.replaceAll(/^ {4}/gm, "").split(statementStart);
  return statements.flatMap((statement, index) => {
    if (statement.startsWith("/**")) return [];
    const line = statement.replaceAll(/\s+/g, " ").replaceAll(/^readonly |;$|;(?= \})/g, "");
    return [{ file, comment: commentIn(statements[index - 1] ?? ""), code: line }];
  });
}

function commentIn(statement: string): string {
  if (!statement.startsWith("/**") || statement.includes("@module")) return "";
  return statement.replaceAll(/^\/\*\*|\*\/$|^ \*(?: |$)/gm, "").trim();
}
