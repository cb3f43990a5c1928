/** @module One metric of each kind, with a label that needs escaping. */
import { Counts, Histogram } from "../../src/base/metrics/measures.js";
import { labelled, type Metric } from "../../src/base/metrics/open-metrics.js";

const histogram = new Histogram();
for (const ms of [1, 3, 30, 45_000]) histogram.observe(ms);
const counts = new Counts<"a" | "b">();
for (const name of ["a", "b", "a"] as const) counts.add(name);

export const metrics: Metric[] = [
  { name: "thsm_queue", type: "gauge", help: "Waits.", samples: 3 },
  { name: "thsm_answers", type: "counter", help: "Given.", samples: labelled("kind", counts.all) },
  {
    name: "thsm_stage_duration_seconds",
    type: "histogram",
    help: "Takes.",
    samples: [{ labels: { stage: 'a"\\\n' }, value: histogram }],
  },
  { name: "thsm_unknown", type: "gauge", help: "Is not known.", samples: undefined },
];
