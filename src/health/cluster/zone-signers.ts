/** @module Compares what several name servers report of one zone. Pure. */
import { conflict, type CachedSet } from "../../dns/caches.js";
import type { ReportedZone } from "../../streams/channels/machine-report.js";
import { urgencyOf, worstOf, type ZoneCause } from "../zone-causes.js";
import type { ZoneView } from "../zone-views.js";
import { silentMs } from "./machines.js";
import type { View } from "./view.js";
import type { ZoneStatus } from "./zone-status.js";

/** A zone in the report of one name server. */
export interface Check extends ZoneView {
  readonly reported: ReportedZone;
  readonly machine: string;
  readonly checked: string;
  readonly cause: ZoneCause | undefined;
}

/** `all` includes `own`. `hiding` are the name servers whose reports may lack the zone. */
export function compareSigners(
  own: Check,
  all: readonly Check[],
  hiding: readonly string[],
  { cluster, silences }: View,
): ZoneCause | undefined {
  if (own.cause === "no-report" || own.role === "shadow") return undefined;
  // Without a common token, one signer cannot take over from another.
  const isPeer = (name: string): boolean =>
    cluster.tokensOf(name).some(({ clients }) => clients.includes(own.machine));
  // A rollover or a takeover can lie between two reports, so only views that held at the same time are compared.
  const others = all.filter(
    (one) =>
      one !== own &&
      one.cause !== "no-report" &&
      one.published.length > 0 &&
      one.sinceMs <= Date.parse(own.checked) &&
      own.sinceMs <= Date.parse(one.checked),
  );
  const active = all.filter(({ role, machine }) => role === "active" && isPeer(machine));
  // A dead signer leaves only its last report. One whose daemon is still heard has merely stopped reporting.
  const isOrphan =
    own.role === "standby" &&
    active.length > 0 &&
    active.every(
      ({ cause, machine }) =>
        cause === "no-report" && (silences.get(machine) ?? Infinity) > silentMs,
    );
  if (own.published.length === 0) return isOrphan ? "no-active" : undefined;
  // A signer whose report cannot show the zone may be its active one.
  const isAlone =
    own.role === "standby" &&
    others.length === all.length - 1 &&
    others.every(({ role }) => role !== "active") &&
    hiding.filter(isPeer).every((name) => all.some(({ machine }) => machine === name));
  const signers = others.filter(({ role }) => role !== "shadow");
  const differing = signers.filter((one) => conflict("", setsOf(own), setsOf(one)));
  return worstOf(
    differing.some((one) => !follows(own, one) && !follows(one, own)) && "keys-differ",
    (isOrphan || isAlone) && "no-active",
    differing.some((one) => follows(own, one)) && "standby-stale",
    own.rolls && signers.some(({ rolls }) => rolls) && "two-active",
  );
}

function follows(one: ZoneView, other: ZoneView): boolean {
  return one.role === "standby" || (one.role === undefined && !one.rolls && other.rolls === true);
}

function setsOf({ published, signers }: ZoneView): CachedSet[] {
  return [
    { type: "DNSKEY", members: published, untilMs: Infinity },
    { type: "RRSIG", members: signers, untilMs: Infinity },
  ];
}

/** The check that stands for a zone: the worst one. Only the active signer's check makes up for a missing one. */
export function overallOf(checks: readonly ZoneStatus[]): ZoneStatus | undefined {
  const isLed = checks.some(({ role, state }) => role === "active" && state !== "unknown");
  const isServed = checks.some(({ state }) => state === "valid");
  return checks
    .filter(({ state }) => !(state === "unknown" && isLed) && !(state === "pending" && isServed))
    .toSorted((a, b) => urgencyOf(a.cause) - urgencyOf(b.cause))[0];
}
