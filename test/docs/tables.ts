/** @module Tables of the manual that are made from the code: held against it, and written anew with THSM_UPDATE_EXAMPLES=1. */
import { readFileSync, writeFileSync } from "node:fs";
import { expect } from "chai";
import { format } from "oxfmt";

/** A table in Markdown. */
export function tableOf(titles: readonly string[], rows: readonly (readonly string[])[]): string {
  const all = [titles, titles.map(() => "-"), ...rows];
  return all.map((cells) => `| ${cells.join(" | ")} |`).join("\n");
}

/** `tables`: by what stands in the comment in front of each, `<!-- … -->`. */
export async function expectTables(
  page: string,
  tables: Readonly<Record<string, string>>,
): Promise<void> {
  let text = readFileSync(page, "utf8");
  for (const [name, table] of Object.entries(tables)) {
    const mark = `<!-- ${name} -->\n`;
    expect(text, name).to.include(mark);
    const [head = "", rest = ""] = text.split(mark);
    text = `${head}${mark}\n${table}\n\n${rest.replace(/^\n*(\|.*\n)*/, "")}`;
  }
  await expectPage(page, text);
}

/** Compares the page with the formatted text. With THSM_UPDATE_EXAMPLES=1, it writes the page instead. */
export async function expectPage(page: string, text: string): Promise<void> {
  const { code: wanted } = await format("page.md", text);
  if (process.env["THSM_UPDATE_EXAMPLES"] === "1") writeFileSync(page, wanted);
  else expect(readFileSync(page, "utf8")).to.equal(wanted);
}
