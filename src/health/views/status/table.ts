/** @module A table of the status, as data. The terminal and the dashboard each render it. */
import { span } from "../../../base/util/format.js";
import type { Tone } from "../../../base/html/markup.js";

/** Its text and remark must tell the state without the colour. */
export interface Item {
  readonly text: string;
  readonly tone?: Tone | undefined;
  readonly remark?: string | undefined;
}

/** Stands for many names, which only the dashboard can unfold. */
interface Folded extends Item {
  readonly id: string;
  readonly names: readonly string[];
}

export type Cell = string | number | undefined | Item | Folded | Item[];

export interface Table {
  readonly id: string;
  readonly heading: string;
  readonly caption: string;
  /** A leading `#` marks a column of numbers. */
  readonly titles: readonly string[];
  readonly rows: readonly (readonly Cell[])[];
  /** The rows that would push the warnings out of sight, and a line that stands for them. */
  readonly further?: { readonly from: number; readonly summary: string };
}

/** `columns` has each title with its cell. A column without any value is left out, such as one that the member's role cannot see. */
export function tabulate<T>(
  subjects: readonly T[],
  columns: Readonly<Record<string, (subject: T) => Cell>>,
): Pick<Table, "titles" | "rows"> {
  const filled = Object.entries(columns).filter(([, cellOf]) =>
    subjects.some((one) => cellOf(one) !== undefined),
  );
  return {
    titles: filled.map(([title]) => title),
    rows: subjects.map((one) => filled.map(([, cellOf]) => cellOf(one))),
  };
}

/** "in 3 days", "9 min ago" */
export function fromNow(time: string | undefined, now: string): string | undefined {
  if (time === undefined) return undefined;
  const ms = Date.parse(time) - Date.parse(now);
  return ms > 0 ? `in ${span(ms)}` : `${span(-ms)} ago`;
}
