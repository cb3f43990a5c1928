/**
 * @module Audits the streams and the archive after a run: their findings, the blamed nodes, and whether every
 * signature is recorded.
 */
import type { KeyObject } from "node:crypto";
import { createReadStream } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { streamNames, type StreamName } from "../../src/streams/wire/subjects.js";
import { isRight, type Call } from "./calls.js";
import type { FaultCluster } from "./cluster.js";
import { auditorHost } from "./hosts.js";

/** What an honest cluster's history must not have; all empty or zero when all is well. */
export interface Findings {
  /** What `thsm audit verify` and `thsm audit archive` found. */
  readonly audit: readonly string[];
  readonly agents: readonly string[];
  /** What clients said of honest nodes. */
  readonly blames: readonly string[];
  /** Digests of signatures that were given out. */
  readonly wrong: readonly string[];
  readonly withoutRequest: readonly string[];
  readonly withoutShares: readonly string[];
  readonly withoutResult: readonly string[];
}

/** The fields of several kinds of messages that are looked at here. */
interface Body {
  readonly rid?: string;
  readonly inputs?: readonly string[];
  readonly kind?: string;
  readonly type?: string;
  readonly node?: string;
  readonly verdict?: string;
  readonly text?: string;
}

/** Ask when nobody signs any more. */
export async function examine(
  cluster: FaultCluster,
  calls: readonly Call[],
  key: KeyObject,
): Promise<Findings> {
  const auditor = ["--as", cluster.auditorConfig];
  const agents = await cluster.agentWarnings();
  await cluster.service(auditorHost).stop();
  const audits = [
    await cluster.thsm("audit", "verify", ...auditor),
    await cluster.thsm("audit", "archive", "--now", ...auditor),
  ];
  // The export takes the trimmed entries from the archive.
  const written = await cluster.thsm("audit", "export", ...auditor, cluster.exportDir);
  if (written.code !== 0) throw new Error(`the history cannot be exported: ${written.text}`);

  const requestsOf = new Map<string, string[]>();
  for await (const { inputs = [], rid = "" } of messages(cluster, streamNames.requests)) {
    for (const input of inputs) requestsOf.set(input, [...(requestsOf.get(input) ?? []), rid]);
  }
  const answered = new Set<string>();
  for await (const { kind, rid = "" } of messages(cluster, streamNames.shares)) {
    if (kind === "shares") answered.add(rid);
  }
  const closed = new Set<string>();
  const blames: string[] = [];
  for await (const { type, rid = "", ...of } of messages(cluster, streamNames.audit)) {
    if (type === "result") closed.add(rid);
    if (type === "misbehaviour" && of.verdict !== "withdrawn") {
      blames.push(`${of.verdict} ${of.node}: ${of.text}`);
    }
  }

  const given = calls.filter(({ signature }) => signature !== undefined);
  const without = (stored: ReadonlySet<string>): string[] =>
    given.flatMap(({ digest = "" }) => {
      const requests = requestsOf.get(digest) ?? [];
      return requests.some((rid) => stored.has(rid)) ? [] : [digest];
    });
  return {
    audit: audits.flatMap(({ code, text }) => (code === 0 ? [] : found(text))),
    agents,
    blames,
    wrong: given.flatMap((call) => (isRight(call, key) ? [] : [call.digest ?? ""])),
    withoutRequest: given.flatMap(({ digest = "" }) => (requestsOf.has(digest) ? [] : [digest])),
    withoutShares: without(answered),
    withoutResult: without(closed),
  };
}

function found(text: string): string[] {
  const lines = text.trim().split("\n");
  const findings = lines.filter((line) => line.startsWith("FINDING"));
  return findings.length > 0 ? findings : lines.slice(-5);
}

/** What a stream's messages say, from the export. */
async function* messages(cluster: FaultCluster, stream: StreamName): AsyncGenerator<Body> {
  const file = createReadStream(join(cluster.exportDir, `${stream}.ndjson`));
  for await (const line of createInterface({ input: file })) {
    const { payload } = JSON.parse(line) as { payload?: string };
    if (payload === undefined) continue;
    const { parts = [{}], ...common } = JSON.parse(payload) as Body & { parts?: Body[] };
    for (const part of parts) yield { ...common, ...part };
  }
}
