/** @module Which test file runs in which tier, as `test/tiers.toml` says. */
import { readFileSync } from "node:fs";
import { parse } from "smol-toml";
import { tiers, type Tier } from "../support/slow.js";

type List = "gate" | "all" | "once" | "first" | "alone";
export const lists = parse(
  readFileSync(new URL("../../../test/tiers.toml", import.meta.url), "utf8"),
) as Record<List, string[]>;

function isIn(list: List, file: string): boolean {
  return lists[list].includes(file.replace(/^(?:dist\/)?test\/(.*)\.test\.[jt]s$/, "$1"));
}

export function isSystemTest(file: string): boolean {
  return /^(dist\/)?test\/system\//.test(file);
}

/** The lowest tier that runs the file. */
export function tierOf(file: string): Tier {
  if (isIn("all", file)) return "all";
  return isSystemTest(file) || isIn("gate", file) ? "gate" : "quick";
}

export function runsOnce(file: string): boolean {
  return isIn("once", file);
}

export function runsAlone(file: string): boolean {
  return isIn("alone", file);
}

/** Long files come first, so that no core is idle at the end. `SLOW=1` includes every file, but no system test in `npm test`. */
export function filesOfTier(files: readonly string[], tier: Tier, isSlow: boolean): string[] {
  const isIncluded = (file: string): boolean =>
    isSlow
      ? tier !== "quick" || !isSystemTest(file)
      : tiers.indexOf(tierOf(file)) <= tiers.indexOf(tier);
  const rankOf = (file: string): number =>
    [isIn("first", file), isSystemTest(file), tierOf(file) !== "quick", true].indexOf(true);
  return files.filter(isIncluded).toSorted((one, other) => rankOf(one) - rankOf(other));
}
