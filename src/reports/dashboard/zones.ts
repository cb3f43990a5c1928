/** @module The dashboard's table of zones. */
import type { ClusterStatus, ZoneStatus } from "../../diagnosis/index.js";
import type { ZoneServer } from "../../diagnosis/zone-views.js";
import { counted, minute, span } from "../format.js";
import { markup, tag, untrusted, type Content, type Tone } from "../html/markup.js";
import { folded, keep, section } from "../html/parts.js";
import { table } from "../html/table.js";
import { reasonIn, zoneStates, zoneSummaries, type ZoneSummary } from "../status/zones.js";

export const zoneTones: Readonly<Record<ZoneStatus["state"], Tone>> = {
  failing: "bad",
  expiring: "bad",
  unknown: "warn",
  pending: "quiet",
  valid: "good",
};

const serverWords: Readonly<Record<ZoneServer["state"], readonly [mark: string, words: string]>> = {
  bogus: ["down", "does not validate"],
  "other-keys": ["down", "keys do not match"],
  lame: ["down", "does not lead here"],
  behind: ["down", "has another serial"],
  down: ["down", "no answer"],
  unchecked: ["", "not checked"],
  "no-ds": ["", "no DS record"],
  valid: ["up", ""],
};
const titles = ["Zone", "State", "Signers", "Secondaries", "Parent", "#RRSIGs expire"];
const ofOtherServers = /^(secondary-|ds-|unpublished|unresolved)/;
const mostShown = 10;

export function zonesSection({ zones = [] }: ClusterStatus, nowMs: number): Content {
  const rows = zoneSummaries(zones).map((one) => rowOf(one, nowMs));
  const rest = rows.splice(mostShown);
  const caption =
    "Each check validates the apex and a sample of other RRsets. Faulty zones come first.";
  const more =
    rest.length === 0
      ? ""
      : folded(
          "zones-more",
          counted(rest.length, "further zone"),
          table("The further zones.", titles, rest),
        );
  return section(
    "zones",
    "Zones",
    [table(caption, titles, rows), more],
    "No name server reports a zone.",
  );
}

function rowOf({ overall, checks, servers }: ZoneSummary, nowMs: number): Content[] {
  const { zone, state, cause, keys } = overall;
  // The list of signers shows a missing report.
  const text = cause === "no-report" ? undefined : overall.text;
  const [expires] = checks.flatMap((one) => one.expires ?? []).toSorted();
  const tone = state === "valid" && text !== undefined ? "warn" : zoneTones[state];
  return [
    markup`${untrusted(zone)} <small>${keys.map((key) => [keep(untrusted(key)), " "])}</small>`,
    markup`${tag(tone, zoneStates[state])} <small>${untrusted(reasonIn(text) ?? "")}</small>`,
    listOf(checks.map(signerOf)),
    listOf(servers.filter(({ kind }) => kind !== "parent").map(serverOf)),
    listOf(servers.filter(({ kind }) => kind === "parent").map(serverOf)),
    expires && expiryOf(expires, nowMs),
  ];
}

function signerOf({ machine, role, state, cause }: ZoneStatus): Content {
  if (cause === "no-report") return item("down", machine, role, "no report");
  if (state === "valid" || ofOtherServers.test(cause ?? "")) return item("up", machine, role);
  return item(zoneTones[state] === "bad" ? "down" : "", machine, role, zoneStates[state]);
}

function serverOf({ kind, address, state }: ZoneServer): Content {
  const [mark, words] = serverWords[state];
  return item(mark, address, kind === "provider" ? "other provider" : "", words);
}

function item(mark: string, name: string, ...words: (string | undefined)[]): Content {
  return markup`<li class="${mark}">${untrusted(name)} <small>${words.filter(Boolean).join(", ")}</small></li>`;
}

function listOf(items: readonly Content[]): Content {
  return items.length === 0
    ? markup`<small>not watched</small>`
    : markup`<ul class="roles">${items}</ul>`;
}

function expiryOf(time: string, nowMs: number): Content {
  const leftMs = Date.parse(time) - nowMs;
  return markup`<span title="${minute(time)}">${leftMs < 0 ? `${span(-leftMs)} ago` : `in ${span(leftMs)}`}</span>`;
}
