/** @module The one form in which nodes, agents and hosts report what they have found in themselves. */
import { omitUndefined } from "../../base/util/defined-fields.js";
import { Matches } from "../../base/validation/validators.js";
import { IsText, MayBeAbsent } from "./fields.js";

export const mostFindings = 32;
export const longestFinding = 800;

/** Any word passes, because later releases may add some. */
export const IsCode = (): PropertyDecorator => Matches(/^[\w-]{1,40}$/);

/** A finding as a member reports it. It has no suggested command, because the reader must not trust one. */
export class ReportedFinding {
  /** The code of `thsm status`. */
  @IsCode() readonly code!: string;
  /** Hosts only: the code of `thsm doctor`. */
  @MayBeAbsent() @IsCode() readonly cause?: string;
  /** What is wrong and what to do. No reader looks into it. */
  @IsText(longestFinding) readonly text!: string;
  /** Nodes only: as in `Fault`. */
  @MayBeAbsent() @IsCode() readonly stops?: string;
  /** For a `stream-` code. */
  @MayBeAbsent() @IsCode() readonly stream?: string;
  /** For `server-away` from a node: the name. */
  @MayBeAbsent() @IsText(260) readonly server?: string;
  /** Hosts only: the finding repeats the state of the zones that have this cause. */
  @MayBeAbsent() @IsCode() readonly zoneCause?: string | undefined;
  /** The NATS server that a host could not use. */
  @MayBeAbsent() @Matches(/^[!-~]{1,260}$/) readonly address?: string;
}

/** One finding beyond the limits would make the whole report unreadable. */
export function withinLimits(findings: readonly ReportedFinding[]): ReportedFinding[] {
  return findings
    .slice(0, mostFindings)
    .map((one) => Object.assign({}, one, { text: one.text.slice(0, longestFinding) }));
}

/** The codes of a node's findings. */
export const faultCodes = [
  "consumer-missing",
  "node-stalled",
  "permission-denied",
  "cannot-publish",
  "node-files",
  "certificate-ends",
  "stream-missing",
  "stream-full",
  "stream-filling",
  "stream-misconfigured",
  "server-away",
  "variable-time",
  "cannot-unseal",
] as const;

export interface Fault extends ReportedFinding {
  /** `node-fault` stands for a code of a later release. */
  readonly code: (typeof faultCodes)[number] | "node-fault";
  /** `rounds`: Ed25519 and ECDSA keys, whose nodes exchange round messages. */
  readonly stops: "nothing" | "rounds" | "signing";
}

/** The findings of a node, with only the codes and fields that this release knows. */
export function readFaults(report?: { readonly findings: readonly ReportedFinding[] }): Fault[] {
  return (report?.findings ?? []).map(({ code, stops, text, stream, server }) => ({
    code: faultCodes.find((one) => one === code) ?? "node-fault",
    stops: stops === "rounds" || stops === "signing" ? stops : "nothing",
    text,
    ...omitUndefined({ stream, server }),
  }));
}

/** Whether the fault lies in NATS, where every node sees it, rather than in the reporting node. */
export function isClusterFault({ code }: Fault): boolean {
  return code.startsWith("stream-") || code === "server-away";
}
