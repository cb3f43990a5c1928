/**
 * @module Runs the real entry point of `thsm` again and again, for commands.ts. A command ends as it does in a process of its
 * own: when nothing is left in the event loop. If it has changed the process for good, the process ends with it.
 */
import { flushCompileCache } from "node:module";
import { pathToFileURL } from "node:url";

export interface CommandRequest {
  readonly program: string;
  readonly words: readonly string[];
  readonly env: NodeJS.ProcessEnv;
  readonly cwd: string;
  /** Follows the command's output on both streams, with the exit code and a line feed. */
  readonly marker: string;
}

const signals = ["SIGINT", "SIGTERM", "SIGHUP", "SIGUSR1"];

function lastingState(): string {
  const { readableFlowing, destroyed } = process.stdin;
  const hooks = process.listenerCount("exit");
  return [process.geteuid?.(), process.getegid?.(), readableFlowing, destroyed, hooks].join();
}

async function serve({ program, words, env, cwd, marker }: CommandRequest): Promise<void> {
  const before = lastingState();
  for (const name of Object.keys(process.env)) delete process.env[name];
  Object.assign(process.env, env);
  process.chdir(cwd);
  process.argv = [process.execPath, program, ...words];
  process.channel?.unref();
  // A new URL evaluates the entry point again. What it imports stays loaded.
  await import(`${pathToFileURL(program).href}?${marker}`);
  process.once("beforeExit", () => {
    if (lastingState() !== before) return;
    for (const signal of signals) process.removeAllListeners(signal);
    // Node.js would write the cache at the exit, but this process is killed.
    flushCompileCache();
    // An idle process must not keep a test's file system busy.
    process.chdir("/");
    const end = `${marker}${process.exitCode ?? 0}\n`;
    process.exitCode = undefined;
    process.channel?.ref();
    process.stdout.write(end);
    process.stderr.write(end);
  });
}

process.on("message", (request: CommandRequest) => void serve(request));
