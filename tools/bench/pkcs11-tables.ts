/** @module The tables of `npm run bench -- pkcs11`. With two builds, a third row has the ratio of the second to the first. */
import { processKinds } from "./bench-cluster.js";
import { tableOf } from "./command-line.js";
import { totalOf, type Cost } from "./key-calls.js";
import type { LoadResult } from "./sign-load.js";
import type { Syncs } from "./syncs.js";

export interface Turn extends LoadResult {
  readonly requests: number;
  /** Per signature. */
  readonly cost: Cost;
}

export interface Series {
  readonly build: string;
  readonly turns: readonly Turn[];
  /** Per signature. */
  readonly syncs: Syncs | undefined;
}

export interface Load {
  readonly key: string;
  readonly callers: number;
  readonly series: readonly Series[];
  readonly softHsm: readonly LoadResult[];
}

/** A column's value in each round. */
type Column<T> = (of: T) => readonly number[];

export function rateOf({ signatures, elapsedMs }: LoadResult): number {
  return (1000 * signatures) / elapsedMs;
}

export function loadTables(loads: readonly Load[]): string {
  const each =
    (of: (turn: Turn) => number): Column<Series> =>
    ({ turns }) =>
      turns.map(of);
  const speed = loadTable(loads, ({ softHsm }) => ({
    "Signatures/s": each(rateOf),
    "Median ms": each(({ medianMs }) => medianMs),
    "Inputs per request": each(({ signatures, requests }) => signatures / requests),
    "Syncs per signature": ({ syncs }) => (syncs ? [syncs.all] : []),
    "Of those, for consumers": ({ syncs }) => (syncs ? [syncs.consumers] : []),
    "SoftHSM2, signatures/s": () => softHsm.map(rateOf),
    "Ratio to SoftHSM2": ({ turns }) => ratios(softHsm.map(rateOf), turns.map(rateOf)),
  }));
  const kinds = [...processKinds, "application"];
  const costs = loadTable(loads, ({ softHsm }) => ({
    ...Object.fromEntries(kinds.map((kind) => [kind, each(({ cost }) => cost[kind] ?? 0)])),
    Total: each(({ cost }) => totalOf(cost)),
    SoftHSM2: () => softHsm.map(({ processorMs, signatures }) => processorMs / signatures),
  }));
  const legend = loads.some(({ series }) => series.length > 1)
    ? "\n\nA ratio is the median of the rounds' ratios. Their range is in parentheses."
    : "";
  return `Speed:\n\n${speed}\n\nCPU ms per signature:\n\n${costs}${legend}`;
}

export function idleTable(builds: ReadonlyMap<string, Cost>): string {
  return kindTable("CPU seconds of an idle minute", builds, { Total: (cost) => [totalOf(cost)] });
}

export function memoryTable(builds: ReadonlyMap<string, Cost>): string {
  return kindTable("Peak MiB of the largest process", builds, {});
}

function loadTable(
  loads: readonly Load[],
  columnsOf: (load: Load) => Record<string, Column<Series>>,
): string {
  const rows = loads.flatMap((load) => {
    const builds = new Map(load.series.map((one) => [one.build, one]));
    return rowsOf(builds, columnsOf(load)).map((row) => [load.key, load.callers, ...row]);
  });
  const head = loads[0] === undefined ? [] : Object.keys(columnsOf(loads[0]));
  return tableOf(["Key", "Callers", "Build", ...head], rows);
}

function kindTable(
  title: string,
  builds: ReadonlyMap<string, Cost>,
  more: Record<string, Column<Cost>>,
): string {
  const kinds = processKinds.map((kind): [string, Column<Cost>] => [kind, (of) => [of[kind] ?? 0]]);
  const columns = { ...Object.fromEntries(kinds), ...more };
  return `${title}:\n\n${tableOf(["Build", ...Object.keys(columns)], rowsOf(builds, columns))}`;
}

function rowsOf<T>(builds: ReadonlyMap<string, T>, columns: Record<string, Column<T>>): string[][] {
  const all = Object.values(columns);
  const rows = [...builds].map(([build, one]) => [build, ...all.map((of) => medianOf(of(one)))]);
  const [first, second] = builds.values();
  if (first === undefined || second === undefined) return rows;
  return [...rows, ["ratio", ...all.map((of) => rangeOf(ratios(of(first), of(second))))]];
}

function ratios(before: readonly number[], after: readonly number[]): number[] {
  return after.map((one, i) => one / (before[i] ?? Number.NaN)).filter(Number.isFinite);
}

/** Of an even number of values, the mean of the middle two, because the upper one would bias a short run. */
function middleOf(values: readonly number[]): number {
  const sorted = values.toSorted((a, b) => a - b);
  return ((sorted[(sorted.length - 1) >> 1] ?? 0) + (sorted[sorted.length >> 1] ?? 0)) / 2;
}

function medianOf(values: readonly number[]): string {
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
