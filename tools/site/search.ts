/** @module How the search splits and ranks text. The generator and the browser must use the same rules. */
import type MiniSearch from "minisearch";
import type { Options, SearchOptions, SearchResult } from "minisearch";
import { stemmer } from "stemmer";

export interface Entry {
  readonly id: number;
  readonly url: string;
  readonly title: string;
  readonly parents: string;
  readonly text: string;
  readonly weight: number;
}

export interface Result extends Entry, Pick<SearchResult, "score" | "terms"> {}

const stopWords = new Set(
  `a an and are as at be by can could did do does for from get has have how i if in is it its me much must my need of on or our
  s should so that the their there this to was we what when where which why will with would you your`.split(
    /\s+/,
  ),
);

/** A query for a word before the colon also finds those after it. Without a colon, each word finds all others. */
const synonyms = [
  "host machine server vm computer box",
  "failover takeover standby switchover",
  "ha redundancy redundant spof: standby takeover survives",
  "migrate migration transition existing: move import",
  "import: move",
  "many number minimum smallest fewest: layout prerequisites",
  "cost price expensive cheap: layout sizing prerequisites",
  "requirements prerequisites hardware specs ram cpu memory: sizing prerequisites layout",
  "uninstall quit: leave shut",
  "deploy deployment provision: install production",
  "beginner quickstart demo evaluate: tutorial",
  "docker podman kubernetes k8s: containers",
  "os distribution distro ubuntu rhel: platforms",
  "password: pin passphrase",
  "stolen hacked breach leaked intruder: compromised",
  "dead died dies crashed broken failed: lost",
  "forgot forget: forgotten",
  "delete remove: destroy",
  "remove decommission: retire",
  "create new: generate",
  "rotate roll rotation: rollover",
  "expire expiry: renewal",
  "update patch: upgrade",
  "downgrade rollback: return",
  "speed throughput fast slow latency: performance",
  "employee admin staff: administrator",
  "offline outage: down",
  "nagios icinga grafana alarm healthcheck: monitoring alerts",
  "slave: secondary",
  "master: source",
  "domain: zone",
  "registrar: parent ds",
].map((line) => {
  const [typed = [], found = typed] = line
    .split(": ")
    .map((words) => words.split(" ").map(stemmer));
  return { typed, found };
});
/** The word that the reader typed counts for more. */
const synonymWeight = 0.8;

export const wordPattern = /\d+(?:\.\d+)+|[\p{L}\p{N}_]+/gu;

/** A name such as ERR_WRONG_PIN or refreshDays counts as a whole, and also by its parts. */
export function termsOf(word: string): string[] {
  const parts = word.split(/_|(?<=[a-z])(?=[A-Z][a-z])/);
  return [...new Set([word, ...parts].map((one) => one.toLowerCase()))]
    .filter((one) => one !== "" && !stopWords.has(one))
    .map(stemmer);
}

/** A phrase such as "takes over" counts as one word, in a page as in a query. */
function wordsOf(text: string): string[] {
  return (
    text
      .replaceAll(/\b(?:takes?|taken|taking|took) over\b/gi, "takeover")
      .replaceAll(/\b(fail|switch)s?[ -]over\b/gi, "$1over")
      .replaceAll(/\b(back|set)[ -]up\b/gi, "$1up")
      .replaceAll(/\bhigh(?:ly)?[ -]availab\w+/gi, "HA")
      .replaceAll(/\bwhat (?:you|do I|do we) need\b/gi, "prerequisites")
      .replaceAll(/\bget(?:ting)? started\b/gi, "tutorial")
      .replaceAll(/\b(?:stop|quit) using (?:Threshold HSM|thsm|the cluster)\b/gi, "leave cluster")
      .replaceAll(/\b(?:migrat|mov)\w* (?:away|off)\b/gi, "leave cluster")
      .replaceAll(
        /\b(?:(?:lost|dead) (?:a )?node|node (?:has |is )?(?:died|dead))\b/gi,
        "$& replace",
      )
      .replaceAll(/\bVMs\b/gi, "VM")
      .match(wordPattern) ?? []
  );
}

export const indexOptions: Options<Entry> = {
  fields: ["title", "parents", "text"],
  storeFields: ["url", "title", "parents", "text", "weight"],
  tokenize: wordsOf,
  processTerm: termsOf,
};

/** The entries that have the word or a synonym. Only the best of these counts, however many an entry has. */
function matchesOf(index: MiniSearch<Entry>, word: string): Result[] {
  const others = synonyms.flatMap(({ typed, found }) => (typed.includes(word) ? found : []));
  const find = (term: string, options: SearchOptions = {}): Result[] => {
    const results = index.search(term, {
      processTerm: (asIs) => asIs,
      boost: { title: 2.5, parents: 0.7 },
      boostDocument: (_id, _term, stored) =>
        (stored?.["weight"] as number) * (term === word ? 1 : synonymWeight),
      ...options,
    }) as unknown as Result[];
    return results;
  };
  const all = [...new Set([word, ...others])].flatMap((term) => find(term));
  // An unknown word is unfinished or mistyped.
  if (all.length === 0) return find(word, { prefix: true, fuzzy: 0.25 });
  const ascending = all.toSorted((one, other) => one.score - other.score);
  return [...new Map(ascending.map((one) => [one.id, one])).values()];
}

export function search(index: MiniSearch<Entry>, query: string): Result[] {
  const found = new Map<number, Result & { rarity: number }>();
  for (const word of new Set(wordsOf(query).flatMap(termsOf))) {
    const matches = matchesOf(index, word);
    const rarity = Math.log(index.documentCount / (matches.length + 1));
    for (const match of matches) {
      const before = found.get(match.id) ?? { score: 0, terms: [], rarity: 0 };
      found.set(match.id, {
        ...match,
        score: before.score + match.score,
        terms: [...before.terms, ...match.terms],
        rarity: before.rarity + rarity,
      });
    }
  }
  // An entry that has more of the words comes first, and a rare word counts for more than a common one.
  const rankOf = ({ score, rarity }: { score: number; rarity: number }): number =>
    score * rarity ** 1.5;
  return [...found.values()].toSorted((one, other) => rankOf(other) - rankOf(one));
}
