/** @module Reads the configuration files' sections of docs/reference/configuration.md, which has only paragraphs, lists and tables. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { packageFolder } from "../../src/base/package.js";

export interface Setting {
  readonly term: string;
  readonly description: string;
}

/** A paragraph, or a table of settings. */
export type Block = string | readonly Setting[];

export interface FileInfo {
  /** Such as `node.toml`. */
  readonly name: string;
  readonly blocks: readonly Block[];
  /** The rules for all files. */
  readonly rules: readonly string[];
}

export function readConfigurationFiles(): FileInfo[] {
  const text = readFileSync(join(packageFolder, "docs/reference/configuration.md"), "utf8");
  const [opening = "", ...sections] = text.replaceAll(/<!--.*-->/g, "").split(/^## /m);
  const rules = [...opening.matchAll(/^- (.*)$/gm)].map(([, rule = ""]) => plain(rule));
  return sections.flatMap((section) => {
    const [title = "", ...parts] = section.trim().split(/\n{2,}/);
    const names = title.match(/\w+\.(toml|conf)/g) ?? [];
    return names.map((name) => ({ name, blocks: parts.map(blockOf), rules }));
  });
}

function blockOf(text: string): Block {
  if (!text.startsWith("|")) return plain(text.replaceAll("\n", " "));
  const [, , ...rows] = text.split("\n");
  return rows.map((row) => {
    const [, term = "", sentence = "", byDefault, range] = row.split("|").map(plain);
    const value = byDefault === "required" ? "Required" : `Default: ${byDefault}`;
    return { term, description: `${sentence}. ${value}.${range ? ` Range: ${range}.` : ""}` };
  });
}

function plain(markdown: string): string {
  return markdown
    .replaceAll(/\[([^[\]]+)\]\([^)]+\)/g, "$1")
    .replaceAll(/\*\*|`/g, "")
    .trim();
}
