/** @module Renders a table of the status as a section of the dashboard. */
import { markup, tag, untrusted, type Content, type Html } from "../../../base/html/markup.js";
import { folded, items, section, signs } from "../../../base/html/parts.js";
import { table } from "../../../base/html/table.js";
import type { Cell, Item, Table } from "../status/table.js";

/** Without rows, the section has the text `otherwise`. */
export function tableSection(
  { id, heading, caption, titles, rows, further }: Table,
  otherwise?: string,
): Html {
  const shown = rows.map((cells) => cells.map(renderCell));
  const rest = further ? shown.splice(further.from) : [];
  const contents = [table(caption, titles, shown)];
  if (further && rest.length > 0)
    contents.push(folded(`${id}-more`, further.summary, table(further.summary, titles, rest)));
  return section(id, heading, contents, otherwise);
}

function renderCell(cell: Cell): Content {
  if (typeof cell !== "object") return cell;
  if (Array.isArray(cell)) return markup`<ul class="marks">${cell.map(renderMark)}</ul>`;
  const { text, tone, remark = "" } = cell;
  if ("names" in cell) {
    // During an outage, the affected zones must be visible at once. The script opens a list when its class changes.
    const open = tone === "bad" ? markup` class="failing" open` : "";
    return markup`<details id="${cell.id}"${open}><summary>${text}</summary>${items(cell.names.map(untrusted))}</details>`;
  }
  return markup`${tone ? tag(tone, text) : untrusted(text)} <small>${untrusted(remark)}</small>`;
}

function renderMark({ text, tone = "quiet", remark = "" }: Item): Html {
  return markup`<li><span class="keep"><b class="${tone}">${signs[tone]}</b> ${untrusted(text)}</span> <small>${untrusted(remark)}</small></li>`;
}
