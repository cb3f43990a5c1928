/**
 * @module Finds the zones that Knot has failed to sign, and decides when to try them again.
 *
 * Knot reports a failure only in its log, whose place and permissions vary. But `zone-status` shows that Knot has moved
 * the next signing without a new serial, or plans none. A retry that was not needed signs nothing.
 */
import type { ZoneStatus } from "./control.js";

/** In seconds, as all times here. With a longer pause, a page would outlast its repair by more than five minutes. */
const [firstPause, longestPause] = [10, 60];
/** Knot prints whole seconds from its own present. */
const tolerance = 5;
const units: Readonly<Record<string, number>> = {
  Y: 365 * 86_400,
  M: 30 * 86_400,
  D: 86_400,
  h: 3600,
  m: 60,
  s: 1,
};

interface Seen {
  readonly serial: string;
  /** Undefined if no signing is planned. */
  readonly planned: number | undefined;
  /** When Knot was first seen to sign since. */
  busySince?: number | undefined;
  failures: number;
  /** Undefined while no retry is owed. */
  retryAt: number | undefined;
}

export class Retries {
  #zones = new Map<string, Seen>();

  /** Returns the zones to sign now. `isSigned` tells whether Knot is configured to sign a zone. */
  async due(
    zones: ReadonlyMap<string, ZoneStatus>,
    now: number,
    isSigned: (zone: string) => Promise<boolean>,
  ): Promise<string[]> {
    const [due, next] = [[] as string[], new Map<string, Seen>()];
    if (zones.size === 0) return [];
    for (const [zone, status] of zones) {
      const [serial = "", plan = ""] = [status.get("serial"), status.get("re-sign")];
      const before = this.#zones.get(zone);
      if (!/^\d/.test(serial)) continue;
      if ([...status.values()].some((one) => /^(running|pending|frozen)/.test(one))) {
        const seen = before ?? { serial, planned: now, failures: 0, retryAt: undefined };
        if (before === undefined && !/^(running|pending)/.test(plan)) continue;
        if (plan.startsWith("running")) seen.busySince ??= now;
        next.set(zone, seen);
        continue;
      }
      const planned = plan.startsWith("+") ? now + parsePlan(plan) : undefined;
      const seen: Seen = { serial, planned, failures: 0, retryAt: undefined };
      next.set(zone, seen);
      if (before?.retryAt !== undefined) {
        // An update changes the serial, but renews no other signature.
        seen.failures = before.failures;
        if (now >= before.retryAt) due.push(zone);
        else seen.retryAt = before.retryAt;
        continue;
      }
      const failures = before?.failures ?? 0;
      const hasFailed =
        planned === undefined
          ? (before === undefined || before.planned !== undefined || failures > 0) &&
            (await isSigned(zone))
          : serial === before?.serial && Math.abs(planned - (before.planned ?? 0)) > tolerance;
      if (!hasFailed) continue;
      seen.failures = failures + 1;
      // A large zone that always fails at the end must not keep the cluster busy.
      const rest = Math.min(4 * (now - (before?.busySince ?? now)), 3600);
      seen.retryAt = now + Math.max(rest, Math.min(firstPause * 2 ** failures, longestPause));
    }
    this.#zones = next;
    return due;
  }
}

function parsePlan(plan: string): number {
  return [...plan.matchAll(/(\d+)(\D)/g)].reduce(
    (sum, [, count, unit = ""]) => sum + Number(count) * (units[unit] ?? 0),
    0,
  );
}
