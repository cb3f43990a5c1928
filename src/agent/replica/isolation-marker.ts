/** @module The text of `agent.isolated`, from which a restarted agent learns why its server has no JetStream. Pure. */
import { rotatedStreams } from "../../streams/layout/eviction.js";
import type { CountedCopy } from "./counter-watch.js";
import { countersIn, lineOf } from "./counters.js";
import type { ReplicaAssessment } from "./verdict.js";

interface Isolation extends Pick<ReplicaAssessment, "isolated" | "damage"> {
  readonly counted: readonly (readonly [stream: string, copy: CountedCopy])[];
}

/** The first two lines describe THSM_KEY. */
export function markerOf({ isolated, damage = "", counted }: Isolation): string {
  const lines = counted.flatMap(([stream, copy]) => [lineOf(stream, copy.counters), copy.damage]);
  return `${[isolated, damage, ...lines].join("\n")}\n`;
}

export function isolationIn(marker: string): Isolation {
  const [isolated, ofKeys, ...lines] = marker.split("\n");
  const counted = rotatedStreams.flatMap((stream): [string, CountedCopy][] => {
    const counters = countersIn(lines, stream);
    const damage = reasonIn(lines[lines.findIndex((line) => line.startsWith(`${stream} `)) + 1]);
    return counters === undefined ? [] : [[stream, { counters, damage, isUnfit: true }]];
  });
  return {
    isolated,
    damage: counted.length > 0 && !ofKeys ? undefined : reasonIn(ofKeys),
    counted,
  };
}

/** Within the limits of a heartbeat, even if the file is damaged too. */
function reasonIn(line: string = ""): string {
  return /^[ -~]{1,200}/.exec(line)?.[0] ?? "the cause is unknown";
}
