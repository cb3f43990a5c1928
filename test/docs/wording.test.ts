/** @module Keeps words that the style guide in CONTRIBUTING.md has retired out of the manual. docs/reference/cli.md brings in all help texts. */
import { readdirSync, readFileSync } from "node:fs";
import { expect } from "chai";

/** Each pattern, and what to write instead. */
const retired: Readonly<Record<string, string>> = {
  whoever: "anyone who, or name the actor",
  "he|his|him|himself": "you, they, or the role",
  "anew|once more": "again, or redeal",
  "mend(?:s|ed)?": "fix",
  "wish(?:es|ed)?": "request",
  "liars?": "misbehaving node",
  "thefts?": "compromise",
  "thie(?:f|ves)": "attacker",
  "quarrel\\w*": "complaint",
  guilty: "proven to have misbehaved",
  "vouch\\w*": "approve, or attest",
  "of before": "previous",
  "roll call": "status probe",
  "record sets?": "RRset",
  "for ever": "permanently",
  "let(?:s|ting)? go": "schedule deletion",
  "under way": "in progress",
};

/** Released names must stay, so code spans and quoted identifiers are exempt. Code blocks are not, because they hold the help. */
function objections(line: string): string[] {
  const prose = line.replaceAll(/`[^`]*`|"[\w.-]+"/g, "");
  return Object.entries(retired).flatMap(([pattern, advice]) =>
    [...prose.matchAll(new RegExp(`\\b(?:${pattern})\\b`, "gi"))].map(
      ([word]) => `"${word}": write ${advice}`,
    ),
  );
}

describe("the wording of the manual", () => {
  it("is checked outside code spans, and by whole words", () => {
    expect(objections("Whoever has the key deals it anew.")).to.have.length(2);
    expect(
      objections('The event `redeal-wished` and the step "vouched" amend this.'),
    ).to.deep.equal([]);
  });

  it("has no word that the style guide forbids", () => {
    const docs = readdirSync("docs", { recursive: true, encoding: "utf8" });
    const pages = [...readdirSync("."), ...docs.map((file) => `docs/${file}`)].filter((file) =>
      file.endsWith(".md"),
    );
    expect(pages).to.include.members(["README.md", "docs/reference/cli.md", "docs/guides/knot.md"]);
    const found = pages.flatMap((page) =>
      readFileSync(page, "utf8")
        .split("\n")
        .flatMap((line, index) => objections(line).map((text) => `${page}:${index + 1}: ${text}`)),
    );
    expect(found).to.deep.equal([]);
  });
});
