/** @module One run of `thsm doctor`: the checks that ran, the findings, and notes on what was seen or skipped. */
import { reasonOf } from "../../errors.js";
import type { DoctorCode } from "./codes.js";

export interface DoctorFinding {
  readonly code: DoctorCode;
  readonly text: string;
  /** What to type. */
  readonly command: string;
}

export class Round {
  readonly looked: string[] = [];
  /** What was skipped, and what a service logged lately. A note does not change the exit code. */
  readonly notes: string[] = [];
  readonly #findings = new Map<string, DoctorFinding>();
  #count = 0;

  /** Once each, however many members see it. */
  get findings(): readonly DoctorFinding[] {
    return [...this.#findings.values()];
  }

  look(what: string): void {
    if (!this.looked.includes(what)) this.looked.push(what);
  }

  note(text: string): void {
    if (!this.notes.includes(text)) this.notes.push(text);
  }

  /** Findings with the same code and `subject` describe one fault, and the first one is kept. */
  find(code: DoctorCode, text: string, command: string, subject: string = text): void {
    this.#count += 1;
    if (!this.has(code, subject)) this.#findings.set(`${code} ${subject}`, { code, text, command });
  }

  has(code: DoctorCode, subject: string): boolean {
    return this.#findings.has(`${code} ${subject}`);
  }

  /** Drops a finding for which a later check has found the real cause. */
  withdraw(code: DoctorCode, subject: string): void {
    this.#findings.delete(`${code} ${subject}`);
  }

  /** Reports an error of the product. Many errors name their command; `command` is for the others. */
  complain(code: DoctorCode, error: unknown, command: string): void {
    const said = reasonOf(error).replace(/ \(ERR_\w+\)$/, "");
    const [, text = said, named] = /^([^]*?); run: ([^]+)$/.exec(said) ?? [];
    const fileCode = named?.startsWith("chown") === true ? "FILE_OWNER" : "FILE_MODE";
    this.find(named === undefined ? code : fileCode, text, named ?? command);
  }

  /** Returns the result of `action`. Reports its error, and then returns undefined. */
  async ask<T>(
    code: DoctorCode,
    command: string,
    action: () => Promise<T>,
  ): Promise<T | undefined> {
    try {
      return await action();
    } catch (error) {
      this.complain(code, error, command);
      return undefined;
    }
  }

  /** Whether `checks` found nothing. If they fail themselves, that is a finding, and the other checks still run. */
  async passes(what: string, checks: () => Promise<unknown>): Promise<boolean> {
    const before = this.#count;
    try {
      await checks();
    } catch (error) {
      const text = `could not check ${what}: ${reasonOf(error)}`;
      this.find("UNCHECKED", text, "thsm doctor --verbose    # as root");
    }
    return this.#count === before;
  }
}

/** A word for a suggested command. Paths come from configuration files, and root pastes the command into a shell. */
export function word(text: string): string {
  return /^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}

export function edit(path: string): string {
  return `$EDITOR ${word(path)}`;
}
