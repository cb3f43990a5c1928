/** @module docs/reference/metrics.md has every metric. */
import { expect } from "chai";
import type { Metric } from "../../src/base/metrics/open-metrics.js";
import { nameOf, programs } from "../monitoring/metrics.js";
import { expectTables, tableOf } from "./tables.js";

const page = "docs/reference/metrics.md";

function rendered(metrics: readonly Metric[]): string {
  const rows = metrics.map((metric) => {
    const { samples, help, type } = metric;
    expect(help).to.match(/^[A-Z1][^"\\\n]+\.$/);
    const [first] = typeof samples === "object" ? samples : [];
    const labels = Object.keys(first?.labels ?? {});
    const shown = labels.length === 0 ? "" : `{${labels.join(", ")}}`;
    return [`\`${nameOf(metric)}${shown}\``, type, help.replace(/\.$/, "")];
  });
  return tableOf(["Metric", "Type", "Description"], rows);
}

describe(page, () => {
  it("documents the metrics of every program, a sentence each", async () => {
    const tables = Object.entries(programs).map(([program, metrics]) => [
      `metrics of ${program}`,
      rendered(metrics),
    ]);
    await expectTables(page, Object.fromEntries(tables) as Record<string, string>);
  });
});
