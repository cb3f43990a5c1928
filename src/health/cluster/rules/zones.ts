/** @module The rules on zones, and on the keys that their signers need. */
import { groupKeys, listText } from "../../../base/util/key-groups.js";
import { zoneKeyName } from "../../key-names.js";
import { isCurrent } from "../machines.js";
import type { View } from "../view.js";
import { findLostKeys, isBlind, listZones } from "../zones.js";
import { listActive, listAnswering, note, type Findings, type Rule } from "./rule.js";

export const zoneRules: readonly Rule[] = [checkZones, checkZoneKeys, noteRollovers, checkWatch];

const mostZones = 10;
const codes = {
  failing: "zone-failing",
  expiring: "zone-expiring",
  unknown: "zone-unchecked",
  impaired: "zone-impaired",
  valid: "zone-risk",
  removed: "zone-removed",
} as const;

/** One finding for each name server and cause, but only one for all removed zones. */
function* checkZones(view: View): Findings {
  for (const [, group] of groupKeys(listZones(view), ({ cause, machine }) =>
    cause === "removed" ? cause : cause && `${machine} ${cause}`,
  )) {
    const [{ machine, cause = "", state, text: words }] = group;
    const zones = [...new Set(group.map(({ zone }) => zone))];
    const machines = listText([...new Set(group.map((one) => one.machine))]);
    const faulty = group
      .flatMap(({ servers = [] }) => servers)
      .filter((one) => !["valid", "no-ds", "cleared"].includes(one.state))
      .map((one) => `${one.kind} ${one.address}: ${one.state}`);
    const servers = faulty.length > 0 ? ` (${listText([...new Set(faulty)], 4)})` : "";
    const text = `on ${machines}, ${zones.length === 1 ? "the zone" : "each of the zones"} ${listText(zones, mostZones)} ${words}${servers}`;
    if (state === "pending") yield note(text);
    else
      yield {
        code: cause === "foreign" ? "zone-foreign" : codes[state],
        machine,
        cause,
        zones,
        text,
      };
  }
}

function* checkZoneKeys(view: View): Findings {
  for (const [, group] of groupKeys(
    findLostKeys(view),
    ({ machine, cause }) => `${machine} ${cause}`,
  )) {
    const [{ machine, cause }] = group;
    const about = { code: "knot-fault", machine, cause } as const;
    for (const { zone, token, key, keyId } of group.slice(0, mostZones)) {
      const words = {
        "other-clients": `signs only for other clients: run thsm key redeal ${keyId} with --client for every name server`,
        "foreign-key": `is not on the token ${token}. The zone cannot be signed while that key is active. If the token had it, see the other warnings first: NATS may have lost THSM_KEY. To change the keystore, see docs/guides/move.md`,
        "zone-key": `was destroyed: run thsm key keep ${keyId} there, and restart the signer. After the deletion delay, restore the key (docs/keys/backup.md), or roll it over`,
      }[cause];
      const text = `the signer on ${machine} needs the key ${zoneKeyName(zone, key)} (${key.id}), which ${words}`;
      yield { ...about, zones: [zone], ...(keyId && { keys: [keyId] }), text };
    }
    const zones = group.slice(mostZones).map(({ zone }) => zone);
    const text = `the signer on ${machine} needs ${zones.length} more keys that it cannot use`;
    if (zones.length > 0) yield { ...about, keys: [], zones, text };
  }
}

/** A standby's rollovers are always paused. */
function* noteRollovers(view: View): Findings {
  const active = listZones(view).filter(({ role }) => role === "active");
  const halted = groupKeys(active, ({ machine, rollovers = "automatic" }) =>
    rollovers === "automatic"
      ? undefined
      : `the active signer ${machine} has ${rollovers} rollovers`,
  );
  for (const [start, same] of halted) {
    const zones = same.map(({ zone }) => zone);
    yield note(`${start}, so it starts none for ${listText(zones, mostZones)}`);
  }
  // Any client could report a DS record, and an operator who submits a false one gives the zone away.
  for (const [machine, same] of groupKeys(active, (one) =>
    one.awaitsDs ? one.machine : undefined,
  )) {
    const zones = listText(
      same.map(({ zone }) => zone),
      mostZones,
    );
    yield note(
      `the KSK rollover of ${zones} waits for the parent's new DS record, which thsm knot status prints on ${machine}`,
    );
  }
}

function* checkWatch(view: View): Findings {
  const text =
    "no agent answers, so the name servers' checks of their zones are unknown: run thsm doctor on the NATS servers";
  if (isBlind(view)) yield { code: "zone-check-fails", text, runOn: listAnswering(view) };
  for (const report of view.reports) {
    if (
      report.zoneCount === 0 &&
      !report.mayBeOffline &&
      isCurrent(report, view) &&
      listActive(view).length > 0
    )
      yield note(
        `client ${report.name} watches no zone: list its zones in zones.toml (docs/operate/zones.md)`,
      );
  }
}
