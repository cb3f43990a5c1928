/** @module The warnings of `thsm status` with their codes, for programs. */
import type { WarningCode } from "./faults.js";

export type { WarningCode };

/** A warning of `thsm status`. */
export interface StatusFinding {
  readonly code: WarningCode;
  /** What is wrong and what to do. The wording may change between releases. */
  readonly text: string;
  /** The node on whose host the cause lies, if there is one. */
  readonly node?: string;
  /** The name or address of the NATS server that it concerns. */
  readonly server?: string;
  /** The ids of the affected keys. */
  readonly keys?: readonly string[];
  /** The affected zones. */
  readonly zones?: readonly string[];
  /** The affected streams. */
  readonly streams?: readonly string[];
  /** The member or NATS server that has reported this of its own host, or has stopped reporting. */
  readonly machine?: string;
  /** A finer code, such as `ca` for `certificate-ends`. For a finding in a machine's report, it is the code of `thsm doctor`. */
  readonly cause?: string;
  /** For a fault of no single machine: the members or NATS servers on whose hosts its repair begins. */
  readonly runOn?: readonly string[];
}

/** A check of the cluster that could not run or finish. `what` is its subject, and `why` is no guess. */
export function unchecked(what: string, why: string = "NATS did not answer"): StatusFinding {
  return { code: "unchecked", text: `could not check ${what}: ${why}` };
}
