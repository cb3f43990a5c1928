/**
 * @module Messages and questions for the person at the terminal. They go to stderr, so that stdout carries only results.
 */
import { createInterface } from "node:readline/promises";
import { printable, oneLine } from "../util/one-line.js";

/** Escapes all control characters except line feeds. */
export function printMessage(text: string): void {
  process.stderr.write(`${printable(text)}\n`);
}

export function printWarning(text: string): void {
  printMessage(oneLine(`warning: ${text}`));
}

/** Prints a message to stderr only if that is a terminal. */
export function printIfTerminal(text: string): void {
  if (process.stderr.isTTY) printMessage(text);
}

export async function prompted(question: string): Promise<string> {
  const terminal = createInterface({ input: process.stdin, output: process.stderr });
  try {
    return await terminal.question(question);
  } finally {
    terminal.close();
  }
}
