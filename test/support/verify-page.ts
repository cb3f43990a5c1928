/** @module The commands of docs/security/verify.md, as somebody would paste them. */
import { readFileSync } from "node:fs";

/** The helpers, then the blocks below a heading: all, or only some of them. */
export function commandsOf(heading: string, from: number = 0, to: number = Infinity): string {
  const sections = readFileSync("docs/security/verify.md", "utf8").split("\n## ");
  const blocks = (title: string): string[] => {
    const section = sections.find((one) => one.startsWith(`${title}\n`));
    if (section === undefined) throw new Error(`docs/security/verify.md has no section ${title}`);
    return [...section.matchAll(/^```sh\n([^]*?)^```$/gm)].map(([, block = ""]) => block);
  };
  return [
    "set -euo pipefail",
    ...blocks("Helper functions"),
    ...blocks(heading).slice(from, to),
  ].join("\n");
}
