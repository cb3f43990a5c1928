/** @module Escapes untrusted text, such as names, labels and reasons, for display on a terminal. */

/** Escapes control characters, line breaks, bidirectional marks and invisible characters. */
export function oneLine(text: string): string {
  return text.replaceAll(/[\p{C}\u2028\u2029]/gu, shown);
}

/** Quotes untrusted text. Collapses whitespace, with which a sender could imitate lines of our output. */
export function quoted(text: string): string {
  return oneLine(JSON.stringify(text.replaceAll(/\s+/g, " ")));
}

/** `oneLine` for each line of a text. Tabs stay. */
export function printable(text: string): string {
  return text.replaceAll(/[^\n\t]+/g, oneLine);
}

/** Escapes the controls that `JSON.stringify` leaves, such as C1 and bidirectional marks. The value stays the same. */
export function escapeJson(json: string): string {
  return json.replaceAll(/(?!\n)[\p{C}\u2028\u2029]/gu, (character) =>
    character.replaceAll(
      /[^]/g,
      (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`,
    ),
  );
}

function shown(character: string): string {
  return `\\u{${character.codePointAt(0)?.toString(16)}}`;
}
