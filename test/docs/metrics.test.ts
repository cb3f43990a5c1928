/** @module docs/reference/metrics.md has every metric. */
import { expect } from "chai";
import type { Metric } from "../../src/base/metrics/open-metrics.js";
import { nameOf, programs } from "../monitoring/metrics.js";
import { expectTables, tableOf } from "./tables.js";

const page = "docs/reference/metrics.md";

/** The page states this rule instead of each metric's type. */
function typeByName(name: string): string {
  if (name.endsWith("_total")) return "counter";
  return name.endsWith("_duration_seconds") ? "histogram" : "gauge";
}

function rendered(metrics: readonly Metric[]): string {
  const rows = metrics.map((metric) => {
    const { samples, help, type } = metric;
    expect(help).to.match(/^[A-Z1][^"\\\n]+\.$/);
    expect(type, nameOf(metric)).to.equal(typeByName(nameOf(metric)));
    const [first] = typeof samples === "object" ? samples : [];
    const labels = Object.keys(first?.labels ?? {});
    const shown = labels.length === 0 ? "" : `{${labels.join(", ")}}`;
    return [`\`${nameOf(metric)}${shown}\``, help.replace(/\.$/, "")];
  });
  return tableOf(["Metric", "Description"], rows);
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
