/**
 * @module Reads security-claims.txt and renders test/security-tests.md from it. In that file, "# " starts a section, ";" a
 * comment, and any other unindented line is a claim. Each indented line cites "FILE: TEXT" for the claim above it.
 */
import { readFileSync } from "node:fs";

export interface Citation {
  readonly file: string;
  /** Part of a test's title, or an identifier in the source. */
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

const source = "test/docs/security-claims.txt";

const introduction = `# Security tests

This page lists, for developers and reviewers, the tests behind each claim of the [threat model](../docs/security/threat-model.md), and the
attacks that the tests carry out. Each claim cites the title of a test or, where no test exists, an identifier in the source.
A test checks that every citation exists, but not that it supports its claim.

The system tests use a real nats-server, real nodes and real clients. The gate runs at least one of the tests of each claim, and
\`npm run test:all\` runs all of them. Floods have 2,000 messages, or 200,000 with \`SLOW=1\`.

The page is generated. To change it, edit [security-claims.txt](../${source}) and run
\`npm run docs\`.`;

export function readSections(): Section[] {
  const sections: Section[] = [];
  for (const line of readFileSync(source, "utf8").split("\n")) {
    if (line === "" || line.startsWith(";")) continue;
    const claims = sections.at(-1)?.claims;
    const claim = claims?.at(-1);
    const [, file, text] = /^ {2}(\S+): (.+)$/.exec(line) ?? [];
    if (line.startsWith("# ")) sections.push({ title: line.slice(2), claims: [] });
    else if (claims !== undefined && !line.startsWith(" "))
      claims.push({ text: line, citations: [] });
    else if (claim !== undefined && file !== undefined && text !== undefined)
      claim.citations.push({ file, text });
    else throw new Error(`${source}: cannot parse "${line}"`);
  }
  return sections;
}

export function pageOf(sections: readonly Section[]): string {
  const bodies = sections.map(
    ({ title, claims }) => `## ${title}\n\n${claims.map(itemOf).join("\n")}`,
  );
  return `${[introduction, ...bodies].join("\n\n")}\n`;
}

function itemOf({ text, citations }: Claim): string {
  // A backtick inside a title would end the code span.
  const lines = citations.map((one) => `  - \`${one.file}\`: \`${one.text.replaceAll("`", "")}\``);
  return [`- ${text}`, ...lines].join("\n");
}
