/** @module Tables for a terminal. */
import { oneLine } from "./one-line.js";

/**
 * One line for each row, with the cells aligned to the left. Cells are escaped first, because labels come from other
 * members. The last cell of a row does not widen its column, so a long remark can end a short row.
 */
export function alignColumns(rows: readonly (readonly string[])[]): string[] {
  const escaped = rows.map((cells) => cells.map(oneLine));
  const widths: number[] = [];
  for (const cells of escaped) {
    for (const [i, cell] of cells.slice(0, -1).entries()) {
      widths[i] = Math.max(widths[i] ?? 0, cell.length);
    }
  }
  return escaped.map((cells) =>
    cells
      .map((cell, i) => cell.padEnd(widths[i] ?? 0))
      .join("  ")
      .trimEnd(),
  );
}
