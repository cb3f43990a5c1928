/** @module Headless Chromium, driven through its DevTools pipe. It can reach only the loopback address. */
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Readable, Writable } from "node:stream";
import { findProgram } from "../../src/base/process/find-program.js";
import { eventually } from "./eventually.js";

/** `bin/setup --with-browser` installs one. */
export const chromium: string | undefined = findProgram("chromium") ?? findProgram("google-chrome");

interface Reply {
  readonly id?: number;
  readonly method?: string;
  readonly params?: { readonly entry?: { readonly text: string } };
  readonly result?: unknown;
  readonly error?: { readonly message: string };
}

export class Browser {
  /** Exceptions, refused resources and failed requests. */
  readonly complaints: string[] = [];
  readonly #dir = mkdtempSync(join(tmpdir(), "thsm-browser-"));
  readonly #waiting = new Map<number, (reply: Reply) => void>();
  readonly #child: ChildProcess;
  #sessionId: string | undefined;

  constructor() {
    const flags = [
      "--headless=new",
      "--no-sandbox",
      "--disable-gpu",
      "--disable-dev-shm-usage",
      "--no-first-run",
      "--disable-background-networking",
      "--no-proxy-server",
      "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
      "--hide-scrollbars",
      "--remote-debugging-pipe",
      `--user-data-dir=${this.#dir}`,
    ];
    const env = { ...process.env, HOME: this.#dir };
    this.#child = spawn(chromium!, flags, {
      env,
      detached: true,
      stdio: ["ignore", "ignore", "ignore", "pipe", "pipe"],
    });
    let rest = "";
    (this.#child.stdio[4] as Readable).setEncoding("utf8").on("data", (text: string) => {
      const messages = (rest + text).split("\0");
      rest = messages.pop()!;
      for (const reply of messages.map((one) => JSON.parse(one) as Reply)) {
        this.#waiting.get(reply.id ?? -1)?.(reply);
        if (/^(Log.entryAdded|Runtime.exceptionThrown)$/.test(reply.method ?? ""))
          this.complaints.push(reply.params?.entry?.text ?? JSON.stringify(reply.params));
      }
    });
  }

  send<T>(method: string, params: object = {}): Promise<T> {
    const id = this.#waiting.size;
    (this.#child.stdio[3] as Writable).write(
      `${JSON.stringify({ id, method, params, sessionId: this.#sessionId })}\0`,
    );
    return new Promise((resolve, reject) => {
      this.#waiting.set(id, ({ result, error }) =>
        error ? reject(new Error(error.message)) : resolve(result as T),
      );
    });
  }

  async open(url: string): Promise<void> {
    if (this.#sessionId === undefined) {
      const { targetId } = await this.send<{ targetId: string }>("Target.createTarget", {
        url: "about:blank",
      });
      this.#sessionId = (
        await this.send<{ sessionId: string }>("Target.attachToTarget", { targetId, flatten: true })
      ).sessionId;
      await Promise.all([this.send("Log.enable"), this.send("Runtime.enable")]);
    }
    await this.send("Page.navigate", { url });
    // The reply comes when the page starts to arrive, and a script can read a partly parsed page.
    const isLoaded = 'location.href !== "about:blank" && document.readyState === "complete"';
    await this.until(isLoaded, 120_000);
  }

  /** A redirect or a form can replace the page during an evaluation. The condition then applies to the new page. */
  async until(condition: string, timeoutMs: number = 60_000): Promise<void> {
    const isMet = (): Promise<boolean> =>
      this.evaluate(condition).then(
        (value) => value === true,
        (error: Error) => {
          if (/target navigated|execution context/i.test(error.message)) return false;
          throw error;
        },
      );
    await eventually(condition, isMet, timeoutMs);
  }

  async evaluate(expression: string): Promise<unknown> {
    return (
      await this.send<{ result: { value: unknown } }>("Runtime.evaluate", {
        expression,
        returnByValue: true,
      })
    ).result.value;
  }

  /** What a reader sees. */
  async text(selector: string): Promise<string> {
    return String(
      await this.evaluate(`document.querySelector(${JSON.stringify(selector)})?.innerText`),
    );
  }

  async close(): Promise<void> {
    const exited = once(this.#child, "exit");
    process.kill(-this.#child.pid!, "SIGKILL");
    await exited;
    rmSync(this.#dir, { recursive: true, force: true, maxRetries: 10 });
  }
}
