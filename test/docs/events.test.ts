/** @module docs/reference/log-events.md has every event that nodes and daemons log, as the code writes them. */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { expectTables, tableOf } from "./tables.js";

const page = "docs/reference/log-events.md";

/** The program that logs the events of each file or folder. */
const speakers: Readonly<Record<string, string>> = {
  node: "node",
  "identity/approvals": "node",
  "pkcs11-bridge": "daemon",
  client: "daemon",
  agent: "agent",
  knot: "knot-watch",
  streams: "both",
  "base/metrics": "both",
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

function sourcesAt(path: string): string[] {
  if (path.endsWith(".ts")) return [path];
  const names = readdirSync(path, { recursive: true, encoding: "utf8" });
  return names.filter((name) => name.endsWith(".ts")).map((name) => join(path, name));
}

function eventsIn(path: string, by: string, all: Map<string, Event>): void {
  for (const file of sourcesAt(path)) {
    const code = readFileSync(file, "utf8");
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

/** Whether the message has no word of substance that the event's name lacks. */
function repeats(name: string, text: string): boolean {
  const stems = (words: string): string[] =>
    (words.toLowerCase().match(/[a-z]+/g) ?? [])
      .filter((word) => !/^(an?|the|this|s|is|was|has|of|to|for|from|in|with|its)$/.test(word))
      .map((word) => word.slice(0, 4));
  return stems(text).every((stem) => stems(name).includes(stem));
}

describe(page, () => {
  it("documents every event with its fields", async () => {
    const all = new Map<string, Event>();
    for (const [path, by] of Object.entries(speakers)) eventsIn(join("src", path), by, all);
    expect(all.size).to.be.above(50);
    const events = [...all].toSorted(([one], [other]) => (one < other ? -1 : 1));
    const tables = [...new Set(Object.values(speakers))].map((speaker) => {
      const rows = events
        .filter(([, { by }]) => (by.size > 1 ? "both" : [...by].join()) === speaker)
        .map(([name, { text, level, fields }]) => [
          `\`${name}\``,
          level,
          [...fields].map((field) => `\`${field}\``).join(" "),
          repeats(name, text) ? "" : text,
        ]);
      return [`events of ${speaker}`, tableOf(["Event", "Level", "Fields", "Message"], rows)];
    });
    await expectTables(page, Object.fromEntries(tables) as Record<string, string>);
  });
});
