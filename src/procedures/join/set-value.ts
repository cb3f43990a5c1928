/** @module Changes one setting of a host's file. */
import { writeFileDurably } from "../../identity/secret-file.js";
import { parseToml, readText } from "../../identity/settings-file.js";

/** Edits one line, so that the administrator's comments stay. */
export async function setValue(
  path: string,
  name: string,
  value: string | number | boolean | undefined,
): Promise<void> {
  // A line after a table's heading would belong to that table.
  const [top = "", ...tables] = (await readText(path)).split(/^(?=[ \t]*\[)/m);
  const rest = top.replace(new RegExp(`^[ \\t]*${name}[ \\t]*=.*\\r?\\n?`, "m"), "");
  const line = value === undefined ? "" : `${name} = ${JSON.stringify(value)}\n`;
  const text = `${rest.trimEnd()}\n${line}${tables.join("")}`;
  parseToml(text);
  await writeFileDurably(path, text, 0o644);
}
