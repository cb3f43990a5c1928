/** @module The flags, progress messages and tables of the benchmarks. */
import { parseArgs } from "node:util";

/** What was typed behind the flags; each throws a RangeError that says what it expected. */
interface Typed<Name extends string> {
  number(name: Name, usual: number, most: number, least?: number): number;
  numbers(name: Name, usual: string, most: number): number[];
  text(name: Name): string | undefined;
  list(name: Name, usual: string, known?: readonly string[]): string[];
}

/** Undefined after --help, or when something is wrong with what was typed. */
export function readFlags<Name extends string, Options>(
  usage: string,
  names: readonly Name[],
  read: (typed: Typed<Name>) => Options,
): Options | undefined {
  try {
    const flags = Object.fromEntries(names.map((name) => [name, { type: "string" } as const]));
    const given: Record<string, unknown> = parseArgs({
      options: { ...flags, help: { type: "boolean" } },
    }).values;
    if (given["help"] !== true) return read(typedOf(given));
    console.log(usage);
  } catch (error) {
    console.error(`${error instanceof Error ? error.message : String(error)}\n\n${usage}`);
    process.exitCode = 1;
  }
  return undefined;
}

/** For a benchmark without flags. Exits after --help, or if anything else was typed. */
export function readNoFlags(usage: string): void {
  if (readFlags(usage, [], () => true) === undefined) process.exit();
}

function typedOf(given: Readonly<Record<string, unknown>>): Typed<string> {
  return {
    number(name, usual, most, least = 1) {
      const wanted = Number(given[name] ?? usual);
      if (Number.isSafeInteger(wanted) && wanted >= least && wanted <= most) return wanted;
      throw new RangeError(`--${name}: expected a number from ${least} to ${most}`);
    },
    numbers(name, usual, most) {
      const wanted = this.list(name, usual).map(Number);
      if (wanted.every((one) => Number.isInteger(one) && one >= 1 && one <= most))
        return [...new Set(wanted)];
      throw new RangeError(`--${name}: expected numbers from 1 to ${most}, separated by commas`);
    },
    text(name) {
      const text = given[name];
      return typeof text === "string" ? text : undefined;
    },
    list(name, usual, known) {
      const text = given[name];
      const wanted = (typeof text === "string" ? text : usual).split(",");
      const wrong = wanted.find((one) => known?.includes(one) === false);
      if (known === undefined || wrong === undefined) return wanted;
      throw new RangeError(`--${name}: expected some of ${known.join(", ")}, got ${wrong}`);
    },
  };
}

/** Progress, apart from the results. */
export function note(text: string): void {
  process.stderr.write(`${text}\n`);
}

/** In Markdown. */
export function tableOf(head: readonly string[], rows: readonly (readonly unknown[])[]): string {
  return [head, head.map(() => "---"), ...rows]
    .map((cells) => `| ${cells.join(" | ")} |`)
    .join("\n");
}
