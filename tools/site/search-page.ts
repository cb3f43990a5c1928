/** @module The script of search.html. It shows the results while the reader types. */
import MiniSearch from "minisearch";
import { indexOptions, search, termsOf, wordPattern, type Entry } from "./search.js";

declare const searchIndex: string;

const index = MiniSearch.loadJSON<Entry>(searchIndex, indexOptions);
const input = document.querySelector("input")!;
const excerptWords = 40;

function element(tag: string, ...children: (Node | string)[]): HTMLElement {
  const created = document.createElement(tag);
  created.append(...children);
  return created;
}

/** The part of the text with the most different terms, which are marked. */
function excerpt(text: string, terms: readonly string[]): (Node | string)[] {
  const words = text.split(/\s+/);
  const hits = words.map((word) =>
    (word.match(wordPattern) ?? []).flatMap(termsOf).find((term) => terms.includes(term)),
  );
  const scores = hits.map((hit, at) =>
    hit ? new Set(hits.slice(at, at + excerptWords - 10)).size : 0,
  );
  const best = scores.indexOf(Math.max(...scores));
  const start = best < 10 ? 0 : best - 6;
  const shown = words
    .slice(start, start + excerptWords)
    .flatMap((word, at) => [hits[start + at] ? element("mark", word) : word, " "]);
  return [start > 0 ? "… " : "", ...shown, start + excerptWords < words.length ? "…" : ""];
}

function show(): void {
  const results = search(index, input.value);
  const items = results.slice(0, 25).map(({ url, title, parents, text, terms }) => {
    const link = element("a", title);
    link.setAttribute("href", url);
    return element("li", element("small", parents), link, element("p", ...excerpt(text, terms)));
  });
  document.querySelector("#results")!.replaceChildren(...items);
  // A phone's field may be too narrow for the query.
  const query = `“${input.value.trim()}”`;
  const count =
    items.length === 0
      ? `No section matches ${query}.`
      : `The best ${items.length} of ${results.length} matches for ${query}.`;
  document.querySelector("#count")!.textContent =
    input.value.trim() === "" ? "Enter words, a question or an error code." : count;
}

/** The arrow keys move through the field and the results. Escape returns to the field, and then empties it. */
function onKey(event: KeyboardEvent): void {
  const stops = [input, ...document.querySelectorAll<HTMLElement>("#results a")];
  const at = stops.indexOf(event.target as HTMLElement);
  const next = { ArrowDown: at + 1, ArrowUp: at - 1, Escape: 0 }[event.key];
  const isModified = event.altKey || event.ctrlKey || event.metaKey || event.shiftKey;
  if (at < 0 || next === undefined || isModified || event.isComposing) return;
  event.preventDefault();
  if (event.key === "Escape" && at === 0) {
    input.value = "";
    show();
  }
  stops[next]?.focus();
  if (next > 0) stops[next]?.parentElement!.scrollIntoView({ block: "nearest" });
}

document.addEventListener("keydown", onKey);
input.value = new URLSearchParams(location.search).get("q") ?? "";
input.addEventListener("input", show);
// The browser's back button then returns to these results.
input.addEventListener("change", () =>
  history.replaceState(null, "", `?q=${encodeURIComponent(input.value)}`),
);
input.focus();
show();
