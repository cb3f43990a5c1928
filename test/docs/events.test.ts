/** @module docs/log-events.md has every event that nodes and daemons log, as the code writes them. */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { expectTables, tableOf } from "./tables.js";

const page = "docs/log-events.md";

/** By folder: who says it. */
const speakers: Readonly<Record<string, string>> = {
  node: "node",
  "pkcs11-bridge": "daemon",
  client: "daemon",
  streams: "all",
};

interface Event {
  readonly text: string;
  readonly level: string;
  readonly by: Set<string>;
  readonly fields: Set<string>;
}

/** The text between a bracket and the one that closes it. */
function inside(code: string, from: number): string {
  let depth = 0;
  for (let at = from; at < code.length; at++) {
    const one = code[at] ?? "";
    if ("([{".includes(one)) depth += 1;
    else if (")]}".includes(one) && --depth === 0) return code.slice(from + 1, at);
    else if (one === '"' || one === "`") at = code.indexOf(one, at + 1);
  }
  throw new Error(`nothing closes: ${code.slice(from, from + 80)}`);
}

/** Names of an object literal's own properties. */
function fieldsOf(literal: string): string[] {
  const own = literal.replaceAll(/\([^()]*(?:\([^()]*\)[^()]*)*\)|\{[^{}]*\}/g, "");
  return own.split(",").flatMap((part) => /^\s*(\w+)\s*(?::|$)/.exec(part)?.[1] ?? []);
}

function eventsIn(folder: string, by: string, all: Map<string, Event>): void {
  for (const file of readdirSync(folder, { recursive: true, encoding: "utf8" })) {
    if (!file.endsWith(".ts")) continue;
    const code = readFileSync(join(folder, file), "utf8");
    for (const { 1: level = "", index, 0: call } of code.matchAll(/\blog\.(info|warn|error)\(/g)) {
      const args = inside(code, index + call.length - 1).trim();
      const parts = /^\{\s*event: "([\w-]+)",?([^]*)\},\s*"([^"]+)",?$/.exec(args);
      if (parts === null)
        throw new Error(
          `${file}: write log.${level}({ event: "name", … }, "message"), not ${args}`,
        );
      const [, name = "", literal = "", text = ""] = parts;
      const facts = code.indexOf("{", code.lastIndexOf("const facts = {", index));
      const fields = fieldsOf(literal.includes("...facts") ? inside(code, facts) : literal);
      expect(fields, `${file}: a field overwrites the name ${name}`).not.to.include("event");
      const known = all.get(name) ?? { text, level, by: new Set(), fields: new Set() };
      expect(known.text, `two events are named ${name}`).to.equal(text);
      known.by.add(by);
      for (const field of fields) known.fields.add(field);
      all.set(name, known);
    }
  }
}

describe(page, () => {
  it("has every event with its fields", async () => {
    const all = new Map<string, Event>();
    for (const [folder, by] of Object.entries(speakers)) eventsIn(join("src", folder), by, all);
    expect(all.size).to.be.above(50);
    const rows = [...all]
      .toSorted(([one], [other]) => (one < other ? -1 : 1))
      .map(([name, { text, level, by, fields }]) => [
        `\`${name}\``,
        level,
        by.size > 1 ? "all" : [...by].join(),
        [...fields].map((field) => `\`${field}\``).join(" "),
        text,
      ]);
    const titles = ["event", "level", "from", "fields", "msg"];
    await expectTables(page, { "events of node and daemon": tableOf(titles, rows) });
  });
});
