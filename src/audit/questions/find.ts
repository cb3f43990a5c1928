/**
 * @module Locates the signings that match a query. This first pass verifies nothing and skips malformed
 * messages. It selects what the second pass verifies.
 */
import type { SigningResult } from "../../streams/wire/audit-events.js";
import { readAuditEvent, readRequests } from "../../streams/wire/open.js";
import type { SignRequest } from "../../streams/wire/requests.js";
import type { Question } from "./question.js";
import { readIn, type HistorySource } from "../history/sources.js";

/** One signing: the id of its first request, and those of all its requests. */
export interface Target {
  readonly client: string;
  readonly rid: string;
  readonly requests: ReadonlySet<string>;
}

/** A request that made signatures which no result records. */
export interface Unrecorded {
  readonly request: SignRequest;
  readonly made: readonly string[];
}

export interface Found {
  readonly targets: readonly Target[];
  /** Questions that match no signing. */
  readonly unknown: readonly Question[];
}

/**
 * Finds every signing that matches a question; the same data may have been signed twice. `unrecorded` is the
 * much slower search for signatures that no result has. It yields each request with the matching signatures.
 */
export async function findTargets(
  source: HistorySource,
  questions: readonly Question[],
  unrecorded: (signatures: readonly string[]) => AsyncIterable<Unrecorded>,
): Promise<Found> {
  const roots = new Set<string>();
  const rids = new Set(questions.flatMap((one) => ("rid" in one ? [one.rid] : [])));
  const signatures = questions.flatMap((one) => ("signature" in one ? [one.signature] : []));
  const missing = new Set(signatures);
  const missingRids = new Set(rids);
  if (signatures.length > 0) {
    for await (const result of resultsWith(source, signatures)) {
      roots.add(nameOf(result.client, result.rid));
      for (const signature of result.signatures) missing.delete(signature);
    }
    if (missing.size > 0) {
      for await (const { request, made } of unrecorded([...missing])) {
        roots.add(nameOf(request.client, request.rid));
        for (const signature of made) missing.delete(signature);
      }
    }
  }
  // This map stays small, because few requests have further attempts.
  const escalations = new Map<string, string[]>();
  for await (const entry of source.entries("THSM_REQ")) {
    for (const { body } of readIn(entry, readRequests) ?? []) {
      const { client, rid, of } = body;
      const root = nameOf(client, of ?? rid);
      if (rids.has(rid)) {
        roots.add(root);
        missingRids.delete(rid);
      }
      if (of !== undefined) escalations.getOrInsert(root, []).push(rid);
    }
  }
  const targets = [...roots].map((name) => {
    const [client = "", rid = ""] = name.split(" ");
    return { client, rid, requests: new Set([rid, ...(escalations.get(name) ?? [])]) };
  });
  const unknown = questions.filter((one) =>
    "rid" in one ? missingRids.has(one.rid) : missing.has(one.signature),
  );
  return { targets, unknown };
}

async function* resultsWith(
  source: HistorySource,
  signatures: readonly string[],
): AsyncGenerator<SigningResult> {
  for await (const entry of source.entries("THSM_AUDIT")) {
    if (!("message" in entry)) continue;
    // Most entries do not match, and a byte search is cheaper than parsing.
    const bytes = Buffer.from(entry.message.payload);
    if (!signatures.some((signature) => bytes.includes(signature))) continue;
    const body = readIn(entry, readAuditEvent);
    if (body?.type === "result") yield body;
  }
}

function nameOf(client: string, rid: string): string {
  return `${client} ${rid}`;
}
