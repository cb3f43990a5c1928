/** @module The data that the HTML report shows. */
import type { AuditSummary, Finding, KeyOperation, Statistics } from "../../audit/index.js";

export interface Report {
  readonly cluster: string;
  readonly madeAt: Date;
  /** What was asked for, as a person wrote it: "--since 2026-03-01". */
  readonly scope: readonly string[];
  readonly isRecombined: boolean;
  readonly summary: AuditSummary;
  readonly statistics: Statistics;
  /** The first ones; `summary` counts them all. */
  readonly findings: readonly Finding[];
  /** Of the whole audit log, whatever the scope. */
  readonly operations: readonly KeyOperation[];
  /** `named`: the nodes that any finding names. */
  readonly nodes: Readonly<
    Record<"culprits" | "suspects" | "named" | "retired", ReadonlySet<string>>
  >;
}
