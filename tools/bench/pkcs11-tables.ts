/** @module The tables of `npm run bench -- pkcs11`. */
import { candidates, limitsOf, type ProcessTime } from "./bottleneck.js";
import { tableOf } from "./command-line.js";
import { totalOf } from "./key-calls.js";
import { middleOf } from "./measure.js";
import { rateOf, type LoadResult } from "./sign-load.js";
import type { Turn } from "./sign-turn.js";
import type { Syncs } from "./syncs.js";
import { callKinds, ratioLegend, ratios, rowsOf, type Column } from "./tables.js";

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

export function loadTables(loads: readonly Load[]): string {
  const speed = loadTable(loads, ({ softHsm }) => ({
    "Signatures/s": each(rateOf),
    "Median ms": each(({ medianMs }) => medianMs),
    "Inputs per request": each(({ signatures, requests }) => signatures / requests),
    "Syncs per signature": ({ syncs }) => (syncs ? [syncs.all] : []),
    "Of those, for consumers": ({ syncs }) => (syncs ? [syncs.consumers] : []),
    "SoftHSM2, signatures/s": () => softHsm.map(rateOf),
    "Ratio to SoftHSM2": ({ turns }) => ratios(softHsm.map(rateOf), turns.map(rateOf)),
  }));
  const costs = loadTable(loads, ({ softHsm }) => ({
    ...Object.fromEntries(callKinds.map((kind) => [kind, each(({ cost }) => cost[kind] ?? 0)])),
    Total: each(({ cost }) => totalOf(cost)),
    SoftHSM2: () => softHsm.map(({ processorMs, signatures }) => processorMs / signatures),
  }));
  const legend = loads.some(({ series }) => series.length > 1) ? `\n\n${ratioLegend}` : "";
  return `Speed:\n\n${speed}\n\nCPU ms per signature:\n\n${costs}${legend}`;
}

/** The measured times of single processes, and the rates that follow from them. */
export function separateMachinesTables(loads: readonly Load[], cores: number): string {
  const columns: Record<string, Column<Series>> = {};
  for (const [kind, { name, hasEventLoop }] of Object.entries(candidates)) {
    columns[name] = timeColumn(kind, "allMs");
    if (hasEventLoop) columns[`${name}, main thread`] = timeColumn(kind, "mainMs");
  }
  const rows = loads.flatMap(({ key, callers, series }) =>
    series.map((one) => {
      const timeOf = (kind: string): ProcessTime => ({
        allMs: middleOf(timeColumn(kind, "allMs")(one)),
        mainMs: middleOf(timeColumn(kind, "mainMs")(one)),
      });
      const lowest = limitsOf(timeOf, cores).slice(0, 2);
      const cells = lowest.flatMap(({ name, rate }) => [name, Number(rate.toPrecision(2))]);
      return [key, callers, one.build, ...cells];
    }),
  );
  const head = [
    "Key",
    "Callers",
    "Build",
    "First limit",
    "Signatures/s",
    "Next limit",
    "Signatures/s",
  ];
  return [
    "CPU ms per signature of single processes:",
    loadTable(loads, () => columns),
    `Calculated, not measured: the limits if each process had its own machine with ${cores} such cores:`,
    tableOf(head, rows),
    "The calculation assumes the same batches, and enough callers to hide the latency of networks and disks.",
  ].join("\n\n");
}

function timeColumn(kind: string, field: keyof ProcessTime): Column<Series> {
  return each(({ busiest }) => busiest[kind]?.[field] ?? 0);
}

function each(of: (turn: Turn) => number): Column<Series> {
  return ({ turns }) => turns.map(of);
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
