/**
 * @module Structured logging: one JSON line per event, on standard error. docs/reference/log-events.md lists the events.
 * Callers must pass no secret. The redaction below is only a second line of defence.
 */
import { pino } from "pino";
import { escapeJson } from "./util/one-line.js";

/**
 * `fields.event` is the line's name. Alerts match on it, so a released name never changes, and no other field may be
 * called `event`. The message may be reworded.
 */
export interface Logger {
  debug(fields: object, message: string): void;
  info(fields: object, message: string): void;
  warn(fields: object, message: string): void;
  error(fields: object, message: string): void;
  child(fields: object): Logger;
}

export const logLevels = ["debug", "info", "warn", "error", "silent"] as const;
export type LogLevel = (typeof logLevels)[number];

/** A logger whose lines carry `process: name`. `THSM_LOG_LEVEL` overrides the level. */
export function createLogger(name: string, level: LogLevel = "info"): Logger {
  const wanted = process.env["THSM_LOG_LEVEL"];
  return pino(
    {
      base: { process: name },
      level: logLevels.find((known) => known === wanted) ?? level,
      timestamp: pino.stdTimeFunctions.isoTime,
      redact: ["secret", "share", "pin", "*.secret", "*.share", "*.pin"],
      hooks: { streamWrite: escapeJson },
    },
    pino.destination({ dest: 2, sync: true }),
  );
}

/** Discards all output. */
export const silentLogger: Logger = {
  debug() {},
  info() {},
  warn() {},
  error() {},
  child: () => silentLogger,
};
