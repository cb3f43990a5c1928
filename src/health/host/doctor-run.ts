/** @module One run of a host's checks: the checks that ran, the findings, and notes on what was seen or skipped. */
import { reasonOf } from "../../base/errors.js";
import { faults, parts, type DoctorCode, type PartName, type WarningCode } from "../faults.js";
import { HostFacts, type HostWarning } from "./facts.js";
import { explainFileError } from "./files/file-errors.js";
import { edit, type Fix } from "./fix-commands.js";
import type { Wording } from "./public-text.js";

export interface DoctorFinding {
  readonly code: DoctorCode;
  readonly text: string;
  /** The suggested command. */
  readonly command: string;
  /** Only with `RESTART_NEEDED`: the systemd units that the command restarts. It is empty while a restart is unsafe. */
  readonly units?: readonly string[];
}

/** A report has only the fixed text of the finding's code, unless the text is tagged with `publicly`. */
type Text = string | Wording;

const wordingOf = (text: Text): Wording => (typeof text === "string" ? { text } : text);

interface Entry extends HostWarning {
  readonly fix: Fix;
  readonly part: PartName;
  readonly blocksRestart: boolean;
}

/** What a run has collected. Another user's process returns its own, which root merges. */
export class Results {
  /** By code and subject. */
  readonly entries: Map<string, Entry> = new Map();
  /** By text. A note does not change the exit code, but status may show it as a warning. */
  readonly notes: Map<string, HostWarning | undefined> = new Map();
  readonly looked: Set<string> = new Set();
  readonly facts: HostFacts = new HostFacts();
  /** Of all findings, including repeated ones. */
  count = 0;
}

/** `report` and `status` are for a machine's report and for `thsm status`. `failure` explains why a command has failed. */
export type Purpose = "doctor" | "report" | "status" | "failure";

export class DoctorRun {
  readonly purpose: Purpose;
  /** A light run is repeated often. It skips what is slow, what leaves a trace in a log, and what status checks anyway. */
  readonly isLight: boolean;
  readonly part: PartName;
  readonly results: Results;
  readonly facts: HostFacts;

  constructor(
    purpose: Purpose = "doctor",
    part: PartName = "host",
    results: Results = new Results(),
  ) {
    this.purpose = purpose;
    this.isLight = purpose === "report" || purpose === "status";
    this.part = part;
    this.results = results;
    this.facts = results.facts;
  }

  /** The same run, for the checks of one part of the host. */
  of(part: PartName): DoctorRun {
    return new DoctorRun(this.purpose, part, this.results);
  }

  /** Another user's results never replace an earlier finding. */
  merge({ entries, notes, looked, facts, count }: Results): void {
    for (const [key, entry] of entries) this.results.entries.getOrInsert(key, entry);
    for (const [text, warning] of notes) this.results.notes.getOrInsert(text, warning);
    for (const what of looked) this.recordCheck(what);
    this.facts.merge(facts);
    this.results.count += count;
  }

  /** Each finding appears once, even if several members are affected. */
  get findings(): DoctorFinding[] {
    const all = [...this.results.entries.values()];
    return all.map((entry) => {
      const { code, text, fix } = entry;
      if (typeof fix === "string") return { code, text, command: fix };
      const blocker = all.find((one) => one !== entry && blocks(one, entry));
      const command = blocker
        ? `thsm doctor    # restart nothing before you have corrected ${blocker.code}; then: ${fix.command}`
        : fix.command;
      const units = blocker ? [] : fix.units;
      return code === "RESTART_NEEDED" ? { code, text, command, units } : { code, text, command };
    });
  }

  /** Status has a note of its own on an old server, which not everybody can upgrade. */
  get warnings(): HostWarning[] {
    const all = [...this.results.entries.values()];
    const isBlocked = all.some((one) => one.blocksRestart);
    return [...all, ...this.results.notes.values().filter((one) => one !== undefined)].filter(
      ({ code }) => code !== "SERVER_OLD" && !(isBlocked && code === "RESTART_NEEDED"),
    );
  }

