/** @module One run of `thsm doctor`: the checks that ran, the findings, and notes on what was seen or skipped. */
import { reasonOf } from "../../errors.js";
import type { DoctorCode } from "./codes.js";
import { chain, chmod, chown } from "./cures.js";
import { currentUser, type Owner } from "./owner.js";

export interface DoctorFinding {
  readonly code: DoctorCode;
  readonly text: string;
  /** The suggested command. */
  readonly command: string;
}

/** A command that rewrites a file. */
const rewrites = /(^|&& |-- )(\$EDITOR|cp|sed|tee|echo|install -m) /;

export class DoctorRun {
  readonly looked: string[] = [];
  /** Skipped checks and errors that a service logged recently. A note does not change the exit code. */
  readonly notes: string[] = [];
  /** Errors from the services' logs. They become notes only if no finding explains them. */
  readonly logged: string[] = [];
  /** The user whose configuration is being checked. Suggested commands depend on the paths that user controls. */
  user: Owner = currentUser();
  readonly #findings = new Map<string, DoctorFinding>();
  #count = 0;

  /** Each finding appears once, even if several members are affected. */
  get findings(): readonly DoctorFinding[] {
    return [...this.#findings.values()];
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

  /**
   * Adds `restart` to each command with which `checks` suggest rewriting a file. While there are several findings,
   * it is only a comment, because the service might not start again before all are corrected.
   */
  async withRestart<T>(restart: string | undefined, checks: () => Promise<T>): Promise<T> {
    const before = new Set(this.#findings.keys());
    const result = await checks();
    const added = [...this.#findings].filter(([key]) => !before.has(key));
    for (const [key, found] of restart === undefined ? [] : added) {
      if (!rewrites.test(found.command) || /restart |reload/.test(found.command)) continue;
      const step =
        added.length === 1 ? `${restart}` : `    # after the last correction: ${restart}`;
      this.#findings.set(key, { ...found, command: chain(found.command, step) });
    }
    return result;
  }

  /** Drops a finding for which a later check has found the real cause. */
  withdraw(code: DoctorCode, subject: string): void {
    this.#findings.delete(`${code} ${subject}`);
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
