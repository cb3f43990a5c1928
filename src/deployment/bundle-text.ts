/** @module Describes the parts of a bundle that an administrator must check. */
import { X509Certificate } from "node:crypto";
import { groupDigits } from "../identity/fingerprint.js";
import type { Roster } from "../identity/roster.js";
import {
  describeChange,
  describeRoster,
  describeSettings,
  rosterFingerprint,
  formatRow,
} from "../identity/roster-text.js";
import { serversIn, type Bundle } from "./bundle.js";
import { fingerprintOf } from "./public-part.js";
import { settingFlags, withDefaults } from "./server-settings.js";

/** Earlier rosters are shown too, because their members have rights at the start of THSM_KEY. */
export function historyLines(rosters: readonly Roster[]): string[] {
  return rosters.flatMap((one, index) => {
    const before = rosters[index - 1];
    if (before === undefined) return describeRoster(one);
    const heading = `${one.version}, fingerprint ${rosterFingerprint(one)}, changes this${one.change?.byHand ? " BY HAND" : ""}:`;
    return [formatRow("roster", heading)].concat(describeChange(before, one));
  });
}

/** What no roster covers. */
export function describeTerms(bundle: Bundle): string[] {
  return [
    ...serverLines(bundle),
    ...addressLines(bundle),
    streamsLine(bundle),
    ...describeSettings(bundle.file.settings),
    ...authorityLines("CA", bundle),
  ];
}

export function serverLines({ file }: Bundle): string[] {
  return serversIn(file).map((part) =>
    formatRow(
      "server",
      `${part.name}, fingerprint ${fingerprintOf(part)}, at ${part.hosts?.join(", ")}`,
    ),
  );
}

export function streamsLine({ file }: Bundle): string {
  return formatRow("streams", `a new server starts with ${settingFlags(withDefaults(file.nats))}`);
}

export function addressLines({ file: { metrics }, cluster }: Bundle): string[] {
  return [
    formatRow("NATS", cluster.servers.join(", ")),
    ...(metrics === undefined ? [] : [formatRow("metrics", metrics)]),
  ];
}

export function authorityLines(label: string, { file }: Bundle): string[] {
  return file.authorities.map((pem) =>
    formatRow(
      label,
      groupDigits(new X509Certificate(pem).fingerprint256.replaceAll(":", "").toLowerCase()),
    ),
  );
}
