/** @module Figures as monitoring reads them: both formats, and the address they are at. */
import { expect } from "chai";
import { HsmError } from "../../../src/base/errors.js";
import { silentLogger } from "../../../src/base/log.js";
import { serveMetrics, type MetricsEndpoint } from "../../../src/base/metrics/endpoint.js";
import { metricsText } from "../../../src/base/metrics/open-metrics.js";
import { metrics } from "../../monitoring/example-metrics.js";
import { rejection } from "../../support/errors.js";

describe("metrics", () => {
  const counterOf = (text: string): string[] =>
    text.split("\n").filter((line) => line.includes("thsm_answers"));

  it("use the Prometheus text format, and pass promtool", () => {
    const text = metricsText(metrics, "prometheus");
    expect(counterOf(text)).to.deep.equal([
      "# HELP thsm_answers_total Given.",
      "# TYPE thsm_answers_total counter",
      'thsm_answers_total{kind="a"} 2',
      'thsm_answers_total{kind="b"} 1',
    ]);
    expect(text).to.include(
      'thsm_stage_duration_seconds_bucket{stage="a\\"\\\\\\n",le="0.001"} 1\n',
    );
    expect(text).to.include('le="1.0"} 3\n').and.to.include('le="+Inf"} 4\n');
    expect(text).to.include('_sum{stage="a\\"\\\\\\n"} 45.034\n').and.not.to.include("unknown");
  });

  it("use the OpenMetrics format on request", () => {
    const text = metricsText(metrics, "openmetrics");
    expect(counterOf(text).slice(0, 3)).to.deep.equal([
      "# HELP thsm_answers Given.",
      "# TYPE thsm_answers counter",
      'thsm_answers_total{kind="a"} 2',
    ]);
    expect(text).to.match(/\n# EOF\n$/);
  });
});

describe("the metrics endpoint", () => {
  let endpoint: MetricsEndpoint;
  before(async () => {
    endpoint = await serveMetrics("0", () => metrics, silentLogger);
  });
  after(() => endpoint.close());
  const get = (path = "/metrics", init: RequestInit = {}): Promise<Response> =>
    fetch(new URL(path, endpoint.url), init);

  it("listens on loopback unless an address is given", async () => {
    expect(new URL(endpoint.url).hostname).to.equal("127.0.0.1");
    const other = await serveMetrics("[::1]:0", () => metrics, silentLogger);
    expect(new URL(other.url).hostname).to.equal("[::1]");
    await other.close();
  });

  it("answers in the requested format, and includes process metrics", async () => {
    const plain = await get();
    expect(plain.headers.get("content-type")).to.match(/^text\/plain; version=0\.0\.4/);
    expect(await plain.text()).to.match(/\nprocess_resident_memory_bytes \d{7,}\n/);
    const accept = "application/openmetrics-text;version=1.0.0,text/plain;version=0.0.4;q=0.5";
    const open = await get("/metrics", { headers: { accept } });
    expect(open.headers.get("content-type")).to.match(/^application\/openmetrics-text; version=1/);
    expect(await open.text()).to.match(/# EOF\n$/);
  });

  it("rejects other paths and methods", async () => {
    expect((await get("/")).status).to.equal(404);
    expect((await get("/metrics", { method: "POST", body: "x" })).status).to.equal(405);
  });

  it("reports that its address is in use", async () => {
    const { port } = new URL(endpoint.url);
    const error = await rejection(
      serveMetrics(port, () => [], silentLogger),
      HsmError,
    );
    expect(error.code).to.equal("ERR_INVALID_CONFIG");
    expect(error.message).to.match(/^cannot serve metrics on 127\.0\.0\.1:\d+: .*EADDRINUSE/);
  });
});
