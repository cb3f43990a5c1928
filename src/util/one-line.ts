/** @module Words of others on a terminal. Names, labels and reasons are whatever their senders wrote. */

/** The text as one line: what controls a terminal, breaks lines, turns direction or cannot be seen is shown by number. */
export function oneLine(text: string): string {
  return text.replaceAll(/[\p{C}\u2028\u2029]/gu, shown);
}

/** Somebody's sentence as such: out of spaces he could make what looks like lines of ours. */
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
