/** @module The service beside Knot. It repeats failed signing, and on a signer of docs/guides/setup.md it also maintains the zones, the roles and the keys. */
import type { FileHandle } from "node:fs/promises";
import type { Logger } from "../base/log.js";
import { pause } from "../base/util/waiting.js";
import type { ZoneStatus } from "./control.js";
import type { Failover } from "./failover.js";
import { marks } from "./marks.js";
import { nsec3Faults } from "./obstacles.js";
import { failureOf, problemOf, type Problem } from "./problems.js";
import {
  lockWatchFile,
  overwriteReport,
  readLastReport,
  writeReport,
  type Report,
  type Trouble,
} from "./report.js";
import { Retries } from "./retries.js";
import { Roles } from "./roles.js";
import type { KnotSettings } from "./settings.js";
import { isPaired } from "./setup.js";
import type { Signer } from "./signer.js";

/** Knot logs every command, so a signer that only needs the retries is asked less often. */
const [usualSeconds, retriesSeconds] = [10, 30];
/** The pause after a change, and between two looks for a reload. */
const shortSeconds = 2;
/** A boot or a step of a rollover causes problems for a few rounds. */
const passingMs = 45_000;
const slowCheckMs = 60_000;

/** A zone's problem keeps its age while its text or its cause changes. */
const subjectOf = ({ zone, cause }: Omit<Trouble, "sinceMs">): string => zone ?? cause;

const lineOf = ({ zone, text }: Problem): string => (zone ? `${zone} ${text}` : text);

export class Watch {
  readonly #signer: Signer;
  readonly #roles: Roles;
  readonly #failover: Failover;
  readonly #log: Logger;
  readonly #retries = new Retries();
  readonly #lastRoles = new Map<string, string>();
  /** When the problem of each subject began. Only a finished round ends one. */
  #since = new Map<string, number>();
  #isResumed = false;
  /** Knot's templates at the start of the last round. A reload resets them. Empty unless this service maintains the zones. */
  #templates = "";
  #lock: FileHandle | undefined;
  #logged = new Set<string>();
  /** The result of the checks that are too costly for every round. */
  #slow = { checkedMs: -Infinity, faults: [] as string[] };

  constructor(signer: Signer, failover: Failover, log: Logger) {
    this.#failover = failover;
    this.#signer = signer;
    this.#roles = new Roles(signer);
    this.#log = log;
  }

