/** @module The names by which Knot's configuration instructs the service. */
import type { KnotEntry } from "./settings.js";

/** Each is the `comment` of an entry. */
export const marks = {
  /** The template of a signer's zones. */
  signer: "thsm-signer",
  /** A policy whose keys the active signer rolls. */
  automatic: "thsm-automatic",
  /** The remote of the other signer, from which this one takes over by itself. */
  takeover: "thsm-takeover",
  /** A zone that lists the zones to sign (RFC 9432). */
  catalog: "thsm-catalog",
  /** The member's id in its catalog follows. */
  member: "thsm-member ",
} as const;

export function isMember(zone: KnotEntry | undefined): boolean {
  return zone?.get("comment")?.startsWith(marks.member) === true;
}

/** The group of remotes that may transfer the active signer's zones. */
export const secondariesGroup = "secondaries";

/** The service copies a policy under this name, for the zones whose keys must not roll. */
export function paused(policy: string): string {
  return `${policy}-thsm-manual`;
}

export function unpaused(policy: string): string {
  return policy.replace(/-thsm-manual$/, "");
}
