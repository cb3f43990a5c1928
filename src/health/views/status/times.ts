/** @module The tables of deadlines and recent events. Pure. */
import type { ClusterStatus } from "../../index.js";
import { groupKeys, keyText } from "../../../base/util/key-groups.js";
import { minute } from "../../../base/util/format.js";
import { fromNow, tabulate, type Table } from "./table.js";

const deadlineNames = new Map([
  ["rrsig", "RRSIGs expire"],
  ["skr", "Next SKR is due"],
  ["keys", "RSA keys run out"],
  ["certificate", "Certificate expires"],
  ["ca", "CA expires"],
  ["archive", "Next archive is due"],
]);
const mostPerKind = 3;

export function deadlineTable({ deadlines = [], zones = [], time: now }: ClusterStatus): Table {
  // The tables of zones and streams have their own deadlines.
  const watched = new Set(zones.flatMap(({ zone }) => [zone, `${zone}.`]));
  const rows = groupKeys(deadlines, ({ kind, subject }) =>
    kind === "stream" || (kind === "rrsig" && watched.has(subject)) ? undefined : kind,
  ).flatMap(([, same]) => same.slice(0, mostPerKind));
  return {
    id: "deadlines",
    heading: "Deadlines",
    caption: `The ${mostPerKind} earliest of each kind.`,
    ...tabulate(rows, {
      What: ({ kind }) => deadlineNames.get(kind) ?? kind,
      Of: ({ subject }) => subject,
      "#When": ({ time }) => minute(time),
      "#Due": ({ time }) => ({
        text: fromNow(time, now) ?? "",
        tone: time < now ? "bad" : undefined,
      }),
    }),
  };
}

export function eventTable({ events = [] }: ClusterStatus): Table {
  return {
    id: "events",
    heading: "Restores, destructions and roster changes",
    caption: "The newest first. The audit report lists all.",
    ...tabulate(events, {
      "#Time": ({ time }) => minute(time),
      Event: ({ kind }) => kind,
      Key: ({ keyId, ...names }) => keyId && keyText({ keyId, ...names }),
      Details: ({ text }) => text,
    }),
  };
}
