/** @module The command that the doctor prints for a zone's fault. It uses only programs that the name server has. */
import { keymgrZone, typeOf } from "../../../dns/names.js";
import type { ZoneCause } from "../../zone-causes.js";
import { shellQuote, type Fix } from "../fix-commands.js";
import type { Entry } from "./zone-entries.js";
import { plainZone } from "./zone-lines.js";

/** The signer's general remedy helps with these. The others need a change elsewhere. */
const ofSigning: readonly ZoneCause[] = [
  "no-answer",
  "servfail",
  "refused",
  "unsigned",
  "expired",
  "late",
  "signing-failed",
  "off-token",
];

export function fixOf(cause: ZoneCause, { watched, signer }: Entry): Fix {
  const { zone, suspect, failure } = watched;
  const name = shellQuote(keymgrZone(zone));
  const knotc = signer?.knotc;
  const found =
    suspect === undefined
      ? ""
      : `    # found by a query for ${[suspect.name, typeOf(suspect.type)].map(plainZone).join(" ")}`;
  if (knotc !== undefined) {
    if (cause === "stalled")
      return `${knotc} zone-status ${name}    # then zone-thaw, zone-commit, zone-abort or zone-keys-load`;
    if (cause === "load-failed")
      return `${knotc} -b zone-${failure?.outcome === "rejected" ? "reload" : "refresh"} ${name}    # Knot's log says why it fails`;
    if (cause === "bogus" && watched.isScheduled === true)
      return `${knotc} zone-sign ${name}${found}`;
  }
  return (
    (ofSigning.includes(cause) ? signer?.fix : undefined) ??
    `thsm status${found || "    # after the correction"}`
  );
}
