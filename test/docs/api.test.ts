/**
 * @module docs/reference/api.md lists every export of the package. The page's markers choose what is shown in full, and
 * THSM_UPDATE_EXAMPLES=1 rewrites the text between each marker and its `<!-- end -->`.
 */
import { readFileSync } from "node:fs";
import { relative } from "node:path";
import { fileURLToPath } from "node:url";
import { expect } from "chai";
import * as api from "../../src/index.js";
import { exportsOf, membersOf, type Declaration } from "./declarations.js";
import { expectPage } from "./tables.js";

const page = "docs/reference/api.md";
const sources = fileURLToPath(new URL("../../src/", import.meta.url));
const generated =
  /^(<!-- (declarations|summaries|signatures|other names):?(.*) -->)\n[^]*?^<!-- end -->$/gm;

/** The purposes of the names that the page does not show in full, by source file. The first match counts. */
const purposes: readonly (readonly [files: RegExp, purpose: string])[] = [
  [/^health\//, "Cluster status"],
  [/^keys\/evidence\//, "Evidence of misbehaviour"],
  [/^(streams\/checkpoint|audit\/checkpoints)\//, "Checkpoints and their proofs"],
  [/^audit\/checks\//, "Verifying the audit log"],
  [/^audit\/questions\//, "Querying the audit log"],
  [/^(audit|streams)\/(?!members)/, "Reading, exporting and recovering the audit log"],
  [/^(client|keys|scheme|identity)\//, "Keys and the client's calls"],
  [/^base\/errors/, "Errors"],
  [/^/, "Others"],
];

function codeBlock(code: string): string {
  return `\`\`\`ts\n${code}\n\`\`\``;
}

function prose(comment: string): string {
  return comment.replace(/^@throws HsmError/m, "\nThrows `HsmError`:").replaceAll(/^ +/gm, "");
}

function listItem({ code, comment }: Declaration): string {
  const text = comment === "" ? "" : ` — ${prose(comment).replaceAll("\n", "\n  ")}`;
  return `- \`${code}\`${text}`;
}

function documented(name: string, declaration: Declaration): string {
  const { comment, code } = declaration;
  expect(comment, `the doc comment of ${name}`).to.not.equal("");
  const head = [`### \`${name}\``, prose(comment)];
  if (!code.startsWith("interface")) return [...head, codeBlock(code)].join("\n\n");
  const [, bases] = / extends (.+) \{\n/.exec(code) ?? [];
  const inherited = bases === undefined ? [] : [`Extends \`${bases}\`.`];
  return [...head, ...inherited, membersOf(declaration).map(listItem).join("\n")].join("\n\n");
}

/** Cuts the comments of a declaration and its members to their first sentences. */
function summarised({ file, comment, code }: Declaration): Declaration {
  const short = code.replaceAll(/\/\*\*([^]*?)\*\//g, (_, text: string) => {
    return `/** ${firstSentence(text.replaceAll(/^ *\*/gm, ""))} */`;
  });
  return { file, comment: firstSentence(comment), code: short };
}

function firstSentence(text: string): string {
  return text.trim().replaceAll(/\s+/g, " ").replace(/\. .*/, ".");
}

function signature({ code }: Declaration): string {
  return code.replaceAll(/^ *(\/\*\*[^]*?\*\/|#private;)\n/gm, "");
}

function nameList(others: readonly (readonly [string, Declaration])[]): string {
  const names = new Map(purposes.map(([, purpose]): [string, string[]] => [purpose, []]));
  for (const [name, { file, code }] of others.toSorted(([a], [b]) => (a < b ? -1 : 1))) {
    const [, purpose = ""] = purposes.find(([files]) => files.test(relative(sources, file))) ?? [];
    names.get(purpose)?.push(`\`${name}${code.startsWith("function") ? "()" : ""}\``);
  }
  return [...names]
    .filter(([, all]) => all.length > 0)
    .map(([purpose, all]) => `- **${purpose}:** ${all.join(", ")}`)
    .join("\n");
}

function rendered(text: string, all: ReadonlyMap<string, Declaration>): string {
  const shown = new Set<string>();
  const show = (name: string): Declaration => {
    const declaration = all.get(name);
    if (declaration === undefined) throw new Error(`${page} names ${name}, which is not exported`);
    shown.add(name);
    return declaration;
  };
  const body = (kind: string, names: readonly string[]): string => {
    if (kind === "signatures") return codeBlock(names.map(show).map(signature).join("\n"));
    if (kind === "declarations") return names.map((one) => documented(one, show(one))).join("\n\n");
    if (kind === "summaries")
      return names.map((one) => documented(one, summarised(show(one)))).join("\n\n");
    return nameList([...all].filter(([name]) => !shown.has(name)));
  };
  return text.replaceAll(
    generated,
    (_, marker: string, kind: string, names: string) =>
      `${marker}\n\n${body(kind, names.trim().split(" "))}\n\n<!-- end -->`,
  );
}

describe(page, () => {
  it("documents every export of the package", async () => {
    const entries = ["index", "admin", "audit"];
    const all = new Map(entries.flatMap((entry) => [...exportsOf(`${sources}${entry}.d.ts`)]));
    expect([...all.keys()]).to.include.members(Object.keys(api));
    const before = readFileSync(page, "utf8");
    expect(before).to.include("<!-- other names -->");
    await expectPage(page, rendered(before, all));
  });
});
