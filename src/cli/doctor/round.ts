/** @module One run of `thsm doctor`: the checks that ran, and the findings, each with a code, a text and a command. */
import { describeError, HsmError } from "../../errors.js";
import type { DoctorCode } from "./codes.js";

export interface DoctorFinding {
  readonly code: DoctorCode;
  readonly text: string;
  /** What to type. */
  readonly command: string;
}

export class Round {
  readonly looked: string[] = [];
  readonly #findings = new Map<string, DoctorFinding>();

  /** Once each, however many members see it. */
  get findings(): readonly DoctorFinding[] {
    return [...this.#findings.values()];
  }

  look(what: string): void {
    if (!this.looked.includes(what)) this.looked.push(what);
  }

  find(code: DoctorCode, text: string, command: string): void {
    this.#findings.set(`${code} ${command}`, { code, text, command });
  }

  /** What a check of ours says. Many name the command; `command` is for the others. */
  complain(code: DoctorCode, error: unknown, command: string): void {
    const said = error instanceof HsmError ? error.message : describeError(error);
    const [, text = said, named = command] = /^([^]*?); run: ([^]+)$/.exec(said) ?? [];
    const isUntrusted = error instanceof HsmError && error.code === "ERR_UNTRUSTED_FILE";
    this.find(isUntrusted ? "FILE_MODE" : code, text, named);
  }

  /** Whether `check` is content. */
  async ask(code: DoctorCode, command: string, check: () => Promise<unknown>): Promise<boolean> {
    try {
      await check();
      return true;
    } catch (error) {
      this.complain(code, error, command);
      return false;
    }
  }
}
