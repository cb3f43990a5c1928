/** @module Compares what several name servers report of one zone. Pure. */
import { conflict, type CachedSet } from "../../dns/caches.js";
import { groupKeys } from "../../util/key-groups.js";
import { urgencyOf, wordsOf, worstOf, type ZoneCause } from "../zone-causes.js";
import type { ZoneView } from "../zone-views.js";
import type { ZoneStatus } from "./zone-status.js";

/** Whether two clients share a token, without which one cannot take over from the other. */
export type Peers = (one: string, other: string) => boolean;

interface Check {
  readonly timeMs: number;
  /** Absent if the report is overdue, or has no room for it. */
  readonly view: ZoneView | undefined;
}

/** `all` includes `own`. */
export function compareSigners(own: Check, all: readonly Check[]): ZoneCause | undefined {
  const { view: mine } = own;
  if (mine === undefined || mine.role === "shadow" || mine.published.length === 0) return undefined;
  // A rollover or a takeover can lie between two reports, so only views that held at the same time are compared.
  const others = all.flatMap(({ view, timeMs }) =>
    view &&
    view !== mine &&
    view.published.length > 0 &&
    view.sinceMs <= own.timeMs &&
    mine.sinceMs <= timeMs
      ? view
      : [],
  );
  const peers = others.filter(({ role }) => role !== "shadow");
  const differing = peers.filter((one) => conflict("", setsOf(mine), setsOf(one)));
  const isAlone = others.length === all.length - 1 && peers.every(({ role }) => role !== "active");
  return worstOf(
    differing.some((one) => !follows(mine, one) && !follows(one, mine)) && "keys-differ",
    mine.role === "standby" && isAlone && "no-active",
    differing.some((one) => follows(mine, one)) && "standby-stale",
    mine.rolls && peers.some(({ rolls }) => rolls) && "two-active",
  );
}

/**
 * An active signer that has died leaves only its last report. One whose daemon is still heard has merely stopped reporting.
 */
export function withDeadSigners(
  zones: readonly ZoneStatus[],
  isHeard: (machine: string) => boolean,
  arePeers: Peers = () => true,
): ZoneStatus[] {
  const active = new Map(
    groupKeys(zones, ({ zone, role }) => (role === "active" ? zone : undefined)),
  );
  const isOrphan = ({ zone, machine }: ZoneStatus): boolean => {
    const peers = (active.get(zone) ?? []).filter((one) => arePeers(one.machine, machine));
    return (
      peers.length > 0 && peers.every((one) => one.cause === "no-report" && !isHeard(one.machine))
    );
  };
  const cause = "no-active";
  return zones
    .map((one) => {
      const isReady =
        one.role === "standby" &&
        one.cause !== "no-report" &&
        urgencyOf(cause) < urgencyOf(one.cause);
      return isReady && isOrphan(one)
        ? Object.assign({}, one, { state: "expiring", cause, text: wordsOf(cause) } as const)
        : one;
    })
    .toSorted((a, b) => urgencyOf(a.cause) - urgencyOf(b.cause));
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
