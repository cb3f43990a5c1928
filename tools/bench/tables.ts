/** @module Tables with a row for each build. With two builds, a third row has the ratio of the second to the first. */
import { processKinds } from "./bench-cluster.js";
import { tableOf } from "./command-line.js";
import { totalOf, type Cost } from "./key-calls.js";
import { middleOf } from "./measure.js";

/** A column's value in each round. */
export type Column<T> = (of: T) => readonly number[];

export const callKinds: readonly string[] = [...processKinds, "application"];

export const ratioLegend: string =
  "A ratio is the median of the rounds' ratios. Their range is in parentheses.";

/** Each build has a cost for each round. */
export function costTable(
  title: string,
  builds: ReadonlyMap<string, readonly Cost[]>,
  kinds: readonly string[] = processKinds,
): string {
  return buildTable(title, builds, { ...kindColumns(kinds), Total: (all) => all.map(totalOf) });
}

export function memoryTable(builds: ReadonlyMap<string, Cost>): string {
  const rounds = new Map([...builds].map(([build, peaks]) => [build, [peaks]]));
  return buildTable("Peak MiB of the largest process", rounds, kindColumns(processKinds));
}

function kindColumns(kinds: readonly string[]): Record<string, Column<readonly Cost[]>> {
  return Object.fromEntries(
    kinds.map((kind) => [kind, (all: readonly Cost[]) => all.map((one) => one[kind] ?? 0)]),
  );
}

export function buildTable<T>(
  title: string,
  builds: ReadonlyMap<string, T>,
  columns: Record<string, Column<T>>,
): string {
  return `${title}:\n\n${tableOf(["Build", ...Object.keys(columns)], rowsOf(builds, columns))}`;
}

export function rowsOf<T>(
  builds: ReadonlyMap<string, T>,
  columns: Record<string, Column<T>>,
): string[][] {
  const all = Object.values(columns);
  const rows = [...builds].map(([build, one]) => [build, ...all.map((of) => medianOf(of(one)))]);
  const [first, second] = builds.values();
  if (first === undefined || second === undefined) return rows;
  return [...rows, ["ratio", ...all.map((of) => rangeOf(ratios(of(first), of(second))))]];
}

export function ratios(before: readonly number[], after: readonly number[]): number[] {
  return after.map((one, i) => one / (before[i] ?? Number.NaN)).filter(Number.isFinite);
}

export function medianOf(values: readonly number[]): string {
  if (values.length === 0) return "-";
  const median = middleOf(values);
  return median >= 100 || median === 0 ? median.toFixed(0) : median.toPrecision(3);
}

function rangeOf(values: readonly number[]): string {
  if (values.length === 0) return "-";
  const [least, median, most] = [Math.min(...values), middleOf(values), Math.max(...values)];
  const range = least === most ? "" : ` (${least.toFixed(2)}–${most.toFixed(2)})`;
  return `${median.toFixed(2)}${range}`;
}
