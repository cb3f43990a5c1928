/** @module A signing as `explain`, `list` and `zone` see it: with names instead of numbers, and a verdict on each signature. */
import type { SigningAssessment } from "../../keys/evidence/recombine.js";
import type { SigningFailure, SigningResult } from "../../streams/wire/audit-events.js";
import { omitUndefined } from "../../base/util/defined-fields.js";
import type { Signing } from "../checks/signing-record.js";
import type { NameIndex } from "./name-index.js";
import { resultOf } from "../checks/signing-findings.js";

/** What every description of a signing states. */
export interface SigningSummary {
  readonly client: string;
  /** The name that the application reported. */
  readonly application?: string;
  readonly session: string;
  readonly rid: string;
  readonly key: string;
  readonly label?: string;
  readonly kind: string;
  readonly encoding: string;
  readonly hash?: string;
  /** Nodes whose shares were combined. */
  readonly quorum: readonly string[];
  /** The error code of a failure. */
  readonly code?: string;
  readonly elapsedMs?: number;
}

export interface JudgedSigning {
  readonly signing: Signing;
  readonly verdict: SigningAssessment | undefined;
}

export interface SigningView extends JudgedSigning {
  readonly summary: SigningSummary;
  /** How the client has closed it, if it has. */
  readonly outcome: "signed" | "failed" | "open";
  readonly result: SigningResult | undefined;
  readonly failure: SigningFailure | undefined;
  /** The nodes that were asked, in order. */
  readonly asked: readonly string[];
  /** The result's signatures, in base64url. One that was not verified is not valid. */
  readonly recorded: readonly { readonly signature: string; readonly isValid: boolean }[];
  /** Signatures that the stored shares give, but no result has. The client may have crashed before it recorded them. */
  readonly unrecorded: readonly string[];
}

export function viewSigning({ signing, verdict }: JudgedSigning, names: NameIndex): SigningView {
  const { request, attempts, closing } = signing;
  const { client, session, rid, key, kind, encoding, hash } = request;
  const result = resultOf(signing);
  const failure = closing?.body.type === "failure" ? closing.body : undefined;
  return {
    signing,
    verdict,
    summary: omitUndefined({
      client,
      application: names.session(request)?.application,
      session,
      rid,
      key,
      label: names.label(key),
      kind,
      encoding,
      hash,
      quorum: names.parties(request, result?.quorum ?? []),
      code: failure?.code,
      elapsedMs: result?.elapsedMs,
    }),
    outcome: result ? "signed" : failure ? "failed" : "open",
    result,
    failure,
    asked: [...new Set(attempts.flatMap(({ body }) => names.parties(request, body.parties)))],
    recorded: (result?.signatures ?? []).map((signature, index) => ({
      signature,
      isValid: verdict?.wrongSignatures.includes(index + 1) === false,
    })),
    unrecorded: verdict === undefined ? [] : [...verdict.unrecorded, ...verdict.surplus],
  };
}
