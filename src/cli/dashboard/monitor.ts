/** @module Keeps the newest status for the dashboard's server, so that no request waits for a check. */
import { setTimeout as delay } from "node:timers/promises";
import type { KskReport } from "../../audit/index.js";
import { metricsText } from "../../base/metrics/open-metrics.js";
import { addSample, renderDashboard, type Snapshot } from "../../health/views/dashboard/page.js";
import type { Contents } from "../../health/views/dashboard/server.js";
import { auditMetrics, kskMetrics, statusMetrics } from "../../health/views/metrics-file.js";

export interface Check extends Omit<Snapshot, "freshMs" | "samples"> {
  /** The last audit of this auditor's archive. */
  readonly audit?: { readonly findings: number; readonly time: string } | undefined;
}

const viewedPauseMs = 1000;
const idlePauseMs = 15_000;
/** An open page asks every second. */
const viewedMs = 5000;
/** An open page is stale after so long without an update. */
const liveMs = 15_000;
/** An older result is withdrawn from the metrics, because a check hangs. */
export const staleMs = 90_000;

export const unknown = { signing: "unknown", summary: "CANNOT SEE WHETHER SIGNING WORKS" } as const;

export class Monitor implements Contents {
  /** The newest result of the accounting for KSKs, which has a loop of its own. */
  ksks: Pick<KskReport, "checked" | "findings"> | undefined;
  readonly #check: () => Promise<Check>;
  readonly #now: () => number;
  #snapshot: Snapshot = {
    standing: { ...unknown, summary: "THE FIRST CHECK IS STILL RUNNING" },
    findings: [],
    isPending: true,
    timeMs: Date.now(),
    freshMs: liveMs,
    samples: [],
  };
  #audit: Check["audit"];
  #page: string | undefined;
  #checkedAtMs = -Infinity;
  #viewedAtMs = -Infinity;

  /** `now` is a monotonic clock. */
  constructor(check: () => Promise<Check>, now: () => number = () => performance.now()) {
    [this.#check, this.#now] = [check, now];
  }

  page(): string {
    this.#viewedAtMs = this.#now();
    return (this.#page ??= renderDashboard(this.#snapshot));
  }

  metrics(): string {
    const { status, standing, timeMs } = this.#snapshot;
    const isFresh = this.#now() - this.#checkedAtMs <= staleMs;
    const seen = isFresh ? (status ?? { standing }) : { standing: unknown };
    const audit = this.#audit;
    return metricsText(
      [
        ...statusMetrics(seen, this.#checkedAtMs === -Infinity ? 0 : timeMs),
        ...(audit ? auditMetrics(audit, Date.parse(audit.time)) : []),
        ...(this.ksks ? kskMetrics(this.ksks) : []),
      ],
      "prometheus",
    );
  }

  get isDue(): boolean {
    const nowMs = this.#now();
    return nowMs - this.#viewedAtMs < viewedMs || nowMs - this.#checkedAtMs >= idlePauseMs;
  }

  /** @throws what the check throws */
  async update(): Promise<void> {
    const startMs = this.#now();
    const { audit, ...next } = await this.#check();
    this.#checkedAtMs = this.#now();
    // A large cluster takes longer, and its page is not stale for that.
    const freshMs = Math.max(liveMs, 3 * (this.#checkedAtMs - startMs));
    this.#snapshot = { ...next, freshMs, samples: addSample(this.#snapshot.samples, next.status) };
    // The archive has no result while it is audited again.
    this.#audit = audit ?? this.#audit;
    this.#page = undefined;
  }

  /** @throws what the check throws */
  async repeat(): Promise<never> {
    for (;;) {
      await delay(viewedPauseMs);
      if (this.isDue) await this.update();
    }
  }
}
