/** @module Turns the findings that the auditor has acknowledged into notes. */
import { hash } from "node:crypto";
import { toFinding, type Finding } from "./findings.js";

export interface Acknowledgement {
  readonly cluster: string;
  readonly auditor: string;
  readonly time: string;
  readonly reason: string;
  readonly findings: readonly Finding[];
}

/** The same in every audit that reports this finding. */
export function findingId({ code, stream, seq, text, basis = text }: Finding): string {
  return hash("sha256", JSON.stringify([code, stream, seq, basis]));
}

export class Acknowledged {
  /** By finding id. A finding that was acknowledged once is covered once, so that a repetition is reported. */
  readonly #unused = new Map<string, Acknowledgement[]>();

  constructor(all: readonly Acknowledgement[] = []) {
    for (const one of all) {
      for (const id of one.findings.map(findingId))
        this.#unused.set(id, [...(this.#unused.get(id) ?? []), one]);
    }
  }

  /** The note that replaces the finding, or the finding itself. */
  apply(finding: Finding): Finding {
    const found = this.#unused.get(findingId(finding))?.pop();
    if (found === undefined) return finding;
    const { auditor, time, reason } = found;
    const { code, severity: _, ...facts } = finding;
    const text = `auditor ${auditor} at ${time} (${reason}): ${code}: ${finding.text}`;
    const note = toFinding({ ...facts, code: "AUDIT_ACKNOWLEDGED", text });
    return { ...note, acknowledged: { code, auditor, time, reason } };
  }
}
