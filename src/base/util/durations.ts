/** @module Units of time, and durations as people read them. */

export const hourMs = 3_600_000;
export const dayMs: number = 24 * hourMs;
const daySeconds: number = dayMs / 1000;

type Unit = "day" | "hour" | "minute" | "second";

/** Rounded down, in the largest unit that fits twice. `names` replace the units' own, and get no plural ending. */
export function roundedSpan(seconds: number, names: Partial<Record<Unit, string>> = {}): string {
  const [unit, length] = largestUnit(seconds / 2);
  const count = Math.max(0, Math.floor(seconds / length));
  return `${count} ${names[unit] ?? (count === 1 ? unit : `${unit}s`)}`;
}

/** The largest unit that fits, and its length in seconds. */
export function largestUnit(seconds: number): readonly [Unit, number] {
  if (seconds >= daySeconds) return ["day", daySeconds];
  if (seconds >= 3600) return ["hour", 3600];
  return seconds >= 60 ? ["minute", 60] : ["second", 1];
}

/** In seconds, with the spellings of Knot and BIND. As there, a month has 30 days and a year 365. `M` is a month in Knot, but a minute in BIND and zone files, so it is refused. */
const units: ReadonlyMap<string, number> = new Map(
  Object.entries({
    s: 1,
    m: 60,
    mi: 60,
    h: 3600,
    d: daySeconds,
    D: daySeconds,
    w: 7 * daySeconds,
    mo: 30 * daySeconds,
    y: 365 * daySeconds,
    Y: 365 * daySeconds,
  }),
);

/** Parses a number with its unit, such as `21d`. Undefined for any other text. */
export function parseSeconds(text: string): number | undefined {
  const [, count, unit = ""] = /^(\d{1,9})\s?(\D+)$/.exec(text.trim()) ?? [];
  const seconds = units.get(unit);
  return seconds === undefined ? undefined : Number(count) * seconds;
}
