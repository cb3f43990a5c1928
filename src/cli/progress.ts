/**
 * A progress line on the terminal. Without a terminal nothing is shown, because cron would mail the output.
 *
 * @module
 */
import { oneLine } from "../base/util/one-line.js";

export interface Progress {
  update(text: string): void;
  /** Replaces the line with a final message. */
  end(text: string): void;
}

const refreshMs = 250;
const frames = ["|", "/", "-", "\\"] as const;

/** Starts a progress display on stderr, with the seconds that have passed. */
export function showProgress(): Progress {
  if (!process.stderr.isTTY) return { update: () => undefined, end: () => undefined };
  const startedMs = Date.now();
  let current = "";
  let frame = 0;

  const draw = (): void => {
    // Draw nothing before the first update, because a passphrase prompt may be on the screen.
    if (current === "") return;
    const seconds = ((Date.now() - startedMs) / 1000).toFixed(0);
    process.stderr.write(
      `\r\u001B[K${frames[frame++ % frames.length]} ${oneLine(current)} (${seconds} s)`,
    );
  };
  const timer = setInterval(draw, refreshMs);

  return {
    update(text) {
      if (text === current) return;
      current = text;
      draw();
    },
    end(text) {
      clearInterval(timer);
      const seconds = ((Date.now() - startedMs) / 1000).toFixed(1);
      process.stderr.write(`\r\u001B[K${oneLine(text)} after ${seconds} s\n`);
    },
  };
}
