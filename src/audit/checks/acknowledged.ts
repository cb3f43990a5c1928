/** @module Turns the findings that the auditor has acknowledged into notes. */
import { hash } from "node:crypto";
import { toFinding, type Finding, type FindingFacts } from "./findings.js";

export interface Acknowledgement {
  readonly cluster: string;
  readonly auditor: string;
  readonly time: string;
  readonly reason: string;
  readonly findings: readonly Finding[];
}

/** The same in every audit that reports this finding. */
export function findingId({ code, stream, seq, text, basis = text }: FindingFacts): string {
  return hash("sha256", JSON.stringify([code, stream, seq, basis]));
}

/** A finding as it was before `Acknowledged.apply`. */
export function unacknowledged(finding: Finding): FindingFacts {
  const { severity: _, acknowledged, ...facts } = finding;
  if (acknowledged === undefined) return facts;
  return {
    ...facts,
    code: acknowledged.code,
    text: facts.text.slice(prefixOf(acknowledged).length),
  };
}

function prefixOf({ auditor, time, reason, code }: NonNullable<Finding["acknowledged"]>): string {
  return `auditor ${auditor} at ${time} (${reason}): ${code}: `;
}

export class Acknowledged {
  /** By finding id. A finding that was acknowledged once is covered once, so that a repetition is reported. */
  readonly #unused = new Map<string, Acknowledgement[]>();

  constructor(all: readonly Acknowledgement[] = []) {
    for (const one of all) {
      for (const id of one.findings.map(findingId)) this.#unused.getOrInsert(id, []).push(one);
    }
  }

  /** The note that replaces the finding, or the finding itself. */
  apply(finding: Finding): Finding {
    const found = this.#unused.get(findingId(finding))?.pop();
    if (found === undefined) return finding;
    const { auditor, time, reason } = found;
    const { code, severity: _, ...facts } = finding;
    const acknowledged = { code, auditor, time, reason };
    const text = prefixOf(acknowledged) + finding.text;
    return { ...toFinding({ ...facts, code: "AUDIT_ACKNOWLEDGED", text }), acknowledged };
  }
}
