/** @module The data that the HTML report shows. */
import type {
  AuditSummary,
  Finding,
  KeyOperation,
  Statistics,
  Transcript,
} from "../../../audit/index.js";
import type { KeyExposure } from "../../../client/index.js";
import type { KeyTitle } from "../../../health/key-names.js";
import { titleOf } from "../../../base/util/key-groups.js";
import { shortened } from "../../../base/util/format.js";
import { markup, untrusted, type Html } from "../../../base/html/markup.js";

export interface Report {
  readonly cluster: string;
  readonly madeAt: Date;
  /** The scope flags as the user typed them, such as "--since 2026-03-01". */
  readonly scope: readonly string[];
  readonly isRecombined: boolean;
  readonly summary: AuditSummary;
  readonly statistics: Statistics;
  /** Only the first findings. `summary` counts all of them. */
  readonly findings: readonly Finding[];
  /** Of the scope, only the keys apply to these. */
  readonly operations: readonly KeyOperation[];
  /** The codes of all findings, listed or not. `acknowledged` has the original codes. */
  readonly codes: Readonly<Record<Finding["severity"] | "acknowledged", ReadonlySet<string>>>;
  /** Their RRSIGs are those within the scope. */
  readonly transcripts: readonly Transcript[];
  /** By key id. The audit log does not prove the names that name servers report. */
  readonly titles: ReadonlyMap<string, KeyTitle>;
  /** What the filters may have left out or added. */
  readonly caveats: readonly string[];
  /** The fewest nodes whose shares have been enough to obtain one of the keys. Undefined without keys. */
  readonly fewestNodes: number | undefined;
  /** By key id. */
  readonly exposures: Readonly<Record<string, readonly KeyExposure[]>>;
  /** `named`: the nodes that any finding names. */
  readonly nodes: Readonly<
    Record<"culprits" | "suspects" | "named" | "retired", ReadonlySet<string>>
  >;
}

/** A key's name or label, and the start of its id. */
export function keyIn({ titles }: Report, { key, label }: { key: string; label: string }): Html {
  const title = titleOf(titles.get(key) ?? { label }) ?? label;
  return markup`${untrusted(shortened(title))} <code class="quiet">${key.slice(0, 12)}</code>`;
}

/** States whose word the keys' names are, if anyone's. */
export function namersLines(clients: ReadonlySet<string>): string[] {
  if (clients.size === 0) return [];
  return [
    `The zones, roles and key tags are as reported by ${[...clients].join(", ")}. The audit does not verify them.`,
  ];
}
