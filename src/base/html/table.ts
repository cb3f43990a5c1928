/**
 * Accessible HTML tables, with a caption and scoped column and row headers.
 *
 * @module
 */
import { count } from "../util/format.js";
import { markup, untrusted, type Content, type Html } from "./markup.js";

/**
 * The first cell of each row is its header. Renders nothing if there are no rows.
 * A cell that is a string counts as untrusted text, and a number gets thousands separators.
 * A leading `#` in a title marks a numeric column, which is right-aligned.
 */
export function table(
  caption: string,
  titles: readonly string[],
  rows: readonly (readonly Content[])[],
): Html {
  const isNumber = (column: number): boolean => titles[column]?.startsWith("#") === true;
  const kind = (column: number): Content => (isNumber(column) ? markup` class="n"` : "");
  const name = (column: number): string => titles[column]?.replace("#", "") ?? "";
  // A narrow screen has no header row: the style sheet puts this label beside each cell.
  const label = (column: number): Content => markup` data-label="${name(column)}"`;
  if (rows.length === 0) return markup``;
  // Only a script could tell whether the table scrolls, and the report has none.
  return markup`<div class="scroll" tabindex="0" role="group" aria-label="${caption}"><table><caption>${caption}</caption>
<thead><tr>${titles.map((_, column) => markup`<th scope="col"${kind(column)}>${name(column)}</th>`)}</tr></thead>
<tbody>
${rows.map(([head, ...cells]) => {
  const rest = cells.map(
    (cell, column) => markup`<td${kind(column + 1)}${label(column + 1)}>${shown(cell)}</td>`,
  );
  return markup`<tr><th scope="row"${label(0)}>${shown(head)}</th>${rest}</tr>\n`;
})}</tbody></table></div>`;
}

function shown(cell: Content): Content {
  if (typeof cell === "number") return count(cell);
  return typeof cell === "string" && cell !== "" ? untrusted(cell) : cell;
}
