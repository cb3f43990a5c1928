/**
 * @module Recombines recorded shares into signatures, which is nearly all of an audit's cost. Inputs and
 * outputs are plain values, so that it can run on any thread.
 */
import { catchRefusal, HsmError } from "../../base/errors.js";
import { toBase64url } from "../../base/util/encoding.js";
import { encodedInputs } from "../inputs.js";
import type { PartyShare } from "../../scheme/index.js";
import { recordedQuorums } from "./recorded-quorum.js";
import { bytesOf, setsOf, type PartyShares, type SigningJob } from "./signing-job.js";

/** The outcome for one signing. `culprits`, `suspects` and `wrongProofs` list distinct party indices. */
export interface SigningAssessment {
  /** Why the request's inputs cannot be encoded. If set, the other fields are empty. */
  readonly unencodable?: string;
  /** The number of valid signatures: recorded ones, or recombined ones if there is no result. */
  readonly valid: number;
  /** The number of signatures recombined from the shares. */
  readonly recombined: number;
  /** Recombined signatures of a request without a result, base64url. */
  readonly unrecorded: readonly string[];
  /** Further unrecorded signatures: with an elliptic-curve key, each complete attempt produces a different one. */
  readonly surplus: readonly string[];
  /** Recorded signatures that do not verify: input numbers from 1. */
  readonly wrongSignatures: readonly number[];
  /** Inputs whose recorded signature differs from the one that the recorded quorum's shares produce. */
  readonly otherQuorum: readonly number[];
  /** Inputs with at least k compatible shares, of which no k combine. Another attempt may have signed them. */
  readonly inconsistent: readonly number[];
  /** Request hashes of the attempts with such shares, for keys whose attempts do not mix. */
  readonly failedAttempts: readonly string[];
  readonly culprits: readonly number[];
  readonly suspects: readonly number[];
  readonly wrongProofs: readonly number[];
}

/** Judges the shares and signatures of one signing. */
export function judge(job: SigningJob): SigningAssessment {
  const [verdict = new VerdictBuilder().result()] = judgeAll([job]);
  return verdict;
}

/**
 * `judge` for several signings. Valid ones are cheaper in a batch, and an invalid one affects no other
 * verdict.
 */
export function judgeAll(jobs: readonly SigningJob[]): SigningAssessment[] {
  const messages = jobs.map((job) => catchRefusal(() => encodedInputs(job.terms, job.key)));
  const inOrder = recordedQuorums(jobs, messages);
  return jobs.map((job, at) => {
    const encoded = messages[at];
    if (encoded === undefined || encoded instanceof HsmError) return unencodable(job, encoded);
    const tally = new VerdictBuilder();
    const refused = catchRefusal(() => {
      for (const [index, message] of encoded.entries()) {
        if (inOrder[at]?.has(index) === true) tally.countValid();
        else judgeInput(job, index, message, tally);
      }
    });
    return refused instanceof HsmError ? unencodable(job, refused) : tally.result();
  });
}

function unencodable({ result }: SigningJob, error: HsmError | undefined): SigningAssessment {
  const wrongSignatures = result?.signatures.map((_, index) => index + 1) ?? [];
  return { ...new VerdictBuilder().result(), wrongSignatures, unencodable: error?.message ?? "" };
}

class VerdictBuilder {
  valid = 0;
  recombined = 0;
  readonly unrecorded: string[] = [];
  readonly surplus: string[] = [];
  readonly failedAttempts = new Set<string>();
  readonly wrongSignatures = new Set<number>();
  readonly otherQuorum = new Set<number>();
  readonly inconsistent = new Set<number>();
  readonly culprits = new Set<number>();
  readonly suspects = new Set<number>();
  readonly wrongProofs = new Set<number>();

  countValid(): void {
    this.valid++;
    this.recombined++;
  }

