/** @module Parses a time that a flag specifies. */
import { HsmError } from "../errors.js";

/** All output is in UTC, so a time without a zone is read as UTC too. */
export function timeOf(text: string): number {
  const isBare = /^\s*\d{4}-\d\d-\d\d[T ]\d\d:\d\d(?::\d\d(?:\.\d+)?)?\s*$/.test(text);
  const ms = Date.parse(isBare ? `${text.trim()}Z` : text);
  if (Number.isNaN(ms)) {
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      `${JSON.stringify(text)} is not a valid time; use the form 2026-03-01T12:00:00Z`,
    );
  }
  return ms;
}
