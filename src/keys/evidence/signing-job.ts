/** @module The input for verifying one signing: the request's terms, the shares and the recorded result. */
import { unlessRefused } from "../../base/errors.js";
import { fromBase64url } from "../../base/util/encoding.js";
import type { Terms } from "../inputs.js";
import type { Attempt, ThresholdKey } from "../../scheme/index.js";
import type { SignRequest } from "../../streams/wire/requests.js";

export interface PartyShares {
  readonly party: number;
  /** One per input, base64url. */
  readonly shares: readonly string[];
  readonly proofs?: readonly string[];
  /** The request that these shares answer. */
  readonly attempt: Attempt;
}

export interface SigningJob {
  readonly key: ThresholdKey;
  readonly terms: Terms;
  /** One per party, or one per party and attempt if the key's attempts do not mix. */
  readonly answers: readonly PartyShares[];
  readonly result?: { readonly quorum: readonly number[]; readonly signatures: readonly string[] };
  /** If false, only the recorded signatures are verified. */
  readonly recombine: boolean;
}

/** Whether two requests of one client ask for the same signatures. */
export function sameTerms(one: SignRequest, other: SignRequest): boolean {
  return one.client === other.client && textOf(one) === textOf(other);
}

function textOf(body: SignRequest): string {
  const { key, epoch, dealing, algorithm, scheme, encoding, hash, inputs, salts }: Terms = body;
  return JSON.stringify([key, epoch, dealing, algorithm, scheme, encoding, hash, inputs, salts]);
}

/** The same job for one of its inputs. */
export function jobOfInput(job: SigningJob, index: number): SigningJob {
  const one = <T>(all: readonly T[] | undefined): T[] => all?.slice(index, index + 1) ?? [];
  const { terms, answers, result, ...rest } = job;
  const { inputs, salts } = terms;
  return {
    ...rest,
    terms: { ...terms, inputs: one(inputs), ...(salts === undefined ? {} : { salts: one(salts) }) },
    answers: answers.map(({ party, shares, proofs, attempt }) => ({
      party,
      attempt,
      shares: one(shares),
      ...(proofs === undefined ? {} : { proofs: one(proofs) }),
    })),
    ...(result === undefined ? {} : { result: { ...result, signatures: one(result.signatures) } }),
  };
}

/** Groups the answers whose shares can be combined: all together, or by attempt. */
export function setsOf({ key, answers }: SigningJob): (readonly PartyShares[])[] {
  if (key.mixesAttempts) return [answers];
  return [...Map.groupBy(answers, ({ attempt }) => attempt.request).values()];
}

/** Undefined for text that is not canonical base64url. Empty text gives zero bytes. */
export function bytesOf(text: string): Uint8Array | undefined {
  return unlessRefused(() => fromBase64url(text, "number"));
}
