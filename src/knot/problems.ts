/** @module The problems of a signer. Other machines get only these texts, because an error may quote a secret. */
import { reasonOf } from "../base/errors.js";

export const pairCauses = {
  failed: "a step has failed on this signer",
  setup: "this signer has a fault in Knot's setup (docs/guides/setup.md)",
  unread: "this signer cannot read the other signer's lists of keys",
  unsent: "this signer cannot store and send the lists of keys",
  unconfigured: "this signer cannot change Knot's running configuration",
  catalog: "this signer cannot follow a catalog, and keeps its last members",
  refused: "this signer cannot take over by itself",
  "peer-silent": "the other signer does not answer",
  "active-silent":
    "the other signer does not answer. If it is down, no updates are published until this signer takes over, as with thsm knot takeover",
  "no-news": "this signer was the last active one, and has no news from the other signer",
  "state-lost":
    "no signer publishes updates, because this signer's state.json was lost or damaged: run thsm knot takeover on this signer",
  "not-loaded": "Knot has not loaded the zone: see Knot's log",
  "not-returned":
    "Knot has not loaded this returning zone: see Knot's log, and if its keys were destroyed, docs/guides/setup.md, “Use a catalog”",
  "former-data": "the source has not sent this returning zone's data yet",
  "foreign-ds":
    "the parent has a DS record for keys that this signer lacks: have it removed, or import those keys",
  "ds-unknown": "the zone gets no keys until its parent answers the query for its DS record",
  "no-answer": "no secondary answers this signer's queries over TCP",
  misfit: "this signer's keys do not fit the published zone",
  restored: "this signer was restored to an earlier state",
  outdated:
    "this signer has older data or keys than the secondaries: run thsm knot takeover on this signer",
  loading: "Knot is loading newer keys",
  "keys-lost": "Knot's database has lost the zone's keys",
  foreign: "a secondary serves a zone that none of this signer's keys has signed",
  unaccepted: "no secondary has accepted this signer's zone yet",
  unserved: "no secondary serves the zone",
  unconfirmed: "the standby has not confirmed the current keys",
  "source-silent": "the source does not answer, so the zone gets no updates",
  "source-stuck": "Knot does not follow the source's serial: see Knot's log",
  "secondary-silent": "a secondary does not answer",
  "secondary-stuck": "a secondary does not follow this signer's serial: see its log",
} as const;

export type PairCause = keyof typeof pairCauses;

export interface Problem {
  readonly cause: PairCause;
  /** Only for this host. */
  readonly text: string;
  readonly zone?: string;
}

export function problemOf(cause: PairCause, text: string = pairCauses[cause]): Problem {
  return { cause, text };
}

export function failureOf(error: unknown, cause: PairCause = "failed"): Problem {
  return { cause, text: `${pairCauses[cause]}: ${reasonOf(error)}` };
}
