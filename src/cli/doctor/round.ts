/**
 * @module What `thsm doctor` looks at, and what it finds: a code that stays, a sentence, and the command that mends it.
 * docs/troubleshooting.md has the codes from here.
 */
import { describeError, HsmError } from "../../errors.js";

export const doctorCodes = {
  FILE_MISSING: "a file is not there that a configuration names",
  FILE_OWNER: "a secret belongs to another user than its program",
  FILE_MODE: "others may read a secret, or write a setting",
  PROGRAM_UNREADABLE: "a service's user cannot read the program that it is to run",
  SETTING_WRONG: "a configuration file says what its program does not take",
  DISK_FULL: "nothing can be said or signed without room",
  SWAP: "memory with secrets may be written to disk",
  CORE_DUMPS: "a crash may write memory with secrets to disk",
  CLOCK_OFF: "a clock differs by more than a second; at 30 s signing stops",
  CERTIFICATE_ENDS: "without it nobody connects",
  CERTIFICATE_CA: "a certificate is not by the CA that its owner trusts",
  SERVER_AWAY: "a NATS server does not answer",
  SERVER_OLD: "a release of nats-server with holes that everybody can read of",
  SERVER_REFUSES: "NATS does not let a member in",
  PERMISSION_MISSING: "NATS does not let a member say or hear what it needs",
  STREAM_MISSING: "a stream was never made, or is lost",
  STREAM_FILLS: "when it is full, nobody signs",
  NODE_AWAY: "no heartbeat is heard of a node",
  NODE_TWICE: "two processes are one node, which makes it a liar",
  NODE_REFUSES: "a node does not trust the streams, or is blamed",
  SOCKET_WRONG: "programs look for the daemon at another place",
  DAEMON: "something else that the daemon needs",
  MODULE: "programs cannot load the PKCS#11 module",
  PIN_WRONG: "the file with the PIN has another one",
  SIGNING: "a test signature failed",
} as const;

export type DoctorCode = keyof typeof doctorCodes;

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
