/** @module Takes commands from the manual, so that a test runs what a page says instead of a copy. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { packageFolder } from "../../src/base/package.js";

/** Each placeholder or example value, and its replacement. */
export type Changes = Readonly<Record<string, string>>;

const codeBlock = /^( *)```(\w*)\n(.*?)^ *```$/gms;
/** A block that is a file starts with its path in a comment. */
const fileLine = /^# (\/[\w./-]+)\n/;
const placeholder = /(?<![$\w])[A-Z]{3,}\b/;
/** Status and the doctor change nothing, and most sections mention them. */
const mustRun = /^thsm(-node)? (?!status$|doctor$)/;

/** The text below each heading, up to the next heading of any level. */
export function sectionsIn(markdown: string): Map<string, string> {
  const [, ...parts] = markdown.split(/^#{2,} (.*)\n/m);
  return new Map(parts.flatMap((title, at) => (at % 2 === 0 ? [[title, parts[at + 1]!]] : [])));
}

export class Section {
  readonly #name: string;
  readonly #blocks: readonly string[];
  /** The lines of the code blocks, and the code spans. */
  readonly #commands: readonly string[];
  readonly #handled = new Set<string>();

  constructor(name: string, text: string) {
    this.#name = name;
    this.#blocks = [...text.matchAll(codeBlock)]
      .filter(([, , language]) => language !== "mermaid")
      .map(([, indent, , block]) => block!.replaceAll(new RegExp(`^${indent}`, "gm"), ""));
    const spans = text.replaceAll(codeBlock, "").match(/`[^`]+`/g) ?? [];
    this.#commands = [
      ...new Set([...this.#blocks.flatMap(linesOf), ...spans.map((one) => one.slice(1, -1))]),
    ];
  }

  /** The code span or line that is `start`, or else the only one that begins with it. Every placeholder needs a change. */
  command(start: string, changes: Changes = {}): string {
    const found = this.#find(start);
    const blanks = Object.fromEntries(Object.keys(changes).map((one) => [one, ""]));
    const left = placeholder.exec(this.#change(found, blanks));
    if (left !== null) throw new Error(`${this.#name}: "${found}" needs a value for ${left[0]}`);
    this.#handled.add(found);
    return this.#change(found, changes);
  }

  /** A script that writes the blocks that are files, and runs the others. */
  script(changes: Changes = {}): string {
    if (this.#blocks.length === 0) throw new Error(`${this.#name} has no code block`);
    for (const line of this.#blocks.flatMap(linesOf)) this.#handled.add(line);
    const parts = this.#blocks.map((block) => {
      const path = fileLine.exec(block)?.[1];
      return path === undefined ? block : `cat >${path} <<'FILE'\n${block}FILE\n`;
    });
    return this.#change(`set -e\n${parts.join("")}`, changes);
  }

  has(start: string): boolean {
    return this.#commands.some((one) => one.startsWith(start));
  }

  /** Declares commands that the test does not run, such as an alternative or a mere mention. */
  skip(...starts: string[]): this {
    for (const start of starts) this.#handled.add(this.#find(start));
    return this;
  }

  /** The `thsm` commands that were neither taken nor skipped. */
  get omitted(): string[] {
    return this.#commands
      .filter((one) => mustRun.test(one) && !this.#handled.has(one))
      .map((one) => `${this.#name}: ${one}`);
  }

  #find(start: string): string {
    if (this.#commands.includes(start)) return start;
    const found = this.#commands.filter((one) => one.startsWith(start));
    if (found.length === 1) return found[0]!;
    throw new Error(`${this.#name} has ${found.length} commands that start with "${start}"`);
  }

  /** Replaces all at once, because one value may contain another's example. */
  #change(text: string, changes: Changes): string {
    const examples = Object.keys(changes).toSorted((a, b) => b.length - a.length);
    const missing = examples.find((one) => !text.includes(one));
    if (missing !== undefined) throw new Error(`${this.#name}: "${text}" lacks "${missing}"`);
    if (examples.length === 0) return text;
    const escaped = examples.map((one) => one.replaceAll(/[$()*+.?[\\\]^{|}]/g, "\\$&"));
    return text.replaceAll(new RegExp(escaped.join("|"), "g"), (one) => changes[one]!);
  }
}

function linesOf(block: string): string[] {
  const lines = block.replaceAll(/\\\n */g, "").split("\n");
  return lines.map((line) => line.replace(/ +# .*/, "")).filter((line) => line !== "");
}

/** The sections that one suite follows. */
export class Manual {
  readonly #sections = new Map<string, Section>();

  /** `page` is such as "operate/members". Write both arguments as literals, because test/docs/procedures.test.ts searches for them. */
  section(page: string, title: string): Section {
    const name = `${page}.md, "${title}"`;
    if (!this.#sections.has(name)) {
      const markdown = readFileSync(join(packageFolder, "docs", `${page}.md`), "utf8");
      const text = sectionsIn(markdown).get(title);
      if (text === undefined) throw new Error(`${page}.md has no section "${title}"`);
      this.#sections.set(name, new Section(name, text));
    }
    return this.#sections.get(name)!;
  }

  get omitted(): string[] {
    return [...this.#sections.values()].flatMap((section) => section.omitted);
  }
}
