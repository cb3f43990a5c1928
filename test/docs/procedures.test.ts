/** @module Keeps "Untested procedures" in docs/reference/platforms.md in step with the pages and test/system/procedures. */
import { readdirSync, readFileSync } from "node:fs";
import { expect } from "chai";
import { Section, sectionsIn } from "../support/manual.js";

/** The pages with numbered steps, and their sections whose `thsm` commands change no key, signer or member, or are only mentioned. */
const pages: Readonly<Record<string, readonly string[]>> = {
  "install/install": ["Check the result"],
  "install/upgrade": [],
  "keys/backup": [],
  "keys/keys": [],
  "operate/credentials": ["Warnings"],
  "operate/members": ["Reboot or patch a machine"],
  "operate/sealing": [],
  "operate/servers": [],
  "operate/storage": ["When a stream is full", "Size the key stream", "Delete old journal files"],
  "repair/incidents": ["A KSK has signed something unknown", "List the unexplained signatures"],
  "repair/recovery": ["If the command refuses"],
  "repair/troubleshooting": [
    "First steps",
    "A NATS server does not sync",
    "A node refuses to sign",
    "A full stream",
    "A full disk",
  ],
};

const sectionsOf = (page: string): Map<string, string> =>
  sectionsIn(readFileSync(`docs/${page}.md`, "utf8"));

const folder = "test/system/procedures";
const sources = readdirSync(folder).map((file) => readFileSync(`${folder}/${file}`, "utf8"));

const sectionsNamedIn = (source: string): [page: string, title: string][] =>
  [...source.matchAll(/\.section\(\s*"(.+?)",\s*"(.+?)"/g)].map(([, page, title]) => [
    page!,
    title!,
  ]);

function followed(): string[] {
  return sources.flatMap(sectionsNamedIn).map((names) => names.join(": "));
}

/** A link with the section's title lists all of that section. Any other text describes a variant. */
function listed(): string[] {
  const list = sectionsOf("reference/platforms").get("Untested procedures") ?? "";
  return [...list.matchAll(/\[([^\]]+)\]\(\.\.\/([\w/-]+)\.md#/g)].map(
    ([, text, page]) => `${page}: ${text}`,
  );
}

describe("the list of untested procedures", () => {
  it("has every section with a thsm command that no test follows", () => {
    const known = new Set([...followed(), ...listed()]);
    const missing = Object.entries(pages).flatMap(([page, exempt]) =>
      [...sectionsOf(page)]
        .filter(
          ([title, text]) => !exempt.includes(title) && new Section(title, text).omitted.length > 0,
        )
        .map(([title]) => `${page}: ${title}`)
        .filter((name) => !known.has(name)),
    );
    expect(missing).to.deep.equal([]);
  });

  it("has no section that a test follows", () => {
    expect(listed()).to.have.length.above(20);
    expect(followed().filter((name) => listed().includes(name))).to.deep.equal([]);
  });

  it("relies only on sections that exist", () => {
    const exempt = Object.entries(pages).flatMap(([page, titles]) =>
      titles.map((title) => `${page}: ${title}`),
    );
    const missing = [...followed(), ...exempt].filter((name) => {
      const [page = "", title = ""] = name.split(": ");
      return !sectionsOf(page).has(title);
    });
    expect(missing).to.deep.equal([]);
  });
});

// The procedures run only in `test:all`, long after an edit of a page.
describe("the tested procedures", () => {
  it("name only commands that their sections have", () => {
    const call = /\.(?:command\(\s*("[^"]+")|skip\(([^)]+)\))/g;
    const found = sources
      .flatMap((source) => source.split(/^ {2}step\(|^(?:export )?(?:async )?function /m))
      .flatMap((part) => {
        const sections = sectionsNamedIn(part).map(
          ([page, title]) => new Section(title, sectionsOf(page).get(title) ?? ""),
        );
        return [...part.matchAll(call)]
          .flatMap(([, one, several]) => (one ?? several!).match(/(?<=")[^",][^"]*(?=")/g) ?? [])
          .map((start) => ({ start, isThere: sections.some((section) => section.has(start)) }));
      });
    expect(found).to.have.length.above(100);
    expect(found.filter(({ isThere }) => !isThere)).to.deep.equal([]);
  });
});
