/** @module Every link of the manual leads somewhere, and so does every page, section and file that the code or a page names. */
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { dirname, join, normalize, relative } from "node:path";
import { expect } from "chai";
import { anchor } from "../../tools/manual/anchor.js";

/** A copy of the source may have no .git. */
function filesIn(folder: string): string[] {
  return readdirSync(folder, { withFileTypes: true }).flatMap((entry) => {
    const path = join(folder, entry.name);
    if (entry.isDirectory()) return sourceFolder.test(path) ? filesIn(path) : [];
    return entry.isFile() && !path.endsWith(".log") ? [path] : [];
  });
}

/** The folders below compose/ are deployments. */
const sourceFolder =
  /^(compose$|(\.ci|\.github|bin|docs|examples|nats|packaging|src|test|tools)(\/|$))/;
const files = filesIn(".");
const pages = files.filter((file) => file.endsWith(".md"));

/** Without code blocks, where "#" begins a comment and brackets are a shell's. */
const prose = (page: string): string =>
  readFileSync(page, "utf8").replaceAll(/^ *```[^]*?^ *```$/gm, "");
const titles = (page: string): string[] =>
  [...prose(page).matchAll(/^#+ (.+)$/gm)].map(([, title = ""]) => title);

describe("the manual", () => {
  it("has no link that leads nowhere", () => {
    const dead: string[] = [];
    for (const page of pages) {
      for (const [, target = ""] of prose(page).matchAll(/\]\(([^)\s]+)\)/g)) {
        if (/^https?:/.test(target)) continue;
        const [path = "", section] = target.split("#");
        const file = path === "" ? page : normalize(join(dirname(page), path));
        const isThere = section === undefined || titles(file).map(anchor).includes(section);
        if (!existsSync(file) || !isThere) dead.push(`${page}: ${target}`);
      }
    }
    expect(dead).to.deep.equal([]);
  });

  it("has the pages and sections that programs name", () => {
    const dead: string[] = [];
    let sections = 0;
    for (const file of files.filter((one) =>
      /^(src|bin|packaging|compose|test|tools|Makefile)/.test(one),
    )) {
      const text = readFileSync(file, "utf8");
      // A text may go on in the next line of a string.
      for (const [, page = "", title] of text.matchAll(/\b(docs\/[\w/-]+\.md)(?:, “([^”]+)”)?/g)) {
        if (title !== undefined) sections += 1;
        const isThere = existsSync(page) && (title === undefined || titles(page).includes(title));
        if (!isThere) dead.push(`${file}: ${page} ${title ?? ""}`);
      }
    }
    expect(dead).to.deep.equal([]);
    expect(sections).to.be.above(8);
  });

  it("names source files that exist", () => {
    const dead: string[] = [];
    for (const page of [
      "docs/reference/architecture.md",
      "CONTRIBUTING.md",
      "test/README.md",
      "tools/README.md",
    ]) {
      for (const [, path = ""] of prose(page).matchAll(/`((?:[\w-]+\/)+[\w.-]*)`/g)) {
        const places = [path, `src/${path}`, `test/${path}`, `test/pkcs11-bridge/${path}`];
        if (!places.some(existsSync)) dead.push(`${page}: ${path}`);
      }
    }
    expect(dead).to.deep.equal([]);
  });

  it("lists every page in its index", () => {
    const readme = readFileSync("docs/README.md", "utf8");
    const missing = files.filter(
      (file) => /^docs\/.+\/.+\.md$/.test(file) && !readme.includes(`(${relative("docs", file)})`),
    );
    expect(missing).to.deep.equal([]);
  });
});
