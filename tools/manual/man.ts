/** @module Man pages, in the macros of man(7). They have no date or version, so that a build is reproducible. */
import type { CommandInfo, DaemonInfo, Parameter } from "./commands.js";
import type { FileInfo } from "./configuration.js";

const manual = "The manual is in /usr/share/doc/threshold-hsm/docs/.";

export function pageNameOf({ path }: Pick<CommandInfo, "path">): string {
  return path.replaceAll(" ", "-");
}

export function commandPage(command: CommandInfo): string {
  const { path, usage, description, operands, flags, commands, notes } = command;
  const parent = path.split(" ").slice(0, -1).join(" ");
  const below = commands.map((one) => ({ ...one, term: `${pageNameOf(one)}(1)` }));
  return page(pageNameOf(command), 1, description, {
    SYNOPSIS: [`\\fB${escaped(path)}\\fR ${escaped(usage)}`],
    COMMANDS: below.flatMap(item),
    ARGUMENTS: operands.flatMap(item),
    OPTIONS: flags.flatMap(item),
    DESCRIPTION: notes === "" ? [] : notes.split("\n\n").flatMap(paragraph),
    "SEE ALSO": [
      parent === ""
        ? "\\fBthsm\\-node\\fR(8), \\fBthsm\\-agent\\fR(8), \\fBthsm\\-pkcs11d\\fR(8)."
        : `\\fB${escaped(pageNameOf({ path: parent }))}\\fR(1).`,
      escaped(manual),
    ],
  });
}

export function daemonPage({ name, description, help }: DaemonInfo): string {
  return page(name, 8, description, {
    DESCRIPTION: verbatim(help.trimEnd()),
    "SEE ALSO": ["\\fBthsm\\fR(1).", escaped(manual)],
  });
}

export function filePage({ name, blocks, rules }: FileInfo): string {
  return page(`thsm-${name}`, 5, `the configuration file ${name} of Threshold HSM`, {
    DESCRIPTION: blocks.flatMap((block) =>
      typeof block === "string" ? paragraph(block) : block.flatMap(item),
    ),
    NOTES: rules.flatMap(paragraph),
    "SEE ALSO": ["\\fBthsm\\fR(1).", escaped(manual)],
  });
}

function page(
  name: string,
  section: number,
  description: string,
  sections: Record<string, readonly string[]>,
): string {
  return [
    `.TH ${escaped(name.toUpperCase())} ${section} "" "Threshold HSM" "Threshold HSM"`,
    // A flag or a file name must not be hyphenated.
    ".nh",
    ".ad l",
    ".SH NAME",
    `${escaped(name)} \\- ${escaped(description)}`,
    ...Object.entries(sections).flatMap(([title, lines]) =>
      lines.length === 0 ? [] : [`.SH "${title}"`].concat(lines),
    ),
    "",
  ].join("\n");
}

function item({ term, description }: Pick<Parameter, "term" | "description">): string[] {
  return [".TP", `\\fB${escaped(term)}\\fR`, escaped(description)];
}

/** Indented lines are examples or lists, whose layout matters. */
function paragraph(text: string): string[] {
  return [".PP", ...(/^ /m.test(text) ? verbatim(text) : [escaped(text)])];
}

function verbatim(text: string): string[] {
  return [".nf", escaped(text), ".fi"];
}

/** troff would otherwise print typographic hyphens and quotes, which a shell does not accept. */
function escaped(text: string): string {
  const glyphs: Record<string, string> = {
    "\\": "\\e",
    "-": "\\-",
    "'": "\\(aq",
    "`": "\\(ga",
    "~": "\\(ti",
    "^": "\\(ha",
  };
  const codeOf = (one: string): string =>
    (one.codePointAt(0) ?? 0).toString(16).toUpperCase().padStart(4, "0");
  return text
    .replaceAll(/[\\'`~^-]|\P{ASCII}/gu, (one) => glyphs[one] ?? `\\[u${codeOf(one)}]`)
    .replaceAll(/^\./gm, "\\&.");
}
