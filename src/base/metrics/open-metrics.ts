/**
 * @module Formats metrics as Prometheus text, which node_exporter's text files require, or as OpenMetrics 1.0.
 * The two differ in the naming of counters and in the end marker.
 */
import { bounds, type Histogram } from "./measures.js";

/** One value, or one per label set. Undefined values are omitted. */
export type Samples = number | undefined | readonly Sample[];

export interface Sample {
  /** Values must come from fixed sets, because each distinct one costs memory in the monitoring system. */
  readonly labels: Readonly<Record<string, string>>;
  readonly value: number | Histogram | undefined;
}

export interface Metric {
  /** For a counter, without `_total`. */
  readonly name: string;
  readonly type: "gauge" | "counter" | "histogram";
  /** One sentence, without quotes. */
  readonly help: string;
  readonly samples: Samples;
}

type Declare = (name: string, help: string, samples: Samples) => Metric;

function declare(type: Metric["type"]): Declare {
  return (name, help, samples) => ({ name, type, help, samples });
}

export const gauge: Declare = declare("gauge");
export const counter: Declare = declare("counter");
export const histogram: Declare = declare("histogram");

/** Nodes and daemons export the same series. `expiries` are in milliseconds since 1970. */
export function certificateMetric(expiries: Readonly<Record<string, number>>): Metric {
  return gauge(
    "thsm_certificate_end_timestamp_seconds",
    "Expiry time of a certificate for the NATS connection, in seconds since 1970.",
    labelled(
      "certificate",
      Object.entries(expiries).map(([what, ms]) => [what, ms / 1000]),
    ),
  );
}

/** One sample per name, with the name as the value of `label`. */
export function labelled(
  label: string,
  values: Iterable<readonly [name: unknown, value: Sample["value"]]>,
): Sample[] {
  return [...values].map(([name, value]) => ({ labels: { [label]: String(name) }, value }));
}

type MetricsFormat = "prometheus" | "openmetrics";

export const contentTypes: Readonly<Record<MetricsFormat, string>> = {
  prometheus: "text/plain; version=0.0.4; charset=utf-8",
  openmetrics: "application/openmetrics-text; version=1.0.0; charset=utf-8",
};

export function metricsText(metrics: readonly Metric[], format: MetricsFormat): string {
  const lines = metrics.flatMap((metric) => linesOf(metric, format));
  return [...lines, ...(format === "openmetrics" ? ["# EOF"] : []), ""].join("\n");
}

function linesOf({ name, type, help, samples }: Metric, format: MetricsFormat): string[] {
  const sampled = type === "counter" ? `${name}_total` : name;
  const family = format === "openmetrics" ? name : sampled;
  const all = typeof samples === "object" ? samples : [{ labels: {}, value: samples }];
  const lines = all.flatMap(({ labels, value }) => {
    if (value === undefined) return [];
    return typeof value === "number"
      ? [line(sampled, labels, value)]
      : linesOfHistogram(name, labels, value);
  });
  if (lines.length === 0) return [];
  return [`# HELP ${family} ${help}`, `# TYPE ${family} ${type}`, ...lines];
}

function linesOfHistogram(
  name: string,
  labels: Sample["labels"],
  { upTo, count, sum }: Histogram,
): string[] {
  return [
    ...upTo.map((below, index) => {
      const bound = bounds[index];
      return line(`${name}_bucket`, { ...labels, le: numberText(bound ?? Infinity, 1) }, below);
    }),
    line(`${name}_sum`, labels, sum),
    line(`${name}_count`, labels, count),
  ];
}

function line(name: string, labels: Sample["labels"], value: number): string {
  const pairs = Object.entries(labels).map(([label, text]) => `${label}="${escaped(text)}"`);
  return `${name}${pairs.length === 0 ? "" : `{${pairs.join(",")}}`} ${numberText(value)}`;
}

function numberText(value: number, digits = 0): string {
  if (value === Infinity) return "+Inf";
  if (value === -Infinity) return "-Inf";
  // Bounds are compared as text: "1.0" in both formats.
  return Number.isInteger(value) ? value.toFixed(digits) : String(value);
}

function escaped(text: string): string {
  return text.replaceAll("\\", "\\\\").replaceAll('"', '\\"').replaceAll("\n", "\\n");
}
