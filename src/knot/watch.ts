/** @module The service beside Knot. It repeats failed signing, and on one of two signers it also maintains the role and the keys. */
import { setTimeout as sleep } from "node:timers/promises";
import { reasonOf } from "../errors.js";
import type { Logger } from "../log.js";
import type { RunningSettings, ZoneStatus } from "./control.js";
import { problemsIn, writeReport } from "./report.js";
import { Retries } from "./retries.js";
import { Roles } from "./roles.js";
import { keyZones, startFaults } from "./setup.js";
import { Signer, type KnotPaths } from "./signer.js";

/** Knot logs every command, so a single signer, which only needs the retries, is asked less often. */
const [pairSeconds, singleSeconds] = [10, 30];
/** A boot or a step of a rollover causes problems for a few rounds. */
const passingMs = 45_000;
const fileCheckMs = 60_000;

export class Watch {
  readonly #signer: Signer;
  readonly #roles: Roles;
  readonly #log: Logger;
  readonly #retries = new Retries();
  readonly #lastRoles = new Map<string, string>();
  /** With the time at which each began. */
  #problems = new Map<string, number>();
  #logged = new Set<string>();
  #file = { checkedMs: -Infinity, faults: [] as string[] };

  constructor(paths: KnotPaths, log: Logger) {
    this.#signer = new Signer(paths);
    this.#roles = new Roles(this.#signer);
    this.#log = log;
  }

  /** Finishes its round before it ends, so that no transaction stays open. */
  async run(signal: AbortSignal, seconds?: number): Promise<void> {
    while (!signal.aborted) {
      let pause = pairSeconds;
      try {
        const zones = await this.#signer.control.zones();
        await this.#retry(zones);
        if (keyZones.some((zone) => zones.has(zone)))
          await this.#signer.exclusively(() => this.#maintain());
        else if (zones.size > 0) {
          this.#note([]);
          pause = singleSeconds;
        }
      } catch (error) {
        this.#note([reasonOf(error)]);
      }
      await sleep(1000 * (seconds ?? pause), undefined, { signal }).catch(() => undefined);
    }
  }

  async #retry(zones: ReadonlyMap<string, ZoneStatus>): Promise<void> {
    const { control } = this.#signer;
    let settings: RunningSettings | undefined;
    const due = await this.#retries.due(zones, Date.now() / 1000, async (zone) =>
      (settings ??= await control.settings()).signs(zone, zones.get(zone)?.get("catalog")),
    );
    // Unlike zone-sign, this command keeps the valid signatures.
    if (due.length > 0) await control.attempt("zone-keys-load", ...due);
    for (const zone of due)
      this.#log.info(
        { event: "signing-retried", zone },
        "asked Knot to repeat a signing that changed nothing",
      );
  }

  async #maintain(): Promise<void> {
    const { report, survey } = await this.#roles.round();
    const { timeMs, stamp, zones } = report;
    if (performance.now() > this.#file.checkedMs + fileCheckMs || this.#file.faults.length > 0) {
      const faults = await startFaults(survey.setup, this.#signer.configFile).catch(() => [
        `Knot cannot read ${this.#signer.configFile}: run knotc conf-check`,
      ]);
      this.#file = { checkedMs: performance.now(), faults };
    }
    const problems = [...report.problems, ...this.#file.faults];
    for (const { zone, role, rollovers } of zones) {
      if (this.#lastRoles.get(zone) === role + rollovers) continue;
      this.#lastRoles.set(zone, role + rollovers);
      this.#log.info(
        { event: "signer-role", zone, role, rollovers },
        "this signer's role for a zone has changed",
      );
    }
    this.#note(problemsIn({ zones, problems }));
    const [troubledSinceMs] = [...this.#problems.values()].toSorted((a, b) => a - b);
    await writeReport(survey.setup.directory, { timeMs, stamp, troubledSinceMs, zones, problems });
  }

  #note(problems: readonly string[]): void {
    const before = this.#problems;
    this.#problems = new Map(problems.map((one) => [one, before.get(one) ?? Date.now()]));
    const lasting = problems.filter(
      (one) => Date.now() - (before.get(one) ?? Infinity) >= passingMs,
    );
    const logged = this.#logged;
    this.#logged = new Set(lasting);
    for (const reason of lasting.filter((one) => !logged.has(one)))
      this.#log.warn(
        { event: "signer-problem", reason },
        "the signer needs attention if this lasts",
      );
  }
}
