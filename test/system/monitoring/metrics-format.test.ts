/** @module Prometheus' own tool judges the text format that we write. */
import { expect } from "chai";
import { metricsText } from "../../../src/metrics/open-metrics.js";
import { metrics } from "../../monitoring/example-metrics.js";
import { run } from "../../support/run.js";

describe("the text format of metrics", () => {
  it("passes promtool's check", async () => {
    const input = metricsText(metrics, "prometheus");
    const { code, text } = await run("promtool", ["check", "metrics"], { input });
    expect(code, text).to.equal(0);
  });
});
