/**
 * @module Reads the claims of test/security-tests.md. Below each of its headings, a list item is a claim, and each item
 * nested in it cites a file and a text.
 */
import { readFileSync } from "node:fs";

export interface Citation {
  readonly file: string;
  /** Part of a test's title, or an identifier in the source. It omits backticks. */
  readonly text: string;
}

export interface Claim {
  readonly text: string;
  readonly citations: Citation[];
}

export interface Section {
  readonly title: string;
  readonly claims: Claim[];
}

const page = "test/security-tests.md";

export const withoutBackticks = (text: string): string => text.replaceAll("`", "");

export function readSections(): Section[] {
  const sections: Section[] = [];
  const text = readFileSync(page, "utf8");
  for (const line of text.slice(text.indexOf("\n## ")).split("\n")) {
    if (line === "") continue;
    const claims = sections.at(-1)?.claims;
    const claim = claims?.at(-1);
    const [, file, cited] = /^ {2}- `(\S+)`: `(.+)`$/.exec(line) ?? [];
    if (line.startsWith("## ")) sections.push({ title: line.slice(3), claims: [] });
    else if (claims !== undefined && line.startsWith("- "))
      claims.push({ text: line.slice(2), citations: [] });
    else if (claim !== undefined && file !== undefined && cited !== undefined)
      claim.citations.push({ file, text: cited });
    else throw new Error(`${page}: cannot parse "${line}"`);
  }
  return sections;
}
