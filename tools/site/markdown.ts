/** @module Markdown as GitHub shows it, with links for the site. Parsing a page also collects its links, anchors and text. */
import { statSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import markdownIt, { type MarkdownIt, type Token } from "markdown-it";
import { anchor } from "../manual/anchor.js";

/** A section, or a row of a long table. */
export interface Passage {
  readonly anchor: string;
  readonly title: string;
  /** The headings above it, from the page's title down. */
  readonly parents: readonly string[];
  readonly isRow: boolean;
  text: string;
}

export interface Outline {
  /** The path in the repository. */
  readonly source: string;
  /** As PATH or PATH#ANCHOR. */
  links: string[];
  passages: Passage[];
}

export const indexPage = "docs/README.md";
/** Readers look up one row of a table that has more. */
const shortTableRows = 12;

export function outputOf(source: string): string {
  if (source === indexPage) return "index.html";
  return source.endsWith(".png") ? source : `${source.replace(/\.md$/, "")}.html`;
}

function textOf(inline?: Token): string {
  const parts = (inline?.children ?? []).filter(({ type }) => type !== "html_inline");
  return parts.map(({ type, content }) => (type.endsWith("break") ? " " : content)).join("");
}

function rewriteLink(token: Token, page: Outline): void {
  const name = token.type === "image" ? "src" : "href";
  const target = token.attrGet(name)?.toString();
  if (target === undefined || /^[a-z]+:/.test(target)) return;
  const [path = "", section] = decodeURI(target).split("#");
  const file = path === "" ? page.source : join(dirname(page.source), path);
  // The site has no listings of folders.
  if (statSync(file, { throwIfNoEntry: false })?.isDirectory()) return void (token.attrs = null);
  const hash = section === undefined ? "" : `#${section}`;
  page.links.push(file + hash);
  token.attrSet(name, relative(dirname(outputOf(page.source)), outputOf(file)) + hash);
}

function collectPassages(tokens: readonly Token[], { passages }: Outline): void {
  const headings: string[] = [];
  let section: Passage | undefined;
  let current: Passage | undefined;
  let isLongTable = false;
  function start(token: Token, title: string, parents: string[], prefix = ""): Passage {
    const base = prefix + anchor(title).slice(0, prefix === "" ? undefined : 60);
    let id = base;
    for (let n = 1; passages.some((one) => one.anchor === id); n++) id = `${base}-${n}`;
    token.attrSet("id", id);
    const passage = {
      anchor: id,
      title,
      parents: parents.filter(Boolean),
      isRow: prefix !== "",
      text: "",
    };
    passages.push(passage);
    return passage;
  }
  for (const [at, token] of tokens.entries()) {
    if (token.type === "heading_open") {
      const title = textOf(tokens[at + 1]);
      headings.length = Number(token.tag[1]) - 1;
      current = section = start(token, title, headings);
      headings.push(title);
    } else if (token.type === "tbody_open") {
      const end = tokens.findIndex(({ type }, index) => index > at && type === "tbody_close");
      isLongTable =
        tokens.slice(at, end).filter(({ type }) => type === "tr_open").length > shortTableRows;
    } else if (token.type === "tr_open" && isLongTable) {
      current = start(token, textOf(tokens[at + 2]), headings, "row-");
    } else if (token.type === "tbody_close") {
      [current, isLongTable] = [section, false];
    } else if (current !== undefined && token.type === "inline") {
      const text = textOf(token);
      if (text !== current.title)
        current.text += text + (tokens[at + 1]?.tag === "td" ? " · " : " ");
    } else if (current !== undefined && token.type === "fence" && token.info !== "mermaid") {
      current.text += token.content;
    }
  }
}

export const markdown: MarkdownIt = markdownIt({ html: true });
markdown.core.ruler.push("site", ({ tokens, env }) => {
  const page: Outline = { source: String(env["source"]), links: [], passages: [] };
  for (const token of tokens.flatMap(({ children }) => children ?? [])) rewriteLink(token, page);
  collectPassages(tokens, page);
  env["outline"] = page;
});
markdown.renderer.rules["table_open"] = () => '<div class="table"><table>';
// On a narrow screen, a table is stacked before its sentences have one word per line.
markdown.renderer.rules["td_open"] = (tokens, at, options, _env, renderer) => {
  if (textOf(tokens[at + 1]).length > 60) tokens[at]!.attrSet("class", "prose");
  return renderer.renderToken(tokens, at, options);
};
markdown.renderer.rules["table_close"] = () => "</table></div>";

export function outlineOf(source: string, text: string): Outline {
  const env: { source: string; outline?: Outline } = { source };
  markdown.parse(text, env);
  return env.outline!;
}
