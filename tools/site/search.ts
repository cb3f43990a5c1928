/** @module How the search splits and ranks text. The generator and the browser must use the same rules. */
import type MiniSearch from "minisearch";
import type { Options, SearchResult } from "minisearch";
import { stemmer } from "stemmer";

export interface Entry {
  readonly id: number;
  readonly url: string;
  readonly title: string;
  readonly parents: string;
  readonly text: string;
  readonly weight: number;
}

export interface Result extends Entry, Pick<SearchResult, "score" | "terms" | "queryTerms"> {}

const stopWords = new Set(
  `a an and are as at be by can could did do does for from get has have how i if in is it its me much must my need of on or our
  s should so that the their there this to was we what when where which why will with would you your`.split(
    /\s+/,
  ),
);

/** Words that readers type, and the manual's term for each. A query looks for both. */
const synonyms = Object.entries({
  compromised: "stolen hacked breach leaked",
  lost: "dead died broken failed",
  forgotten: "forgot forget",
  destroy: "delete remove",
  retire: "remove decommission",
  generate: "create new",
  rollover: "rotate roll rotation",
  renewal: "expire expiry",
  upgrade: "update",
  return: "downgrade rollback",
  sizing: "hardware requirements ram",
  performance: "speed throughput fast latency",
  leave: "uninstall",
  administrator: "employee admin staff",
  down: "offline outage",
}).flatMap(([term, words]) =>
  words.split(" ").map((word) => [stemmer(word), stemmer(term)] as const),
);

export const wordPattern = /\d+(?:\.\d+)+|[\p{L}\p{N}_]+/gu;

/** A name such as ERR_WRONG_PIN or refreshDays counts as a whole, and also by its parts. */
export function termsOf(word: string): string[] {
  const parts = word.split(/_|(?<=[a-z])(?=[A-Z][a-z])/);
  return [...new Set([word, ...parts].map((one) => one.toLowerCase()))]
    .filter((one) => one !== "" && !stopWords.has(one))
    .map(stemmer);
}

export const indexOptions: Options<Entry> = {
  fields: ["title", "parents", "text"],
  storeFields: ["url", "title", "parents", "text", "weight"],
  tokenize: (text) => text.match(wordPattern) ?? [],
  processTerm: termsOf,
};

export function search(index: MiniSearch<Entry>, query: string): Result[] {
  const asIs = { processTerm: (term: string) => term };
  const typed = [...new Set((query.match(wordPattern) ?? []).flatMap(termsOf))];
  const ideas = typed.map((word) => {
    const terms = [word, ...synonyms.flatMap(([one, term]) => (one === word ? term : []))];
    const count = index.search(terms.join(" "), asIs).length;
    return { terms, count, rarity: Math.log(index.documentCount / (count + 1)) };
  });
  // An unknown word is unfinished or mistyped.
  const isUnknown = (term: string): boolean =>
    ideas.some(({ terms, count }) => count === 0 && terms[0] === term);
  const results = index.search(ideas.flatMap(({ terms }) => terms).join(" "), {
    ...asIs,
    boost: { title: 2.5, parents: 0.7 },
    boostDocument: (_id, _term, stored) => stored?.["weight"] as number,
    prefix: isUnknown,
    fuzzy: (term) => isUnknown(term) && 0.25,
  }) as unknown as Result[];
  // MiniSearch multiplies a score by the number of matching words. Rare words must count for more than common ones.
  for (const result of results) {
    const found = ideas.filter(({ terms }) =>
      terms.some((term) => result.queryTerms.includes(term)),
    );
    result.score *=
      found.reduce((sum, { rarity }) => sum + rarity, 0) ** 1.5 / result.queryTerms.length;
  }
  return results.toSorted((one, other) => other.score - one.score);
}
