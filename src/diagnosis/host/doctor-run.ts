/** @module One run of a host's checks: the checks that ran, the findings, and notes on what was seen or skipped. */
import { detailOf, isExhaustion, reasonOf } from "../../errors.js";
import { currentUser, type Owner } from "../../process/users.js";
import type { DoctorCode } from "../doctor-codes.js";
import type { WarningCode } from "../findings.js";
import { remedy, type Fields, type RemedyName } from "../remedies.js";
import { HostFacts, type HostWarning } from "./facts.js";
import {
  chain,
  chmod,
  chown,
  commandOf,
  comment,
  copy,
  effectOf,
  type Fix,
} from "./fix-commands.js";
import type { Wording } from "./public-text.js";

export interface DoctorFinding {
  readonly code: DoctorCode;
  readonly text: string;
  /** The suggested command. */
  readonly command: string;
}

/** A report has only the meaning of the finding's code, unless the text is tagged with `publicly`. */
type Text = string | Wording;
const wordingOf = (text: Text): Wording => (typeof text === "string" ? { text } : text);

interface Entry extends HostWarning {
  readonly fix: Fix;
  /** The restart that must follow the fix. */
  readonly restart?: Fix | undefined;
}

/** These findings explain no error in a service's log, and keep no service from starting. */
export const hardeningCodes: ReadonlySet<DoctorCode> = new Set<DoctorCode>([
  "SERVER_OLD",
  "SERVER_UNSYNCED",
  "SWAP",
  "CORE_DUMPS",
  "DISK_SMALL",
  "PERMISSION_LEFT",
  "AGENT",
  "UNIT",
]);

/** These have the same warning wherever they are found. */
const warningsByCode: Partial<Record<DoctorCode, WarningCode>> = {
  AGENT: "agent-warning",
  CERTIFICATE_ENDS: "certificate-ends",
  SOCKET_CLOSED: "socket-closed",
  UNCHECKED: "unchecked",
  UNIT: "unit-fault",
};

/** `report` and `status` are for a machine's report and for `thsm status`. `failure` explains why a command has failed. */
export type Purpose = "doctor" | "report" | "status" | "failure";

export class DoctorRun {
  readonly purpose: Purpose;
  /** A light run is repeated often. It skips what is slow, what leaves a trace in a log, and what status checks anyway. */
  readonly isLight: boolean;
  readonly looked: string[] = [];
  /** Skipped checks and errors that a service logged recently. A note does not change the exit code. */
  readonly notes: string[] = [];
  /** Errors from the services' logs. They become notes only if no finding explains them. */
  readonly logged: string[] = [];
  readonly facts: HostFacts = new HostFacts();
  /** The user whose configuration is being checked. Suggested commands depend on the paths that user controls. */
  user: Owner = currentUser();
  /** Whether the configurations show that the cluster has a roster. */
  hasRoster = false;
  readonly #entries = new Map<string, Entry>();
  /** Notes of the doctor that status shows as warnings. */
  readonly #noted: HostWarning[] = [];
  #warning: WarningCode = "machine-fault";
  #count = 0;

  constructor(purpose: Purpose = "doctor") {
    this.purpose = purpose;
    this.isLight = purpose === "report" || purpose === "status";
  }

