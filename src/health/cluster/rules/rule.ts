/** @module What a rule of `thsm status` is: a pure function from the view to findings. */
import { groupKeys, keysText, type NamedKey } from "../../../base/util/key-groups.js";
import type { StatusFinding, WarningCode } from "../../findings.js";
import type { NamedRecord, View } from "../view.js";

/** A note is no reason for an alarm. */
export type Finding = StatusFinding | { readonly code: "note"; readonly text: string };
export type Findings = Iterable<Finding>;
export type Rule = (view: View) => Findings;

export function note(text: string): Finding {
  return { code: "note", text };
}

export function applyRules(
  rules: readonly Rule[],
  view: View,
): { findings: StatusFinding[]; notes: string[] } {
  const all = rules.flatMap((rule) => [...rule(view)]);
  return {
    findings: all.filter((one) => one.code !== "note"),
    notes: all.flatMap(({ code, text }) => (code === "note" ? text : [])),
  };
}

export function listActive({ records }: View): NamedRecord[] {
  return records.filter(({ state }) => state === "active");
}

/** What follows the name of an affected key. */
export type KeyText = string | false | undefined;

/** One warning for all keys that have the same text. */
export function warnOfKeys<T extends NamedKey>(
  code: WarningCode,
  keys: readonly T[],
  describe: (key: T) => KeyText,
): StatusFinding[] {
  return groupKeys(keys, (key) => describe(key) || undefined).map(([text, group]) => ({
    code,
    text: `${keysText(group)}${text}`,
    keys: group.map(({ keyId }) => keyId),
  }));
}

/** A rule that looks at each active key. */
export function eachKey(
  code: WarningCode,
  describe: (key: NamedRecord, view: View) => KeyText,
): Rule {
  return (view) => warnOfKeys(code, listActive(view), (key) => describe(key, view));
}

/** The NATS servers that answer, for a finding's `runOn`. */
export function listAnswering({ greetings }: View): string[] {
  return greetings.flatMap(({ name }) => name ?? []);
}
