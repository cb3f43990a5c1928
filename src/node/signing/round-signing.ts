/** @module Computes signature shares for schemes whose parties first exchange a round of messages. */
import { fromBase64url } from "../../util/encoding.js";
import { receiptOf } from "../../streams/rounds.js";
import type { RoundCall, Rounds } from "./rounds.js";
import type { ShareJob, SigningPool } from "./signing-pool.js";
import type { Signed } from "./signers.js";

export interface SignedWithRound extends Signed {
  /** A receipt for each round message that the shares depend on, in party order. */
  readonly heard: readonly string[];
}

/**
 * @throws RoundError if the round fails, and what the pool throws. The round's secrets are erased in every
 * case.
 */
export async function signWithRound(
  { pool, rounds }: { readonly pool: SigningPool; readonly rounds: Rounds },
  job: ShareJob,
  call: Omit<RoundCall, "words">,
): Promise<SignedWithRound> {
  const openings = await pool.open(job);
  try {
    const messages = await rounds.exchange({ ...call, words: openings.map(({ word }) => word) });
    const words = messages.map((one) => one?.body.words.map((word) => fromBase64url(word, "word")));
    const inputs = openings.map(({ secret }, input) => ({
      secret,
      words: words.map((one) => one?.[input] ?? new Uint8Array()),
    }));
    const signed = await pool.sign({ ...job, rounds: inputs });
    return {
      ...signed,
      heard: messages.flatMap((one) => (one === undefined ? [] : [receiptOf(one)])),
    };
  } finally {
    // After a failure a thread may still be using these secrets, but its result is discarded.
    for (const { secret } of openings) secret.fill(0);
  }
}
