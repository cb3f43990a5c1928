/**
 * A command is a row: its help, its parameters, and a function that returns its result. The types of that function's input
 * follow from the parameters. `register.ts` gives the rows to the parser, and `run.ts` runs one.
 *
 * @module
 */
import type { ClientChoice } from "../admin/member-config.js";

/** An argument or flag. One that needs only `help` may be written as that text. */
export interface Parameter {
  readonly help: string;
  /** A parser that uses `before`, the value so far, makes the flag repeatable. */
  readonly parse?: (text: string, before: never) => unknown;
  readonly choices?: readonly string[];
  /** A value, or a function that finds it on this host. */
  readonly default?: unknown;
  /** The default as a user would type it. */
  readonly defaultText?: string;
  readonly required?: true;
  /** Other flags, by their names in the input. */
  readonly conflicts?: readonly string[];
  /**
   * The answer to a second value, which replaces the first. Without this, only a flag that yields no list causes a warning.
   * Refuse it if it looks like an addition, and the command would succeed without the first value.
   */
  readonly repeated?: "warn" | "refuse";
  /** The command writes this public file, or a request in this directory. See `outputs.ts`. */
  readonly writes?: "file" | "request";
  /** With this flag, the command reads --config after all. */
  readonly needsConfig?: true;
}

export interface Parsed<Value> extends Parameter {
  readonly parse: (text: string, before: never) => Value;
}

/** The keys have the syntax of the help, such as `<file>`, `[keys...]`, `--dry-run` or `-o, --out <file>`. */
export type ParameterTable = Readonly<Record<string, string | Parameter>>;

type CamelCase<Name> = Name extends `${infer Head}-${infer Tail}`
  ? `${Head}${Capitalize<CamelCase<Tail>>}`
  : Name;

type NameOf<Syntax> = Syntax extends `${string}--${infer Name} ${string}`
  ? CamelCase<Name>
  : Syntax extends `--no-${infer Name}`
    ? CamelCase<Name>
    : Syntax extends `--${infer Name}`
      ? CamelCase<Name>
      : Syntax extends `${"<" | "["}${infer Name}...${string}`
        ? Name
        : Syntax extends `${"<" | "["}${infer Name}${">" | "]"}`
          ? Name
          : never;

type ValueOf<Syntax, Declared> = Declared extends { parse: (...texts: never[]) => infer Value }
  ? Value
  : Declared extends { choices: readonly (infer Choice)[] }
    ? Choice
    : Syntax extends `${string}...${string}`
      ? string[]
      : Syntax extends `--${string}]`
        ? string | true
        : Syntax extends `${string}${">" | "]"}`
          ? string
          : boolean;

type AlwaysPresent<Table> = {
  [Syntax in keyof Table]: Syntax extends `<${string}` | `[${string}...]` | `--no-${string}`
    ? Syntax
    : Table[Syntax] extends { default: unknown } | { required: true }
      ? Syntax
      : never;
}[keyof Table];

/** The values of a table's parameters, by their names in camel case. */
export type Input<Table> = {
  readonly [Syntax in AlwaysPresent<Table> as NameOf<Syntax>]: ValueOf<Syntax, Table[Syntax]>;
} & {
  readonly [Syntax in keyof Table as NameOf<Syntax>]?: ValueOf<Syntax, Table[Syntax]>;
};

export interface Result {
  /** The output with --json. */
  readonly value?: unknown;
  /** The output without --json. All control characters are escaped, except line feeds: use `oneLine` for those. */
  readonly text?: string | readonly string[] | undefined;
  /** Messages for stderr, which follow the output. */
  readonly notes?: readonly string[];
  /** The last text of the progress line. */
  readonly ending?: string;
  /** If false, the exit code is 3. */
  readonly isClean?: boolean;
  /** If true, the exit code is 2. */
  readonly hasFailed?: boolean;
}

export interface GlobalOptions extends ClientChoice {
  readonly json?: boolean;
  readonly quiet?: boolean;
}

export interface Context extends GlobalOptions {
  /** The flags on the command line, as opposed to defaults. */
  readonly givenFlags: readonly string[];
  /** Prints a result while the command goes on. */
  readonly report: (result: Result) => void;
  /** Shows a line of progress, which the next result or a failure ends. */
  readonly progress: (text: string) => void;
  readonly endProgress: (text: string) => void;
  /** Keeps the resource of a function such as `withClient` open until the command has printed its result. */
  readonly hold: <T>(lend: (use: (resource: T) => Promise<void>) => Promise<void>) => Promise<T>;
}

interface Described {
  readonly description: string;
  /** A shorter description, for the list of its group. */
  readonly summary?: string;
  /** The text that follows the flags. It starts with an empty line. */
  readonly help?: string;
  /**
   * What --config means: a member's login, for which --as is another spelling, a service's own file, or nothing. The
   * default is the group's, or else "login".
   */
  readonly config?: "login" | "service" | "unused";
}

export interface Row<
  Args = ParameterTable,
  Flags = ParameterTable,
  Values = object,
> extends Described {
  readonly usage?: string;
  readonly args?: Args;
  readonly flags?: Flags;
  /** For the help, where the codes mean more than success and failure. */
  readonly exitCodes?: Readonly<Partial<Record<0 | 2 | 3, string>>>;
  run(input: Values, context: Context): Promise<Result | void>;
}

export interface Group extends Described {
  readonly commands: Readonly<Record<string, Row | Group>>;
}

type NoParameters = Record<symbol, never>;

/** Infers the type of the input of `run`. */
export function command<
  const Args extends ParameterTable = NoParameters,
  const Flags extends ParameterTable = NoParameters,
>(row: Row<Args, Flags, NoInfer<Input<Args> & Input<Flags>>>): Row {
  return row;
}

/** Ends a command with its usage and exit code 1, for a rule that its parameters cannot state. */
export class UsageError extends Error {}