  result(): SigningAssessment {
    return {
      valid: this.valid,
      recombined: this.recombined,
      unrecorded: this.unrecorded,
      surplus: this.surplus,
      wrongSignatures: [...this.wrongSignatures],
      otherQuorum: [...this.otherQuorum],
      inconsistent: [...this.inconsistent],
      failedAttempts: [...this.failedAttempts],
      culprits: [...this.culprits],
      suspects: [...this.suspects],
      wrongProofs: [...this.wrongProofs],
    };
  }
}

function judgeInput(
  job: SigningJob,
  index: number,
  encoded: Uint8Array,
  tally: VerdictBuilder,
): void {
  const { key, result } = job;
  const text = result?.signatures[index];
  const recorded = text === undefined ? undefined : bytesOf(text);
  const isValid = recorded !== undefined && key.verify(encoded, recorded);
  if (isValid) tally.valid++;
  else if (result !== undefined) tally.wrongSignatures.add(index + 1);
  if (!job.recombine) return;

  const wanted = result?.quorum ?? [];
  let isUndecided = false;
  const judgements = setsOf(job).flatMap((answers) => {
    const shares = sharesOf(job, answers, index, encoded, tally);
    // Put the recorded quorum first, so that it is tried first.
    const inOrder = shares.toSorted(
      (one, other) => Number(wanted.includes(other.index)) - Number(wanted.includes(one.index)),
    );
    const judgement = key.judge(encoded, inOrder);
    if (judgement === undefined && shares.length >= key.threshold) {
      isUndecided = true;
      tally.inconsistent.add(index + 1);
      if (!key.mixesAttempts) tally.failedAttempts.add(answers[0]?.attempt.request ?? "");
    }
    return judgement ?? [];
  });
  for (const { culprits, suspects } of judgements) {
    for (const party of culprits) tally.culprits.add(party);
    for (const party of suspects) tally.suspects.add(party);
  }
  const combined = judgements.flatMap(({ signature, quorum }) =>
    signature === undefined ? [] : [{ signature: toBase64url(signature), quorum }],
  );
  const isWanted = ({ quorum }: (typeof combined)[number]): boolean =>
    quorum.every((party) => wanted.includes(party));
  // With an elliptic key a message has many valid signatures, so only the bytes show that these shares made this one.
  const candidates = isValid ? combined.filter(({ signature }) => signature === text) : combined;
  const found = candidates.find(isWanted) ?? candidates[0];
  tally.surplus.push(...combined.filter((one) => one !== found).map(({ signature }) => signature));
  if (found !== undefined) tally.recombined++;
  if (result === undefined) {
    if (found === undefined) return;
    tally.valid++;
    tally.unrecorded.push(found.signature);
    return;
  }
  // Too few RSA shares are a gap in the record, which is reported by itself.
  const isOther = found === undefined ? isUndecided || !key.mixesAttempts : !isWanted(found);
  if (isOther) tally.otherQuorum.add(index + 1);
}

function sharesOf(
  { key, terms }: SigningJob,
  answers: readonly PartyShares[],
  index: number,
  encoded: Uint8Array,
  tally: VerdictBuilder,
): PartyShare[] {
  return answers.flatMap(({ party, shares, proofs, attempt }) => {
    const bytes = bytesOf(shares[index] ?? "");
    let share: PartyShare;
    try {
      share = key.parseShare(party, bytes ?? new Uint8Array(), attempt);
    } catch (error) {
      if (!(error instanceof HsmError)) throw error;
      // Some messages have no valid shares at all, and then no node is to blame.
      key.requireSignable(encoded);
      tally.culprits.add(party);
      return [];
    }
    const proof = bytesOf(proofs?.[index] ?? "");
    const context = { keyId: terms.key, epoch: terms.epoch };
    const isProven =
      proof !== undefined && key.verifyProof?.(encoded, share, proof, context) === true;
    if (proofs !== undefined && !isProven) tally.wrongProofs.add(party);
    return [share];
  });
}
