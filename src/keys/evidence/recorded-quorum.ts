/**
 * @module The fast path of an audit: the answers are exactly the recorded quorum's, have no proofs, and
 * combine to the recorded signatures.
 */
import { HsmError, unlessRefused } from "../../base/errors.js";
import type { PartyShare, ThresholdKey } from "../../scheme/index.js";
import { bytesOf, setsOf, type SigningJob } from "./signing-job.js";

/** An input whose quorum's shares should combine to the recorded signature. */
interface Candidate {
  readonly at: number;
  readonly index: number;
  readonly encoded: Uint8Array;
  readonly shares: readonly PartyShare[];
  readonly recorded: Uint8Array;
}

/**
 * For each job, the inputs that pass the fast path. All inputs of a key are combined together to share one
 * modular inversion. `messages` has each job's encoded inputs, or its encoding error.
 */
export function recordedQuorums(
  jobs: readonly SigningJob[],
  messages: readonly (readonly Uint8Array[] | HsmError)[],
): ReadonlySet<number>[] {
  const byKey = new Map<ThresholdKey, Candidate[]>();
  for (const [at, job] of jobs.entries()) {
    const encoded = messages[at];
    if (encoded === undefined || encoded instanceof HsmError || !isQuorum(job)) continue;
    const candidates = byKey.getOrInsert(job.key, []);
    for (const [index, message] of encoded.entries()) {
      const shares = sharesOf(job, index);
      const text = job.result?.signatures[index];
      const recorded = text === undefined ? undefined : bytesOf(text);
      if (shares === undefined || recorded === undefined) continue;
      candidates.push({ at, index, encoded: message, shares, recorded });
    }
  }
  const found = jobs.map(() => new Set<number>());
  for (const [key, candidates] of byKey) {
    const signatures = combined(key, candidates);
    for (const [i, { at, index, recorded }] of candidates.entries()) {
      const made = signatures[i];
      if (made !== undefined && Buffer.compare(made, recorded) === 0) found[at]?.add(index);
    }
  }
  return found;
}

function isQuorum(job: SigningJob): boolean {
  const { key, result, answers, recombine } = job;
  const parties = new Set(answers.map(({ party }) => party));
  return (
    recombine &&
    answers.length === key.threshold &&
    setsOf(job).length === 1 &&
    parties.size === answers.length &&
    answers.every(
      ({ party, proofs }) => proofs === undefined && result?.quorum.includes(party) === true,
    )
  );
}

function sharesOf({ key, answers }: SigningJob, index: number): PartyShare[] | undefined {
  return unlessRefused(() =>
    answers.map(({ party, shares, attempt }) =>
      key.parseShare(party, bytesOf(shares[index] ?? "") ?? new Uint8Array(), attempt),
    ),
  );
}

/** Returns nothing if a message is out of range for the modulus. Each input then takes the slow path. */
function combined(
  key: ThresholdKey,
  candidates: readonly Candidate[],
): readonly (Uint8Array | undefined)[] {
  const messages = candidates.map(({ encoded }) => encoded);
  const shares = candidates.map((candidate) => candidate.shares);
  return unlessRefused(() => key.combineAll(messages, shares)) ?? [];
}
