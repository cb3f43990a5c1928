/** @module Measures the same thing on several sides, such as the clusters of two builds. Each map has the sides' names as keys. */
import { setTimeout as sleep } from "node:timers/promises";
import type { BenchCluster } from "./bench-cluster.js";
import { note } from "./command-line.js";
import { costOf, type Cost } from "./key-calls.js";
import { costTable, memoryTable } from "./tables.js";

/** This checkout is the last. */
export type Clusters = ReadonlyMap<string, BenchCluster>;

export const ownName: string = "this checkout";

/** Members write their positions and results for a few seconds after the last call. */
const settleMs = 20_000;

/** Asks all sides at once. */
export async function ofEach<Side, T>(
  sides: ReadonlyMap<string, Side>,
  ask: (side: Side, name: string) => Promise<T>,
): Promise<Map<string, T>> {
  const answers = [...sides].map(async ([name, side]) => [name, await ask(side, name)] as const);
  return new Map(await Promise.all(answers));
}

/** Measures one side at a time. `round` counts from 1. */
export async function inTurns<Side, T>(
  sides: ReadonlyMap<string, Side>,
  rounds: number,
  measure: (side: Side, name: string, round: number) => Promise<T>,
  afterRound?: () => Promise<unknown>,
): Promise<Map<string, T[]>> {
  const all = [...sides].map(([name, side]) => ({ name, side, turns: [] as T[] }));
  for (let round = 1; round <= rounds; round++) {
    // The order changes, so that a steady drift favours neither side.
    for (const { name, side, turns } of round % 2 === 1 ? all : all.toReversed())
      turns.push(await measure(side, name, round));
    await afterRound?.();
  }
  return new Map(all.map(({ name, turns }) => [name, turns]));
}

/** All clusters idle at the same time. Returns the table. */
export async function measureIdle(clusters: Clusters, seconds: number): Promise<string> {
  note(`measuring ${seconds} idle seconds`);
  await sleep(settleMs);
  const idle = (): Promise<number> => sleep(1000 * seconds, (1000 * seconds) / 60);
  const costs = await ofEach(clusters, async (one): Promise<Cost[]> => [
    await costOf(one, {}, idle),
  ]);
  return costTable("CPU seconds of an idle minute", costs);
}

/** Returns the table. */
export async function measureMemory(clusters: Clusters): Promise<string> {
  return memoryTable(await ofEach(clusters, async (one) => (await one.usage()).peaks));
}
