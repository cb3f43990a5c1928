/** @module A command that a person runs on the terminal of a simulated host. */
import { stripVTControlCharacters } from "node:util";
import type { Hosts } from "../../support/hosts.js";
import { until } from "../../support/until.js";

/** What the person types whenever the screen ends with a prompt. */
export type Replies = readonly (readonly [prompt: RegExp, reply: string])[];

const timeoutMs = 300_000;

export class Terminal {
  readonly #name: string;
  readonly #input: NodeJS.WritableStream;
  #raw = "";
  #code: number | undefined;

  /** `who` is HOST for root, or USER@HOST. The command runs in that user's home directory. */
  constructor(hosts: Hosts, who: string, command: string, replies: Replies) {
    this.#name = `"${command}" on ${who}`;
    const [host = "", user] = who.split("@").toReversed();
    const login =
      user === undefined ? ["env"] : ["runuser", "-u", user, "--", "env", "-C", `/home/${user}`];
    const child = hosts.start(
      host,
      ...login,
      "SHELL=/bin/bash",
      "script",
      "-qec",
      command,
      "/dev/null",
    );
    this.#input = child.stdin.on("error", () => {});
    let answered = 0;
    for (const stream of [child.stdout, child.stderr]) {
      stream.setEncoding("utf8").on("data", (text: string) => {
        this.#raw += text;
        const { screen } = this;
        const reply = replies.find(([prompt]) => prompt.test(screen.slice(answered)))?.[1];
        if (reply === undefined) return;
        answered = screen.length;
        this.type(reply);
      });
    }
    child.on("close", (code) => (this.#code = code ?? -1));
  }

  get screen(): string {
    return stripVTControlCharacters(this.#raw).replaceAll("\r", "");
  }

  type(line: string): void {
    this.#input.write(`${line}\n`);
  }

  /** Waits for a text, and returns its first group. */
  async shows(pattern: RegExp): Promise<string> {
    await this.#until(`show ${pattern}`, () => pattern.test(this.screen));
    const [text, group = text] = pattern.exec(this.screen) ?? this.#fail(`did not show ${pattern}`);
    return group;
  }

  /** Waits for the end, and returns the screen. */
  async ends(...codes: number[]): Promise<string> {
    await this.#until("end", () => false);
    if (!(codes.length > 0 ? codes : [0]).includes(this.#code!))
      this.#fail(`ended with ${this.#code}`);
    return this.screen;
  }

  async #until(what: string, condition: () => boolean): Promise<void> {
    await until(what, () => this.#code !== undefined || condition(), timeoutMs).catch(() =>
      this.#fail(`did not ${what} in time`),
    );
  }

  #fail(what: string): never {
    throw new Error(`${this.#name} ${what}:\n${this.screen}`);
  }
}
