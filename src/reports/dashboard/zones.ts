/** @module The dashboard's table of zones. */
import type { ClusterStatus, ZoneStatus } from "../../diagnosis/index.js";
import { minute, span } from "../format.js";
import { markup, tag, untrusted, type Content, type Tone } from "../html/markup.js";
import { table } from "../html/table.js";
import { zoneRows, zoneStates, type ZoneRow } from "../status/zones.js";

export const zoneTones: Readonly<Record<ZoneStatus["state"], Tone>> = {
  failing: "bad",
  expiring: "bad",
  unknown: "warn",
  pending: "quiet",
  valid: "good",
};

export function zonesSection({ zones = [] }: ClusterStatus, nowMs: number): Content {
  const rows = zoneRows(zones).map((row) => [
    nameOf(row),
    markup`${tag(zoneTones[row.state], zoneStates[row.state])} <small>${row.text && untrusted(row.text)}</small>`,
    untrusted(row.machines.join(", ")),
    row.keys.map(
      (key, index) => markup`${index > 0 ? ", " : ""}<span class="keep">${untrusted(key)}</span>`,
    ),
    row.expires && expiryOf(row.expires, nowMs),
  ]);
  const titles = ["Zone", "State", "Served by", "Keys", "#RRSIGs expire"];
  return markup`<section id="zones"><h2>Zones</h2>
${rows.length === 0 ? markup`<p class="quiet">No name server reports a zone.</p>` : table("What each name server answers. Faulty zones come first.", titles, rows)}</section>`;
}

function nameOf({ title, zones, state }: ZoneRow): Content {
  if (zones.length === 1) return untrusted(title);
  return markup`<details id="zones-${state}"><summary>${title}</summary><ul>${zones.map((zone) => markup`<li>${untrusted(zone)}</li>`)}</ul></details>`;
}

function expiryOf(time: string, nowMs: number): Content {
  const leftMs = Date.parse(time) - nowMs;
  return markup`<span title="${minute(time)}">${leftMs < 0 ? `${span(-leftMs)} ago` : `in ${span(leftMs)}`}</span>`;
}
