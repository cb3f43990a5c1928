/** @module Writes the site: the index, every file that it leads to, and the search index. */
import { cpSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import { Eleventy, type Configuration } from "@11ty/eleventy";
import MiniSearch from "minisearch";
import { indexPage, markdown, outlineOf, outputOf, type Outline } from "./markdown.js";
import { indexOptions, type Entry } from "./search.js";

type Page = Outline & { readonly text: string };

/** A heading or a page of the index. */
interface NavigationItem {
  readonly title: string;
  readonly level?: number;
  readonly url?: string;
  readonly part: number;
}

const out = process.argv[2]!;
const here = import.meta.dirname;
const read = (file: string): string => readFileSync(file, "utf8");

function readNavigation(): NavigationItem[] {
  let part = 0;
  const lines = read(indexPage).matchAll(/^(?:(###?) (.+)|- \[(.+?)\]\((.+?)\))/gm);
  return [...lines].map(([, marks, heading, title = "", path = ""]) => {
    if (marks === "##") part += 1;
    return marks === undefined
      ? { title, url: outputOf(join("docs", path)), part }
      : { title: heading!, level: marks.length, part };
  });
}

/** A linked source file becomes a page, because a browser would download it. */
function markdownOf(file: string): string {
  const fence = "`".repeat(8);
  return file.endsWith(".md") ? read(file) : `# \`${file}\`\n\n${fence}\n${read(file)}\n${fence}\n`;
}

/** Fails if a link leads nowhere. */
function readPages(): Page[] {
  const pages = new Map<string, Page>();
  const files = new Set([indexPage, "README.md"]);
  for (const file of files) {
    if (file.endsWith(".png")) {
      cpSync(file, join(out, file));
      continue;
    }
    const text = markdownOf(file);
    const outline = outlineOf(file, text);
    pages.set(file, { ...outline, text });
    for (const link of outline.links) files.add(link.split("#")[0]!);
  }
  for (const { source, links } of pages.values()) {
    for (const [file = "", section] of links.map((link) => link.split("#"))) {
      if (section !== undefined && !pages.get(file)?.passages.some((one) => one.anchor === section))
        throw new Error(`${source} links to ${file}#${section}, which does not exist`);
    }
  }
  return [...pages.values()];
}

/** The first part of the index is the operator's guide. The changelog describes the past. */
function weightOf(source: string): number {
  const part = navigation.find(({ url }) => url === outputOf(source))?.part;
  if (part === undefined || /^(CHANGELOG|CONTRIBUTING|test\/|tools\/)/.test(source)) return 0.3;
  return part === 1 ? 1 : 0.6;
}

function writeSearchIndex(pages: readonly Page[]): void {
  const entries = pages.flatMap(({ source, passages }) =>
    passages.map(({ anchor, title, parents, text, isRow }) => ({
      url: `${outputOf(source)}#${anchor}`,
      title,
      parents: parents.join(" › "),
      text,
      weight: weightOf(source) * (isRow ? 0.6 : 1),
    })),
  );
  const index = new MiniSearch<Entry>(indexOptions);
  index.addAll(entries.map((entry, id) => ({ id, ...entry })));
  // A page from file:// may load a script, but may not fetch a file.
  const script = `window.searchIndex = ${JSON.stringify(JSON.stringify(index))};\n`;
  writeFileSync(join(out, "assets/search-index.js"), script);
}

/** These are the packages whose code is in the site. The SBOM reads the list. */
function writeAssets(): void {
  const modules = join(here, "../../node_modules");
  cpSync(join(here, "../assets"), join(out, "assets"), { recursive: true });
  cpSync(join(here, "style.css"), join(out, "assets/style.css"));
  cpSync(join(modules, "@mermaid-js/tiny/dist/mermaid.tiny.js"), join(out, "assets/mermaid.js"));
  const files = { "@mermaid-js/tiny": "LICENSE", minisearch: "LICENSE.txt", stemmer: "license" };
  let licenses = "";
  const bundled = Object.entries(files).map(([name, file]) => {
    const { version, license } = JSON.parse(read(join(modules, name, "package.json"))) as Record<
      string,
      string
    >;
    licenses += `==== ${name} ${version}\n\n${read(join(modules, name, file))}\n`;
    return { name, version, license };
  });
  licenses += read(join(modules, "@mermaid-js/tiny/THIRD_PARTY_NOTICES"));
  writeFileSync(join(out, "assets/LICENSES.txt"), licenses);
  writeFileSync(join(out, "assets/BUNDLED.json"), JSON.stringify(bundled));
}

function configure(eleventy: Configuration): void {
  const { version } = JSON.parse(read("package.json")) as { version: string };
  const add = (permalink: string, text: string, data: object): void => {
    const root = relative(dirname(permalink), ".").replace(/.$/, "$&/");
    const common = { permalink, root, version, navigation, layout: "page.njk" };
    eleventy.addTemplate(`${permalink}.md`, text, {
      ...common,
      templateEngineOverride: "md",
      ...data,
    });
  };
  eleventy.setLibrary("md", markdown);
  eleventy.addTemplate("_includes/page.njk", read(join(here, "page.njk")));
  add("search.html", "# Search", { source: "search.md", title: "Search", isSearch: true });
  for (const { source, text, passages } of pages) {
    add(outputOf(source), text, {
      source,
      title: passages[0]?.title,
      sections: passages.filter(({ parents, isRow }) => parents.length === 1 && !isRow),
      hasDrawing: text.includes("```mermaid"),
    });
  }
}

const navigation = readNavigation();
const pages = readPages();
writeAssets();
writeSearchIndex(pages.filter(({ source }) => source.endsWith(".md") && source !== indexPage));
// All templates are virtual, so the input is a folder that has none.
const input = relative(".", join(here, "../assets"));
await new Eleventy(input, out, { quietMode: true, configPath: false, config: configure }).write();