  /**
   * Each finding appears once, even if several members are affected. While there are other faults, a restart is only
   * a comment, because the service might not start again before all are corrected.
   */
  get findings(): readonly DoctorFinding[] {
    const all = [...this.#entries.values()];
    const faults = all.filter(({ code }) => !hardeningCodes.has(code));
    return all.map((entry) => {
      const { code, text, fix, restart } = entry;
      if (restart === undefined) return { code, text, command: commandOf(fix) };
      const isLast = faults.every((other) => other === entry) && effectOf(fix) !== "inspects";
      const step = isLast ? restart : comment(`after the last correction: ${commandOf(restart)}`);
      return { code, text, command: commandOf(chain(fix, step)) };
    });
  }

  /** Status has a note of its own on an old server, which not everybody can upgrade. */
  get warnings(): readonly HostWarning[] {
    return [...this.#entries.values(), ...this.#noted].filter(({ code }) => code !== "SERVER_OLD");
  }

  recordCheck(what: string): void {
    if (!this.looked.includes(what)) this.looked.push(what);
  }

  /** With `shownAs`, status warns of it. */
  note(text: Text, shownAs?: Omit<HostWarning, "text">): void {
    const wording = wordingOf(text);
    if (this.notes.includes(wording.text)) return;
    this.notes.push(wording.text);
    if (shownAs !== undefined) this.#noted.push({ ...shownAs, ...wording });
  }

  remedy(name: RemedyName, fields?: Fields): string {
    return remedy(name, this.hasRoster, fields);
  }

  /** The command that installs a generated file again. `source` is its quoted path on the admin workstation. */
  fetch(user: Owner, source: string, path: string): Fix {
    return this.hasRoster ? this.remedy("rejoin") : copy(user, source, path);
  }

  /** Findings with the same code and `subject` describe one fault, and the first one is kept. */
  report(code: DoctorCode, text: Text, fix: Fix, subject?: string): void {
    this.reportWithRestart(code, text, fix, undefined, subject);
  }

  /** Like `report`, for a correction that takes effect only after `restart`. */
  reportWithRestart(
    code: DoctorCode,
    text: Text,
    fix: Fix,
    restart: Fix | undefined,
    subject?: string,
  ): void {
    const isHarmless = hardeningCodes.has(code);
    const warning = warningsByCode[code] ?? (isHarmless ? this.#harmless : this.#warning);
    this.#add({ code, ...wordingOf(text), fix, warning, restart: restart || undefined }, subject);
  }

  /** Like `report`, for a risk that keeps nothing from working. */
  reportRisk(code: DoctorCode, text: Text, fix: Fix, restart?: Fix): void {
    this.#add({ code, ...wordingOf(text), fix, warning: this.#harmless, restart });
  }

  /** Like `report`, with another warning than that of the surrounding checks. */
  reportAs(warning: WarningCode, code: DoctorCode, text: Text, fix: Fix, subject?: string): void {
    this.#add({ code, ...wordingOf(text), fix, warning }, subject);
  }

  get #harmless(): WarningCode {
    return this.#warning === "knot-fault" ? "knot-setup" : "machine-fault";
  }

  #add(entry: Entry, subject: string = entry.text): void {
    this.#count += 1;
    if (!this.has(entry.code, subject)) this.#entries.set(`${entry.code} ${subject}`, entry);
  }

  has(code: DoctorCode, subject: string): boolean {
    return this.#entries.has(`${code} ${subject}`);
  }

  /** Rewrites a finding with details from a later check. */
  amend(
    code: DoctorCode,
    subject: string,
    change: (found: DoctorFinding) => Omit<DoctorFinding, "code">,
  ): void {
    const found = this.#entries.get(`${code} ${subject}`);
    if (found === undefined) return;
    const { text, command } = change({ ...found, command: commandOf(found.fix) });
    this.#entries.set(`${code} ${subject}`, { ...found, text, fix: command });
  }

  /** Status shows what `checks` find under this warning. */
  async about<T>(warning: WarningCode, checks: () => Promise<T>): Promise<T> {
    const outer = this.#warning;
    this.#warning = warning;
    try {
      return await checks();
    } finally {
      this.#warning = outer;
    }
  }

  /** Adds `restart` to each command with which `checks` suggest rewriting a file. */
  async withRestart<T>(restart: Fix | undefined, checks: () => Promise<T>): Promise<T> {
    const before = new Set(this.#entries.keys());
    const result = await checks();
    for (const [key, entry] of this.#entries) {
      if (!before.has(key) && effectOf(entry.fix) === "rewrites")
        this.#entries.set(key, { ...entry, restart: entry.restart ?? restart });
    }
    return result;
  }

  /** Drops a finding for which a later check has found the real cause. */
  withdraw(code: DoctorCode, subject: string): void {
    this.#entries.delete(`${code} ${subject}`);
  }

  /** Reports an error from the product's code. `fix` applies unless the error is about a file's mode or owner. */
  reportError(code: DoctorCode, error: unknown, fix: Fix): void {
    const [detail, text] = [detailOf(error), reasonOf(error)];
    if (isExhaustion(error))
      this.report("UNCHECKED", `a check could not run: ${text}`, "thsm doctor");
    else if (detail?.kind === "file-owner")
      this.report("FILE_OWNER", detail.fault, chown(this.user, detail.path));
    else if (detail?.kind === "file-mode")
      this.report("FILE_MODE", detail.fault, chmod(this.user, detail.path, detail.change));
    else this.report(code, text, fix);
  }

  /** Returns the result of `action`. If it throws, reports the error and returns undefined. */
  async attempt<T>(code: DoctorCode, fix: Fix, action: () => Promise<T>): Promise<T | undefined> {
    try {
      return await action();
    } catch (error) {
      this.reportError(code, error, fix);
      return undefined;
    }
  }

  /** Returns whether `checks` found nothing. An exception becomes a finding, so that later checks still run. */
  async passes(what: string, checks: () => Promise<unknown>): Promise<boolean> {
    const before = this.#count;
    try {
      await checks();
    } catch (error) {
      const text = `could not check ${what}: ${reasonOf(error)}`;
      this.report("UNCHECKED", text, "thsm doctor --verbose    # as root");
    }
    return this.#count === before;
  }
}
