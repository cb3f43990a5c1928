/** @module Changes single settings of a host's file. */
import { writeFileDurably } from "../../identity/secret-file.js";
import { parseToml, readText } from "../../identity/settings-file.js";

type Value = string | number | boolean | undefined;

export function setValue(path: string, name: string, value: Value): Promise<void> {
  return setValues(path, { [name]: value });
}

/** Edits only those lines, in one atomic write, so that the administrator's comments stay. */
export async function setValues(
  path: string,
  values: Readonly<Record<string, Value>>,
): Promise<void> {
  // A line after a table's heading would belong to that table.
  const [first = "", ...tables] = (await readText(path)).split(/^(?=[ \t]*\[)/m);
  let top = first;
  for (const [name, value] of Object.entries(values)) {
    const rest = top.replace(new RegExp(`^[ \\t]*${name}[ \\t]*=.*\\r?\\n?`, "m"), "");
    top = `${rest.trimEnd()}\n${value === undefined ? "" : `${name} = ${JSON.stringify(value)}\n`}`;
  }
  const text = top + tables.join("");
  parseToml(text);
  await writeFileDurably(path, text, 0o644);
}
