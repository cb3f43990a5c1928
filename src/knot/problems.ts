/** @module The problems of one of two signers. Other machines get only these texts, because an error may quote a secret. */
import { reasonOf } from "../errors.js";

export const pairCauses = {
  failed: "a step has failed on this signer",
  setup: "this signer has a fault in Knot's setup (docs/guides/setup.md)",
  unread: "this signer cannot read the other signer's lists of keys",
  unsent: "this signer cannot store and send the lists of keys",
  unconfigured: "this signer cannot change Knot's running configuration",
  "peer-silent": "the other signer does not answer",
  "active-silent":
    "the other signer does not answer. If it is down, no updates are published until you run thsm knot takeover on this signer",
  "no-news": "this signer was the last active one, and has no news from the other signer",
  "state-lost":
    "no signer publishes updates, because this signer's state.json was lost or damaged: run thsm knot takeover on this signer",
  "not-loaded": "Knot has not loaded the zone: see Knot's log",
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