  get notes(): string[] {
    return [...this.results.notes.keys()];
  }

  get looked(): string[] {
    return [...this.results.looked];
  }

  recordCheck(what: string): void {
    this.results.looked.add(what);
  }

  /** With `shownAs`, status warns of it. */
  note(text: Text, shownAs?: Omit<HostWarning, "text">): void {
    const wording = wordingOf(text);
    this.results.notes.set(wording.text, shownAs && { part: this.part, ...shownAs, ...wording });
  }

  /** Findings with the same code and `subject` describe one fault, and the first one is kept. */
  report(code: DoctorCode, text: Text, fix: Fix, subject?: string): void {
    this.add({ code, ...wordingOf(text), fix }, subject);
  }

  /** Like `report`, for a risk that keeps nothing from working. */
  reportRisk(code: DoctorCode, text: Text, fix: Fix): void {
    const warning = parts[this.part].risk ?? "machine-fault";
    this.add({ code, ...wordingOf(text), fix, warning, blocksRestart: false });
  }

  /** Like `report`, with another warning than that of the table. */
  reportAs(warning: WarningCode, code: DoctorCode, text: Text, fix: Fix, subject?: string): void {
    this.add({ code, ...wordingOf(text), fix, warning }, subject);
  }

  /** Like `report`. The table of faults supplies what `found` lacks. */
  add(
    found: Pick<Entry, "code" | "text" | "fix"> & Partial<Entry>,
    subject: string = found.text,
  ): void {
    const { warning: own, isRisk, blocksRestart = false } = faults[found.code];
    const warning = own ?? parts[this.part][isRisk ? "risk" : "warning"] ?? "machine-fault";
    const entry = { part: this.part, warning, blocksRestart, ...found };
    this.results.count += 1;
    this.results.entries.getOrInsert(`${entry.code} ${subject}`, entry);
  }

  has(code: DoctorCode, subject: string): boolean {
    return this.results.entries.has(`${code} ${subject}`);
  }

  /**
   * Returns the result of one of a service's own loaders. Its error becomes a finding with `code` and `fix`, unless the
   * file is inaccessible. `replace` brings a lost file back.
   */
  async attempt<T>(
    code: DoctorCode,
    fix: Fix,
    load: () => Promise<T>,
    replace: Fix = fix,
  ): Promise<T | undefined> {
    try {
      return await load();
    } catch (error) {
      this.add(explainFileError(error, replace) ?? { code, text: reasonOf(error), fix });
      return undefined;
    }
  }

  /** Like `attempt`, for a configuration file that its administrator can correct. */
  load<T>(path: string, read: (path: string) => Promise<T>, replace?: Fix): Promise<T | undefined> {
    return this.attempt("SETTING_WRONG", edit(path), () => read(path), replace);
  }

  /** Returns the result of `checks`. An exception becomes a finding, so that later checks still run. */
  async check<T>(what: string, checks: () => Promise<T>): Promise<T | undefined> {
    try {
      return await checks();
    } catch (error) {
      const text = `could not check ${what}: ${reasonOf(error)}`;
      this.report("UNCHECKED", text, "thsm doctor --verbose    # as root");
      return undefined;
    }
  }

  /** Like `check`, but returns whether `checks` found nothing. */
  async passes(what: string, checks: () => Promise<unknown>): Promise<boolean> {
    const before = this.results.count;
    await this.check(what, checks);
    return this.results.count === before;
  }
}

/** Whether a service might not start again because of `fault`. The second finding suggests its restart. */
function blocks(fault: Entry, { code, part, blocksRestart }: Entry): boolean {
  // Two faults that a restart cures must not wait for each other.
  if (!fault.blocksRestart || (blocksRestart && typeof fault.fix !== "string")) return false;
  // A signer needs everything else to load its zones, and new code or a unit's new settings can wait.
  if (part === "signer" || part === "host" || code === "RESTART_NEEDED") return true;
  // Any other restart may be what ends an outage.
  return fault.part === "host" || parts[fault.part].name === parts[part].name;
}