  /** Finishes its round before it ends, so that no transaction stays open. */
  async run(signal: AbortSignal, seconds?: number): Promise<void> {
    while (!signal.aborted) {
      const usual = await this.round();
      await this.#pause(
        signal,
        usual === shortSeconds ? Math.min(usual, seconds ?? usual) : (seconds ?? usual),
      );
    }
    await this.close();
  }

  /** A reload stops the transfers, and so ends the pause. */
  async #pause(signal: AbortSignal, seconds: number): Promise<void> {
    for (let left = seconds; left > 0 && !signal.aborted; left -= shortSeconds) {
      if (
        left < seconds &&
        this.#templates !== "" &&
        this.#templates !== (await this.#readTemplates())
      )
        return;
      await pause(1000 * Math.min(left, shortSeconds), signal);
    }
  }

  async #readTemplates(): Promise<string> {
    return (await this.#signer.control.attempt("conf-read", "template")).text;
  }

  /** From then on, nobody trusts its last report. */
  async close(): Promise<void> {
    await this.#lock?.close();
  }

  /** Returns the usual pause before the next one. */
  async round(): Promise<number> {
    const problems: Problem[] = [];
    try {
      const zones = await this.#signer.control.zones();
      await this.#retry(zones);
      const templates = await this.#readTemplates();
      const isMaintained = isPaired(zones) || templates.includes(marks.signer);
      this.#templates = isMaintained ? templates : "";
      const hasChanged =
        isMaintained && (await this.#signer.exclusively(() => this.#maintain(problems)));
      // A reload can hide all zones.
      if (zones.size === 0) return usualSeconds;
      this.#since = agesOf(this.#aged(problems));
      this.#logged = new Set(this.#logLasting(problems).map(lineOf));
      if ((await this.#failover.takeOverIfDue()) || hasChanged) return shortSeconds;
      return isMaintained ? usualSeconds : retriesSeconds;
    } catch (error) {
      const failure = failureOf(error);
      problems.push(failure);
      if (this.#logLasting(problems).includes(failure)) await this.#spoilReport(problems);
      return usualSeconds;
    }
  }

  async #retry(zones: ReadonlyMap<string, ZoneStatus>): Promise<void> {
    const { control } = this.#signer;
    let settings: KnotSettings | undefined;
    const due = await this.#retries.due(zones, Date.now() / 1000, async (zone) => {
      settings ??= await control.settings();
      return settings.zone(zone, zones.get(zone)?.get("catalog")).get("dnssec-signing") === "on";
    });
    // Unlike zone-sign, this command keeps the valid signatures.
    if (due.length > 0) await control.attempt("zone-keys-load", ...due);
    for (const zone of due)
      this.#log.info(
        { event: "signing-retried", zone },
        "asked Knot to repeat a signing that changed nothing",
      );
  }

  /** Adds to `problems`, so that a later failure does not lose them. Returns whether Knot's configuration has changed. */
  async #maintain(problems: Problem[]): Promise<boolean> {
    // A takeover must not take a slow or failing round for a missing service.
    await this.#showPresence(this.#signer.directory ?? "");
    // A restart of the service ends no problem.
    if (!this.#isResumed) this.#since = agesOf((await this.#lastReport())?.troubles ?? []);
    this.#isResumed = true;
    const { report, survey, problems: found, hasChanged } = await this.#roles.round();
    if (performance.now() > this.#slow.checkedMs + slowCheckMs || this.#slow.faults.length > 0) {
      const faults = await this.#signer
        .startFaults(survey.setup)
        .catch(() => [`Knot cannot read ${this.#signer.configFile}: run knotc conf-check`]);
      faults.push(...(await nsec3Faults(survey, report)));
      this.#slow = { checkedMs: performance.now(), faults };
    }
    const own = [
      ...this.#slow.faults.map((text) => problemOf("setup", text)),
      ...(await this.#failover.observe(survey, report)),
    ];
    problems.push(...found, ...own);
    for (const { zone, role, rollovers } of report.zones) {
      if (this.#lastRoles.get(zone) === role + rollovers) continue;
      this.#lastRoles.set(zone, role + rollovers);
      this.#log.info(
        { event: "signer-role", zone, role, rollovers },
        "this signer's role for a zone has changed",
      );
    }
    report.problems = [...report.problems, ...own.map(({ text }) => text)];
    report.troubles = this.#aged(problems);
    await writeReport(survey.setup.directory, report);
    return hasChanged;
  }

  /** In every round, because the file may have been removed, or a reader may have had the lock. */
  async #showPresence(directory: string): Promise<void> {
    const lock = await lockWatchFile(directory, "exclusive");
    if (lock === undefined) return;
    await this.close();
    this.#lock = lock;
  }

  async #lastReport(): Promise<Report | undefined> {
    const { directory } = this.#signer;
    return directory === undefined ? undefined : await readLastReport(directory);
  }

  /** The last report must not look good while the rounds fail. It keeps its time, and so expires. */
  async #spoilReport(all: readonly Problem[]): Promise<void> {
    const [{ directory = "" }, last] = [this.#signer, await this.#lastReport()];
    if (last === undefined) return;
    last.problems = all.flatMap(({ zone, text }) => (zone === undefined ? text : []));
    // The log has the failure.
    await overwriteReport(directory, last).catch(() => undefined);
  }

  #aged(problems: readonly Problem[]): Trouble[] {
    const nowMs = Date.now();
    return problems.map(({ cause, zone }) => {
      const subject = subjectOf({ cause, zone });
      const sinceMs = Math.min(this.#since.get(subject) ?? nowMs, nowMs);
      this.#since.set(subject, sinceMs);
      return { cause, zone, sinceMs };
    });
  }

  /** Returns the problems that have lasted, and logs each once. */
  #logLasting(problems: readonly Problem[]): Problem[] {
    const ages = this.#aged(problems).map(({ sinceMs }) => Date.now() - sinceMs);
    const lasting = problems.filter((_, i) => (ages[i] ?? 0) >= passingMs);
    for (const reason of lasting.map(lineOf).filter((one) => !this.#logged.has(one))) {
      this.#logged.add(reason);
      this.#log.warn(
        { event: "signer-problem", reason },
        "the signer needs attention if this lasts",
      );
    }
    return lasting;
  }
}

function agesOf(troubles: readonly Trouble[]): Map<string, number> {
  return new Map(troubles.map((one) => [subjectOf(one), one.sinceMs]));
}
