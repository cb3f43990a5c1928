/** @module The faults that a node reports, and their form in its reports. */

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

export type FaultCode = (typeof faultCodes)[number];

export interface Fault {
  /** `node-fault` stands for a code of a later release. */
  readonly code: FaultCode | "node-fault";
  /** `rounds`: Ed25519 and ECDSA keys, whose nodes exchange round messages. */
  readonly stops: "nothing" | "rounds" | "signing";
  /** What is wrong and what to do. For a `stream-` code, it starts with the name of the stream. */
  readonly text: string;
}

export const faultForm: RegExp = /^[a-z-]{1,40} [a-z]{1,16} \S/;

export const longestFault = 500;

export const mostFaults = 32;

export function formatFault({ code, stops, text }: Fault): string {
  return `${code} ${stops} ${text}`.slice(0, longestFault);
}

export function parseFault(line: string): Fault {
  const [code, stops, ...words] = line.split(" ");
  return {
    code: faultCodes.find((one) => one === code) ?? "node-fault",
    stops: stops === "rounds" || stops === "signing" ? stops : "nothing",
    text: words.join(" "),
  };
}

/** Whether the fault lies in NATS, where every node sees it, rather than in the reporting node. */
export function isClusterFault({ code }: Fault): boolean {
  return code.startsWith("stream-") || code === "server-away";
}
