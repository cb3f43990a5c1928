/** @module One run of `thsm doctor`: the checks that ran, the findings, and notes on what was seen or skipped. */
import { reasonOf } from "../../errors.js";
import type { DoctorCode } from "../doctor-codes.js";
import { chain, chmod, chown } from "./fix-commands.js";
import { currentUser, type Owner } from "../../process/users.js";
import { cureWithRoster } from "../remedies.js";

export interface DoctorFinding {
  readonly code: DoctorCode;
  readonly text: string;
  /** The suggested command. */
  readonly command: string;
}

/** A command that rewrites a file. */
const rewrites = /(^|&& |-- )(\$\{EDITOR:-vi\}|cp|sed|tee|echo|install -m) /;

/** These findings explain no error in a service's log, and keep no service from starting. */
export const hardeningCodes: ReadonlySet<DoctorCode> = new Set<DoctorCode>([
  "SERVER_OLD",
  "SERVER_UNSYNCED",
  "SWAP",
  "CORE_DUMPS",
  "DISK_SMALL",
  "PERMISSION_LEFT",
  "AGENT",
]);

export class DoctorRun {
  readonly looked: string[] = [];
  /** Skipped checks and errors that a service logged recently. A note does not change the exit code. */
  readonly notes: string[] = [];
  /** Errors from the services' logs. They become notes only if no finding explains them. */
  readonly logged: string[] = [];
  /** The user whose configuration is being checked. Suggested commands depend on the paths that user controls. */
  user: Owner = currentUser();
  /** Set once a configuration shows that the cluster has a roster. */
  hasRoster = false;
  readonly #findings = new Map<string, DoctorFinding>();
  /** The restart that must follow a finding's command, by the finding's key. */
  readonly #restarts = new Map<string, string>();
  #count = 0;

  /**
   * Each finding appears once, even if several members are affected. While there are other faults, a restart is only
   * a comment, because the service might not start again before all are corrected.
   */
  get findings(): readonly DoctorFinding[] {
    const all = [...this.#findings];
    const faults = all.filter(([, { code }]) => !hardeningCodes.has(code));
    return all.map(([key, original]) => {
      const { code, text, command } = original;
      const found = this.hasRoster
        ? { code, text, command: cureWithRoster(code, command) }
        : original;
      // thsm join and the agent apply what they write.
      const restart = found.command === command ? this.#restarts.get(key) : undefined;
      if (restart === undefined) return found;
      // `namei` only inspects a path, so it leaves the fault in place.
      const isLast =
        faults.every(([other]) => other === key) && !found.command.startsWith("namei ");
      const step = isLast ? restart : `    # after the last correction: ${restart}`;
      return { code, text, command: chain(found.command, step) };
    });
  }

  recordCheck(what: string): void {
    if (!this.looked.includes(what)) this.looked.push(what);
  }

  note(text: string): void {
    if (!this.notes.includes(text)) this.notes.push(text);
  }

  /** Findings with the same code and `subject` describe one fault, and the first one is kept. */
  report(code: DoctorCode, text: string, command: string, subject: string = text): void {
    this.#count += 1;
    if (!this.has(code, subject)) this.#findings.set(`${code} ${subject}`, { code, text, command });
  }

  /** Like `report`, for a correction that takes effect only after `restart`. */
  reportWithRestart(
    code: DoctorCode,
    text: string,
    command: string,
    restart: string | undefined,
    subject: string = text,
  ): void {
    if (restart && !this.has(code, subject)) this.#restarts.set(`${code} ${subject}`, restart);
    this.report(code, text, command, subject);
  }

  has(code: DoctorCode, subject: string): boolean {
    return this.#findings.has(`${code} ${subject}`);
  }

  /** Rewrites a finding with details from a later check. */
  amend(
    code: DoctorCode,
    subject: string,
    change: (found: DoctorFinding) => Omit<DoctorFinding, "code">,
  ): void {
    const found = this.#findings.get(`${code} ${subject}`);
    if (found !== undefined) this.#findings.set(`${code} ${subject}`, { code, ...change(found) });
  }

  /** Adds `restart` to each command with which `checks` suggest rewriting a file. */
  async withRestart<T>(restart: string | undefined, checks: () => Promise<T>): Promise<T> {
    const before = new Set(this.#findings.keys());
    const result = await checks();
    for (const [key, { command }] of this.#findings) {
      if (restart === undefined || before.has(key) || this.#restarts.has(key)) continue;
      if (rewrites.test(command) && !/restart |reload/.test(command))
        this.#restarts.set(key, restart);
    }
    return result;
  }

  /** Drops a finding for which a later check has found the real cause. */
  withdraw(code: DoctorCode, subject: string): void {
    this.#findings.delete(`${code} ${subject}`);
    this.#restarts.delete(`${code} ${subject}`);
  }

  /**
   * Reports an error from the product's code. An error about a file's mode or owner contains its own fix, and
   * `command` is used for all others. Errors quote configuration text, so that fix is rebuilt, never copied.
   */
  reportError(code: DoctorCode, error: unknown, command: string): void {
    const message = reasonOf(error).replace(/ \(ERR_\w+\)$/, "");
    const [, text = message, named = ""] = /^([^]*?); run: ([^]+)$/.exec(message) ?? [];
    const [, mode, path] = /^(?:chmod (600|g?o?-w)|chown \d+) (\/[^]*)$/.exec(named) ?? [];
    if (path === undefined || !text.startsWith(`${path} `)) this.report(code, text, command);
    else if (mode === undefined) this.report("FILE_OWNER", text, chown(this.user, path));
    else this.report("FILE_MODE", text, chmod(this.user, path, mode));
  }

  /** Returns the result of `action`. If it throws, reports the error and returns undefined. */
  async attempt<T>(
    code: DoctorCode,
    command: string,
    action: () => Promise<T>,
  ): Promise<T | undefined> {
    try {
      return await action();
    } catch (error) {
      this.reportError(code, error, command);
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
