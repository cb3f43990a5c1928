/** @module Finds the words that a browser has broken across lines. */

/** An expression for `Browser.evaluate`, which lists such words in the elements that match the selector. */
export function brokenWords(selector: string): string {
  return String.raw`[...document.querySelectorAll(${JSON.stringify(selector)})]
    .flatMap(({ childNodes }) => [...childNodes].filter((one) => one instanceof Text))
    .flatMap((text) => [...text.data.matchAll(/[\w.]+/g)].flatMap(({ 0: word, index }) => {
      const range = new Range();
      range.setStart(text, index);
      range.setEnd(text, index + word.length);
      return new Set([...range.getClientRects()].map(({ top }) => top)).size > 1 ? word : [];
    }))`;
}
